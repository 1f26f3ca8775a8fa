import { isIP, type Socket } from 'node:net';
import { endpoint, type Endpoint } from '../../wire/endpoint.ts';
import { bytesInBody, envelopeOverheadBytes, Flag, messagesPerEnvelopeMax } from '../../wire/envelope.ts';
import { FrameReader, frameLengthBytes } from '../../wire/frame-reader.ts';
import { flag, fromBytes, struct, toBytes, type Schema } from '../../wire/schema.ts';
import type { DropReason, GossipCounters } from './counters.ts';
import { isOf, Opener, Sealer, type SealContext } from './seal.ts';

// The handshake of a stream. The side that accepted the connection sends the first hello, under a new session. The side
// that dialled responds with its own hello. That one, and everything after it in both directions, is sealed with a key
// that depends on both sessions: so a recorded stream cannot be replayed to either side. Messages follow the hello at
// once: the first message of a stream waits one round trip longer than TCP alone takes.

/** What each side of a stream tells of itself. */
interface Hello {
  /** Where it receives gossip. */
  readonly endpoint: Endpoint;
  /** The stream is for large messages that nobody waits for. */
  readonly bulk: boolean;
}

const hello: Schema<Hello> = struct<Hello>({ endpoint, bulk: flag });

/** Longest first frame: what an unauthenticated sender can make this gateway keep in memory. */
const helloBytesMax = 1024;
/** Small messages share frames up to this size. */
const frameBytesUsual = 64 * 1024;
/** How long written data may take to leave when a connection ends. */
const softEndMs = 1000;
/** After reading so much from one connection, the event loop serves others. */
const sliceBytes = 32 * 1024;

const copiedBytesMax = 64 * 1024;

export interface ConnectionOptions extends SealContext {
  readonly cluster: () => string;
  readonly counters: GossipCounters;
  /** Where this gateway receives gossip. */
  readonly advertise: () => Endpoint;
  /** Longest message. */
  readonly frameBytesMax: number;
}

export type CloseReason = DropReason | 'ended' | 'idle' | 'failed' | 'closed';

/** Callbacks to the owner of a connection; none after `closed`. */
export interface ConnectionEvents {
  /** Called once: the other side has proved that it has a key of the keyring, and can receive messages. */
  opened(connection: Connection): void;
  received(connection: Connection, cluster: string, messages: readonly Uint8Array[]): void;
  /** The socket's buffer has emptied: `write` may be called again. */
  drained(connection: Connection): void;
  /** Called once, at the end. */
  closed(connection: Connection, reason: CloseReason): void;
}

/** One TCP connection with another gateway, which carries sealed frames in order. */
export class Connection {
  readonly role: 'initiator' | 'responder';
  readonly socket: Socket;
  /** The other side's endpoint. For the responder it is what the initiator's hello names, and undefined until then. */
  peer: Endpoint | undefined;
  bulk: boolean;
  /** Monotonic milliseconds: when anything was last received, and when a message was last received or sent. */
  heardAtMs: number;
  usedAtMs: number;
  /** Infinity: no ping waits for its response. */
  pingedAtMs = Infinity;
  /** When the first message was sent since anything was last received; Infinity for none. */
  unansweredAtMs = Infinity;
  state: 'greeting' | 'open' | 'closed' = 'greeting';
  readonly #options: ConnectionOptions;
  readonly #events: ConnectionEvents;
  readonly #sealer: Sealer;
  readonly #opener: Opener;
  readonly #reader = new FrameReader(helloBytesMax);
  #lastCounter = 0;
  #reading = false;
  /** Read since the last pause. Node hands over many chunks in one round. */
  #slicedBytes = 0;
  #accepts = true;

  /** @param to the peer that this gateway dials; undefined for a connection that it accepted */
  constructor(
    socket: Socket,
    options: ConnectionOptions,
    events: ConnectionEvents,
    to: { readonly endpoint: Endpoint; readonly bulk: boolean } | undefined,
  ) {
    this.socket = socket;
    this.#options = options;
    this.#events = events;
    this.role = to === undefined ? 'responder' : 'initiator';
    this.peer = to?.endpoint;
    this.bulk = to?.bulk ?? false;
    this.heardAtMs = this.usedAtMs = performance.now();
    this.#sealer = new Sealer(options, options.cluster);
    const known = to === undefined ? { peer: this.#sealer.session } : {};
    this.#opener = new Opener(options, { sessionsMax: 1, ...known });
    socket.setNoDelay(true);
    socket.on('data', (chunk: Buffer) => this.#take(chunk));
    socket.on('drain', () => this.#isOpen() && events.drained(this));
    socket.on('end', () => {
      // The end may come during a pause, before the last frames were read.
      this.#readFrames(Infinity);
      this.close('ended');
    });
    socket.on('error', (error) => {
      options.counters.socketError(error);
      this.close('failed');
    });
    socket.on('close', () => this.close('ended'));
    if (to === undefined) this.#sendHello();
  }

  /** Whether the socket takes more without buffering it. */
  get hasRoom(): boolean {
    return this.state === 'open' && !this.socket.writableNeedDrain;
  }

  /**
   * Sends messages of the queue, beginning at index `from`, as one frame. Returns how many. None may be larger than
   * `frameBytesMax`.
   */
  write(queue: readonly Uint8Array[], from: number): number {
    const frame: Uint8Array[] = [];
    let bytes = 0;
    for (let i = from; i < queue.length && frame.length < messagesPerEnvelopeMax; i++) {
      const message = queue[i] as Uint8Array;
      if (frame.length > 0 && bytes + bytesInBody(message.length) > frameBytesUsual) break;
      bytes += bytesInBody(message.length);
      frame.push(message);
    }
    this.#send(frame);
    this.#options.counters.counts.messagesOut += frame.length;
    this.usedAtMs = performance.now();
    this.unansweredAtMs = Math.min(this.unansweredAtMs, this.usedAtMs);
    return frame.length;
  }

  /** Pings the other side, once until something is received. */
  ping(): void {
    if (this.pingedAtMs < Infinity) return;
    this.pingedAtMs = performance.now();
    this.#send([], Flag.ping);
  }

  close(reason: CloseReason): void {
    if (this.state === 'closed') return;
    this.state = 'closed';
    if (reason === 'idle' || reason === 'closed' || reason === 'ended') this.#endSoftly();
    else this.socket.destroy();
    // What the other side sent before it noticed the end is still accepted.
    this.#accepts = reason === 'idle';
    this.#events.closed(this, reason);
  }

  /** Lets written data leave first, for `softEndMs` at most. */
  #endSoftly(): void {
    const late = setTimeout(() => this.socket.destroy(), softEndMs);
    late.unref();
    this.socket.once('close', () => clearTimeout(late));
    this.socket.end();
  }

  #isOpen(): boolean {
    return this.state === 'open';
  }

  #sendHello(): void {
    this.#send([toBytes(hello, { endpoint: this.#options.advertise(), bulk: this.bulk })], Flag.hello);
  }

  #send(messages: readonly Uint8Array[], flags = 0): void {
    const parts = this.#sealer.seal(messages, flags);
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    const length = Buffer.allocUnsafe(frameLengthBytes);
    length.writeUInt32BE(bytes);
    // A small frame is copied, since one write costs less than several.
    const pieces = bytes <= copiedBytesMax ? [Buffer.concat([length, ...parts])] : [length, ...parts];
    this.socket.cork();
    for (const piece of pieces) this.socket.write(piece);
    this.socket.uncork();
    const { counts } = this.#options.counters;
    counts.framesOut++;
    counts.streamBytesOut += bytes + frameLengthBytes;
  }

  #take(chunk: Buffer): void {
    if (!this.#accepts) return;
    this.heardAtMs = performance.now();
    this.pingedAtMs = this.unansweredAtMs = Infinity;
    this.#options.counters.counts.streamBytesIn += chunk.length;
    this.#reader.push(chunk);
    if (!this.#reading) this.#readFrames();
  }

  /** Reads in slices, so that a peer that sends at full speed does not keep the event loop from others. */
  #readFrames(bytesMax = sliceBytes): void {
    this.#reading = false;
    while (this.#accepts) {
      const frame = this.#reader.next();
      if (frame === undefined) return;
      if (frame === 'oversized') return this.#refuse('oversized');
      this.#slicedBytes += frame.length;
      this.#frame(frame);
      if (this.#slicedBytes < bytesMax || !this.#accepts) continue;
      this.#slicedBytes = 0;
      this.#reading = true;
      this.socket.pause();
      setImmediate(() => {
        this.#readFrames();
        if (!this.#reading) this.socket.resume();
      });
      return;
    }
  }

  #frame(raw: Uint8Array): void {
    this.#options.counters.counts.framesIn++;
    const opened = this.#opener.open(raw);
    if (opened.kind === 'dropped') return this.#refuse(opened.reason);
    const { header, session, messages } = opened;
    const first = this.#lastCounter === 0;
    if (header.counter !== this.#lastCounter + 1) return this.#refuse('replayed');
    this.#lastCounter = header.counter;
    if (first !== ((header.flags & Flag.hello) !== 0)) return this.#refuse('protocol');
    if (first) return this.#onHello(session, messages);
    if (!isOf(header, this.#sealer.peer)) return this.#refuse('protocol');
    if ((header.flags & Flag.ping) !== 0 && this.#isOpen()) this.#send([], Flag.pong);
    if (messages.length === 0) return;
    this.usedAtMs = this.heardAtMs;
    this.#options.counters.counts.messagesIn += messages.length;
    this.#events.received(this, header.cluster, messages);
  }

  #onHello(session: Uint8Array, messages: readonly Uint8Array[]): void {
    let greeting: Hello;
    try {
      greeting = fromBytes(hello, messages[0] ?? new Uint8Array(0), 'hello');
    } catch {
      return this.#refuse('protocol');
    }
    if (isIP(greeting.endpoint.address) === 0) return this.#refuse('protocol');
    this.#sealer.peer = session;
    this.#opener.usePeer(this.#sealer.session);
    this.#reader.bytesMax = bytesInBody(this.#options.frameBytesMax) + envelopeOverheadBytes;
    if (this.role === 'initiator') {
      this.#sendHello();
    } else {
      this.peer = greeting.endpoint;
      this.bulk = greeting.bulk;
    }
    this.state = 'open';
    this.#events.opened(this);
  }

  #refuse(reason: DropReason): void {
    this.#options.counters.dropped(reason);
    this.close(reason);
  }
}
