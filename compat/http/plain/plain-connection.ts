import type { Server } from 'node:http';
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { assert } from '../../../src/kernel/assert.ts';
import { AnswerBatch, type Unsent } from './answer-batch.ts';
import { endings } from '../listeners/half-close.ts';
import { parsePlainHead, PlainRequest } from './plain-request.ts';
import { PlainResponse, type AnswerBytes, type AnswerSink } from './plain-response.ts';

/** Returns the function that serves a plain request for this URL. Undefined: Node's server has to take the request. */
export type PlainRouter = (url: string) => ServePlain | undefined;
type ServePlain = (request: PlainRequest, response: PlainResponse) => void;

/** The connections of a server that have sent nothing but plain requests. */
export class PlainConnections {
  readonly #route: PlainRouter;
  readonly #open = new Set<PlainConnection>();
  readonly #batch = new AnswerBatch();
  readonly #silentMs: number;

  /**
   * A new connection that sends nothing for `silentMs` goes to Node's server, which has time limits for it. The connection stays
   * there, so that time should be well above what a burst of TLS handshakes takes.
   */
  constructor(route: PlainRouter, silentMs: number) {
    this.#route = route;
    this.#silentMs = silentMs;
  }

  /**
   * Takes the first look at each connection from Node's server, which goes on listening. Call it before others listen to it.
   * `event`: the one with which that server begins to read requests.
   */
  attach(server: Server, event: 'connection' | 'secureConnection'): void {
    const [nodes] = server.listeners(event);
    assert(nodes !== undefined, "Node's server listens to its connections");
    server.off(event, nodes as () => void);
    server.on(event, (socket: Duplex) => {
      // What Node's server could not read comes again as a stream of another kind.
      if (!(socket instanceof Socket)) {
        nodes.call(server, socket);
        return;
      }
      const connection = new PlainConnection(socket, this.#route, this.#batch, this.#silentMs, (isNodes) => {
        this.#open.delete(connection);
        if (isNodes) nodes.call(server, socket);
      });
      this.#open.add(connection);
    });
  }

  /** Closes the connections as soon as their clients have their responses. */
  close(): void {
    for (const connection of this.#open) connection.close();
  }
}

const headBytesMax = 8 * 1024;

const noBody = Buffer.alloc(0);
const headEnd = Buffer.from('\r\n\r\n');

/**
 * Serves plain requests straight from the socket, without Node's HTTP parser and its streams, which take most of the time of a
 * short request. The first thing on the connection that is not surely plain, and in one piece, goes to Node's server with all
 * that follows: so nothing is refused here, or read otherwise than Node reads it.
 */
class PlainConnection implements AnswerSink, Unsent {
  readonly #socket: Socket;
  readonly #route: PlainRouter;
  readonly #batch: AnswerBatch;
  /** Called once, at the end of the connection or when Node's server takes it. */
  readonly #onEnd: (isNodes: boolean) => void;
  #silence: NodeJS.Timeout | undefined;
  /** A response that waits for the batch. */
  #unsent: readonly Uint8Array[] | undefined;
  #response: PlainResponse | undefined;
  /** A request is not answered yet, or its client has not taken the response. */
  #isBusy = false;
  #isClosing = false;

  constructor(
    socket: Socket,
    route: PlainRouter,
    batch: AnswerBatch,
    silentMs: number,
    onEnd: (isNodes: boolean) => void,
  ) {
    this.#socket = socket;
    this.#route = route;
    this.#batch = batch;
    this.#onEnd = onEnd;
    this.#silence = setTimeout(() => this.#handOver(), silentMs);
    socket.on('data', this.#onData);
    socket.on('end', this.#onHalfClose);
    socket.on('error', ignore);
    socket.on('close', this.#onClose);
  }

  /** Closes the connection as soon as its client has its response. */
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
    this.#batch.add(this);
    this.#response = undefined;
    this.#isClosing ||= isLast;
    this.#goOn();
    return true;
  }

  flush(): void {
    const [socket, chunks] = [this.#socket, this.#unsent];
    this.#unsent = undefined;
    if (chunks === undefined || !socket.writable) return;
    socket.cork();
    for (const chunk of chunks) socket.write(chunk);
    socket.uncork();
  }

  readonly #onData = (chunk: Buffer): void => {
    clearTimeout(this.#silence);
    this.#silence = undefined;
    this.#batch.begin();
    let unread = chunk;
    while (!this.#isBusy && !this.#isClosing) {
      const taken = this.#serveFirst(unread);
      if (taken === unread.length) return;
      if (taken === 0) {
        this.#handOver(unread);
        return;
      }
      unread = unread.subarray(taken);
    }
    // The rest waits in the socket, which reports the end of the client's side only after it.
    this.#socket.pause();
    this.#socket.unshift(unread);
  };

  /** The client will send no more requests, but may still wait for its response. */
  readonly #onHalfClose = (): void => {
    clearTimeout(this.#silence);
    endings.run(0, () => this.close());
  };

  readonly #onClose = (): void => {
    clearTimeout(this.#silence);
    this.#response?.abandon();
    this.#onEnd(false);
  };

  /** Serves the first request if it is plain and whole. Returns its length, or 0. */
  #serveFirst(unread: Buffer): number {
    const end = unread.indexOf(headEnd);
    if (end < 0 || end > headBytesMax) return 0;
    const head = parsePlainHead(unread.toString('latin1', 0, end));
    if (head === undefined) return 0;
    const next = end + headEnd.length + head.bodyBytes;
    const serve = unread.length < next ? undefined : this.#route(head.url);
    if (serve === undefined) return 0;
    const body = head.bodyBytes === 0 ? noBody : unread.subarray(next - head.bodyBytes, next);
    this.#response = new PlainResponse(this);
    this.#isBusy = true;
    serve(new PlainRequest(head, this.#socket, body), this.#response);
    return next;
  }

  /** After a response. */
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
    // This takes effect in a later tick, so no request is served from within the commit that was just answered.
    if (socket.isPaused()) socket.resume();
  }

  #handOver(unread?: Buffer): void {
    const socket = this.#socket;
    clearTimeout(this.#silence);
    this.flush();
    socket.off('data', this.#onData);
    socket.off('end', this.#onHalfClose);
    socket.off('error', ignore);
    socket.off('close', this.#onClose);
    socket.pause();
    if (unread !== undefined) socket.unshift(unread);
    this.#onEnd(true);
    socket.resume();
  }
}

function ignore(): void {
  // What failed on the connection closes it, which is all that matters.
}
