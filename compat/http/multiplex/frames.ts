import type { Duplex } from 'node:stream';
import { FrameReader, frameLengthBytes } from '../../../src/wire/frame-reader.ts';

// Many HTTP requests of a light agent on one connection. The agent sends `CONNECT grapevine-KIND` to the gateway's HTTP or HTTPS
// port, and after the 200 both sides send frames: a length, a type, the id of a request, and a payload.
//
//   agent                           gateway
//   request 1: head and body
//   request 2: head
//                                   response 2: head and body      a response that fits into the window
//                                   head 1, data 1, data 1         a longer response, up to the window
//   more 1: 65,536                                                 the client has read this many bytes
//                                   data 1, end 1
//
// Either side ends a request early with `cancel`. A gateway that stops sends `closing`, and still serves what it receives.
// A gateway responds to `ping` with `pong`.

export const Frame = {
  request: 1,
  response: 2,
  head: 3,
  data: 4,
  end: 5,
  more: 6,
  cancel: 7,
  closing: 8,
  ping: 9,
  pong: 10,
} as const;
export type Frame = (typeof Frame)[keyof typeof Frame];

/** Blocking queries have a connection of their own, so that they never delay renewals, writes or DNS. */
export const connectionKinds = ['short', 'blocking'] as const;
export type ConnectionKind = (typeof connectionKinds)[number];

export const connectTarget = (connectionKind: ConnectionKind): string => `grapevine-${connectionKind}`;

/** `base`: the tag of the last response to the same query, which the agent still has. See `SentVersions`. */
export type RequestHead = readonly [
  method: string,
  url: string,
  headers: Readonly<Record<string, string>>,
  base: string,
];

/** With a `tag` the body is a difference against the request's base. Headers are names and values, alternating. */
export type ResponseHead = readonly [status: number, headers: readonly string[], tag?: string];

/** This many bytes of a response may be sent before its client has read them. */
export const windowBytes = 512 * 1024;
/** A request with more than this in its URL, headers and body takes an ordinary connection. */
export const requestBytesMax = 640 * 1024;
const frameBytesMax = 2 * 1024 * 1024;

/** Type, id, and the length of the head. */
const prefixBytes = 9;
/** The socket gets about this much at a time. The rest waits as references to bodies, which many responses may share. */
const writeBytes = 128 * 1024;
/** Estimated memory for a part of a frame that waits, besides its bytes. */
const partBytes = 128;
/** After this many frames, other connections are served first. Node would read 160,000 short ones without a pause. */
const framesPerTurn = 1024;

export interface FramesOptions {
  /** `head` is JSON, or '' for a frame without one. */
  readonly receive: (type: number, id: number, head: string, body: Buffer) => void;
  /** Frames that are sent until this calls back share one write. */
  readonly later: (flush: () => void) => void;
  /** While more than this waits for the peer, nothing is read from the peer. */
  readonly backlogBytesMax: number;
}

/** Reads and writes the frames of one connection. */
export class Frames {
  readonly #socket: Duplex;
  readonly #options: FramesOptions;
  readonly #reader = new FrameReader(frameBytesMax);
  readonly #unsent: Uint8Array[] = [];
  #unsentBytes = 0;
  #isDue = false;
  #frames = 0;
  #isPausing = false;

  constructor(socket: Duplex, options: FramesOptions) {
    this.#socket = socket;
    this.#options = options;
    socket.on('error', () => undefined);
    socket.on('end', () => socket.destroy());
    socket.on('drain', this.#flush);
    socket.on('data', this.#read);
  }

  send(type: Frame, id: number, head?: RequestHead | ResponseHead | number, body?: Uint8Array): void {
    const text = head === undefined ? '' : JSON.stringify(head);
    const headBytes = Buffer.byteLength(text);
    const bodyBytes = body?.length ?? 0;
    const start = Buffer.allocUnsafe(frameLengthBytes + prefixBytes + headBytes);
    start.writeUInt32BE(prefixBytes + headBytes + bodyBytes, 0);
    start.writeUInt8(type, 4);
    start.writeUInt32BE(id, 5);
    start.writeUInt32BE(headBytes, 9);
    start.write(text, frameLengthBytes + prefixBytes);
    this.#unsent.push(start);
    if (body !== undefined && bodyBytes > 0) this.#unsent.push(body);
    this.#unsentBytes += start.length + bodyBytes;
    if (this.#isDue) return;
    this.#isDue = true;
    this.#options.later(this.#flush);
  }

  readonly #read = (chunk: Buffer): void => {
    this.#reader.push(chunk);
    for (let frame = this.#reader.next(); frame !== undefined; frame = this.#reader.next()) {
      if (frame === 'oversized' || frame.length < prefixBytes) return void this.#socket.destroy();
      const bytes = Buffer.from(frame.buffer, frame.byteOffset, frame.length);
      const bodyAt = prefixBytes + bytes.readUInt32BE(5);
      const head = bytes.toString('utf8', prefixBytes, bodyAt);
      this.#options.receive(bytes.readUInt8(0), bytes.readUInt32BE(1), head, bytes.subarray(bodyAt));
      if (this.#socket.destroyed) return;
      this.#frames += 1;
    }
    if (this.#frames < framesPerTurn || this.#isPausing) return;
    this.#isPausing = true;
    this.#throttle();
    setImmediate(() => {
      [this.#frames, this.#isPausing] = [0, false];
      this.#throttle();
    });
  };

  readonly #flush = (): void => {
    const [socket, unsent] = [this.#socket, this.#unsent];
    this.#isDue = false;
    while (unsent.length > 0 && socket.writable && !socket.writableNeedDrain) {
      let [count, bytes] = [0, 0];
      while (count < unsent.length && bytes < writeBytes) bytes += (unsent[count++] as Uint8Array).length;
      this.#unsentBytes -= bytes;
      socket.write(Buffer.concat(unsent.splice(0, count), bytes));
    }
    this.#throttle();
  };

  #throttle(): void {
    const backlog = this.#unsentBytes + partBytes * this.#unsent.length;
    if (this.#isPausing || backlog > this.#options.backlogBytesMax) this.#socket.pause();
    else if (this.#socket.isPaused()) this.#socket.resume();
  }
}

/** Undefined: the text is not JSON. */
export function parseHead(head: string): unknown {
  try {
    return JSON.parse(head);
  } catch {
    return undefined;
  }
}
