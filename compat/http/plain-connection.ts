import type { Server } from 'node:http';
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { assert } from '../../src/kernel/assert.ts';
import { AnswerBatch, type Unsent } from './answer-batch.ts';
import { readDirectly, writeDirectly } from './direct-socket.ts';
import { Pace } from './pace.ts';
import { parsePlainHead, PlainRequest } from './plain-request.ts';
import { PlainResponse, type AnswerBytes, type AnswerSink } from './plain-response.ts';

export interface PlainOptions {
  readonly serve: (request: PlainRequest, response: PlainResponse) => void;
  /** Whether a plain request for this URL may be answered here now. */
  readonly isOpen: (url: string) => boolean;
}

/** The connections of a server that have sent nothing but plain requests. */
export class PlainConnections {
  readonly #options: PlainOptions;
  readonly #open = new Set<PlainConnection>();
  readonly #batch = new AnswerBatch();

  constructor(options: PlainOptions) {
    this.#options = options;
  }

  /** Takes the first look at each connection from Node's server, which goes on listening. Call it before others listen to it. */
  attach(server: Server): void {
    const [nodes] = server.listeners('connection');
    assert(nodes !== undefined, "Node's server listens to its connections");
    server.off('connection', nodes as () => void);
    server.on('connection', (socket: Duplex) => {
      // What Node's server could not read comes again as a stream of another kind.
      if (!(socket instanceof Socket)) {
        nodes.call(server, socket);
        return;
      }
      const connection = new PlainConnection(socket, this.#options, this.#batch, (isNodes) => {
        this.#open.delete(connection);
        if (isNodes) nodes.call(server, socket);
      });
      this.#open.add(connection);
    });
  }

  /** Closes the connections as soon as their clients have their answers. */
  close(): void {
    for (const connection of this.#open) connection.close();
  }
}

/** A connection that sends nothing for so long goes to Node's server, which has time limits for it. In milliseconds. */
const silentMs = 100;

const headBytesMax = 8 * 1024;
/** A client that sends so much before it has its answer is not read any further. */
const aheadBytesMax = 64 * 1024;

/** Thousands of clients may leave at once. */
const endings = new Pace();

const noBody = Buffer.alloc(0);
const headEnd = Buffer.from('\r\n\r\n');

/**
 * Answers plain requests straight from the socket, without Node's HTTP parser and its streams, which take most of the time of a
 * short request. The first thing on the connection that is not surely plain, and in one piece, goes to Node's server with all
 * that follows: so nothing is refused here, or read otherwise than Node reads it.
 */
class PlainConnection implements AnswerSink, Unsent {
  readonly #socket: Socket;
  readonly #options: PlainOptions;
  readonly #batch: AnswerBatch;
  /** Called once, at the end of the connection or when Node's server takes it. */
  readonly #onEnd: (isNodes: boolean) => void;
  #silence: NodeJS.Timeout | undefined;
  /** An answer that waits for the batch. */
  #unsent: readonly Uint8Array[] | undefined;
  #unread: Buffer | undefined;
  #response: PlainResponse | undefined;
  /** A request is not answered yet, or its client has not taken the answer. */
  #isBusy = false;
  #isServing = false;
  #isClosing = false;
  #isNodes = false;

  constructor(socket: Socket, options: PlainOptions, batch: AnswerBatch, onEnd: (isNodes: boolean) => void) {
    this.#socket = socket;
    this.#options = options;
    this.#batch = batch;
    this.#onEnd = onEnd;
    this.#silence = setTimeout(() => this.#handOver(), silentMs);
    if (!readDirectly(socket, this.#onData)) socket.on('data', this.#onData);
    socket.on('end', this.#onHalfClose);
    socket.on('error', ignore);
    socket.on('close', this.#onClose);
  }

  /** Closes the connection as soon as its client has its answer. */
  close(): void {
    this.#isClosing = true;
    this.flush();
    if (!this.#isBusy) this.#socket.destroySoon();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  send({ chunks, isLast }: AnswerBytes): boolean {
    if (!this.#socket.writable) return false;
    this.flush();
    this.#unsent = chunks;
    this.#batch.hold(this);
    this.#response = undefined;
    this.#isClosing ||= isLast;
    this.#goOn();
    return true;
  }

  flush(): void {
    if (this.#unsent !== undefined) writeDirectly(this.#socket, this.#unsent);
    this.#unsent = undefined;
  }

  readonly #onData = (chunk: Buffer): boolean => {
    if (this.#isNodes) return this.#socket.push(chunk);
    clearTimeout(this.#silence);
    this.#silence = undefined;
    this.#unread = this.#unread === undefined ? chunk : Buffer.concat([this.#unread, chunk]);
    if (!this.#isBusy) this.#serveNext();
    else if (this.#unread.length > aheadBytesMax) this.#socket.pause();
    return true;
  };

  /** As Node's server does where a client ends its side. */
  readonly #onHalfClose = (): void => {
    endings.run(0, () => {
      this.flush();
      this.#socket.end();
    });
  };

  readonly #onClose = (): void => {
    clearTimeout(this.#silence);
    this.#response?.abandon();
    this.#onEnd(false);
  };

  #serveNext(): void {
    this.#isServing = true;
    this.#batch.begin();
    while (!this.#isBusy && this.#unread !== undefined && !this.#isClosing) {
      const request = this.#take(this.#unread);
      if (request === undefined) {
        this.#handOver();
        break;
      }
      const response = new PlainResponse(this);
      this.#response = response;
      this.#isBusy = true;
      this.#options.serve(request, response);
    }
    this.#isServing = false;
  }

  /** The next request, if it is plain and whole. */
  #take(unread: Buffer): PlainRequest | undefined {
    const end = unread.indexOf(headEnd);
    if (end < 0 || end > headBytesMax) return undefined;
    const head = parsePlainHead(unread.toString('latin1', 0, end));
    if (head === undefined || !this.#options.isOpen(head.url)) return undefined;
    const next = end + headEnd.length + head.bodyBytes;
    if (unread.length < next) return undefined;
    this.#unread = unread.length === next ? undefined : unread.subarray(next);
    const body = head.bodyBytes === 0 ? noBody : unread.subarray(next - head.bodyBytes, next);
    return new PlainRequest(head, this.#socket, body);
  }

  /** After an answer. */
  #goOn(): void {
    const socket = this.#socket;
    if (this.#isClosing) {
      this.flush();
      socket.destroySoon();
      return;
    }
    if (socket.writableNeedDrain) {
      // The client reads slowly: its next request waits.
      socket.pause();
      socket.once('drain', () => this.#goOn());
      return;
    }
    this.#isBusy = false;
    if (socket.isPaused()) socket.resume();
    // Not from within the commit that was just answered: what it changed is not known everywhere yet.
    if (this.#unread !== undefined && !this.#isServing) process.nextTick(() => this.#serveNext());
  }

  #handOver(): void {
    const socket = this.#socket;
    clearTimeout(this.#silence);
    this.flush();
    this.#isNodes = true;
    socket.off('data', this.#onData);
    socket.off('end', this.#onHalfClose);
    socket.off('error', ignore);
    socket.off('close', this.#onClose);
    socket.pause();
    if (this.#unread !== undefined) socket.unshift(this.#unread);
    this.#unread = undefined;
    this.#onEnd(true);
    socket.resume();
  }
}

function ignore(): void {
  // What failed on the connection closes it, which is all that matters.
}
