import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import type { HttpResponse } from '../exchange.ts';
import type { StoredBody } from '../../wire/http.ts';
import { Frame, windowBytes, type Frames } from './frames.ts';
import { versionBytesMax, versionBytesMin, type SentVersions } from './versions.ts';

/** The connection, as a response sees it. */
export interface ResponseChannel {
  readonly frames: Pick<Frames, 'send'>;
  /** If omitted: no differences are sent. */
  readonly versions?: SentVersions;
}

/** An agent closes the connection of a client that reads nothing for a minute. This limit is for agents that do not. */
const stalledMs = 120_000;

/** The response to a request on a multiplexed connection. It has what the dispatcher needs of `ServerResponse`. */
export class MultiplexedResponse extends EventEmitter {
  readonly #channel: ResponseChannel;
  readonly #id: number;
  /** Undefined: the request is no GET, and its response is never a difference. */
  readonly #base: string | undefined;
  #head: [status: number, headers: readonly string[], tag?: string] | undefined;
  /** What the window has no room for. */
  #unsent: Uint8Array[] | undefined;
  #window = windowBytes;
  #isEnding = false;
  #stall: NodeJS.Timeout | undefined;
  statusCode = 200;
  isForwarded = false;
  asked: HttpResponse['asked'];
  counted: HttpResponse['counted'];
  onReply: HttpResponse['onReply'];
  headersSent = false;
  writableFinished = false;
  writableLength = 0;
  destroyed = false;

  constructor(channel: ResponseChannel, id: number, base: string | undefined) {
    super();
    this.#channel = channel;
    this.#id = id;
    this.#base = base;
  }

  /** Sends the body as a difference. Returns false, and does nothing, if the body is to be sent as it is. */
  sendDifference(status: number, headers: readonly string[], body: Uint8Array | StoredBody): boolean {
    const bytes = body instanceof Uint8Array ? body.length : body.bytes;
    const { versions } = this.#channel;
    if (
      versions === undefined ||
      this.#base === undefined ||
      bytes < versionBytesMin ||
      bytes > versionBytesMax
    )
      return false;
    if (this.destroyed || this.headersSent) return true;
    this.headersSent = true;
    this.statusCode = status;
    versions.encode(body, this.#base).then(
      (version) => {
        this.#head = [status, headers, version.tag];
        this.end(version.bytes);
      },
      () => this.destroy(),
    );
    return true;
  }

  writeHead(status: number, headers: readonly string[]): this {
    this.statusCode = status;
    this.#head = [status, headers];
    this.headersSent = true;
    return this;
  }

  flushHeaders(): void {
    if (this.#head !== undefined && !this.destroyed)
      this.#channel.frames.send(Frame.head, this.#id, this.#head);
    this.#head = undefined;
  }

  /** Returns false if the caller has to wait for 'drain'. */
  write(part: string | Uint8Array): boolean {
    if (this.destroyed || this.#isEnding) return false;
    this.flushHeaders();
    const bytes = typeof part === 'string' ? Buffer.from(part) : part;
    (this.#unsent ??= []).push(bytes);
    this.writableLength += bytes.length;
    this.#sendData();
    return this.writableLength === 0;
  }

  end(body: string | Uint8Array = ''): void {
    if (this.destroyed || this.#isEnding) return;
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    const isWhole = this.#head !== undefined && bytes.length <= windowBytes;
    if (isWhole) this.#channel.frames.send(Frame.response, this.#id, this.#head, bytes);
    else if (bytes.length > 0) this.write(bytes);
    this.#isEnding = true;
    if (isWhole) this.#finish();
    else this.#sendData();
  }

  /** The agent's client has read this many bytes. */
  widen(bytes: number): void {
    if (this.writableFinished || this.destroyed) return;
    const wasFull = this.writableLength > 0;
    this.#window = Math.min(this.#window + bytes, windowBytes);
    this.#sendData();
    if (wasFull && this.writableLength === 0 && !this.#isEnding) this.emit('drain');
  }

  /** Ends this request only. The agent closes its client's connection. */
  destroy(): void {
    if (!this.destroyed && !this.writableFinished) this.#channel.frames.send(Frame.cancel, this.#id);
    this.abandon();
  }

  /** The client or the agent is gone. */
  abandon(): void {
    if (this.destroyed || this.writableFinished) return;
    this.destroyed = true;
    clearTimeout(this.#stall);
    this.emit('close');
  }

  #sendData(): void {
    const { frames } = this.#channel;
    const unsent = this.#unsent ?? [];
    while (unsent.length > 0 && this.#window > 0) {
      const first = unsent[0] as Uint8Array;
      const part = first.subarray(0, this.#window);
      if (part.length === first.length) unsent.shift();
      else unsent[0] = first.subarray(part.length);
      this.#window -= part.length;
      this.writableLength -= part.length;
      frames.send(Frame.data, this.#id, undefined, part);
    }
    clearTimeout(this.#stall);
    if (this.writableLength > 0) this.#stall = setTimeout(() => this.destroy(), stalledMs).unref();
    if (this.writableLength > 0 || !this.#isEnding) return;
    frames.send(Frame.end, this.#id);
    this.#finish();
  }

  #finish(): void {
    this.writableFinished = true;
    this.emit('finish');
    this.emit('close');
  }
}

type Addressed = Pick<Socket, 'remoteAddress' | 'remotePort'>;

/** What the dispatcher asks of a request's socket. A request here is never half closed: it is cancelled. */
export class RequestSocket {
  readonly #socket: Addressed;
  readonly #response: MultiplexedResponse;

  constructor(socket: Addressed, response: MultiplexedResponse) {
    this.#socket = socket;
    this.#response = response;
  }

  get remoteAddress(): string | undefined {
    return this.#socket.remoteAddress;
  }

  get remotePort(): number | undefined {
    return this.#socket.remotePort;
  }

  get destroyed(): boolean {
    return this.#response.destroyed;
  }

  readonly readableEnded = false;

  once(): void {}

  off(): void {}
}
