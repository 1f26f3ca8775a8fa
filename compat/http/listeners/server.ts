import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from 'node:http';
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https';
import { createServer as createTcpServer, Socket, type Server as TcpServer } from 'node:net';
import type { Duplex } from 'node:stream';
import {
  clientErrorAnswer,
  followsLastRequest,
  handshakeProblem,
  isOfTls,
  isOpenedAhead,
  tooManyConnectionsAnswer,
  type ClientError,
} from './client-error.ts';
import type { LoopStalls } from '../../../src/runtime/loop-stalls.ts';
import { DirectRequest } from '../request/direct-request.ts';
import type { Dispatcher, Endpoint } from '../dispatcher.ts';
import { ConnectionLimit } from './connection-limit.ts';
import { repairedRequest, serveRepaired } from './lenient-request.ts';
import { PlainConnections, type PlainRouter } from '../plain/plain-connection.ts';
import { logRequest, type RequestLog, type RequestTimes, timeRequest } from '../records/request-log.ts';
import { ownApiPrefix } from '../router.ts';
import type { TlsOptions } from '../../connections/listener-tls.ts';
import { grantAccess, removeStaleSocket, type UnixSocketAccess } from './unix-socket.ts';
import { MultiplexServer } from '../multiplex/server.ts';
import type { HttpRequest, HttpResponse, Serve } from '../exchange.ts';
import { failure } from '../../wire/http.ts';
import { writeReply } from '../response/reply-writer.ts';

export type ListenAddress =
  | { readonly kind: 'tcp'; readonly host: string; readonly port: number; readonly ipv6Only?: true }
  | ({ readonly kind: 'unix'; readonly path: string } & UnixSocketAccess);

export interface HttpServerOptions {
  readonly dispatcher: Dispatcher;
  /** Serves all but Consul's endpoints: an Express application, which is loaded with the first such request. */
  readonly pages: () => Promise<RequestListener>;
  /** limits.http_max_conns_per_client; 0 for no limit. */
  readonly connectionsPerClientMax: number;
  readonly headerBytesMax: number;
  readonly requestLog?: RequestLog;
  readonly requestTimes?: RequestTimes;
  /** Learns how long each request keeps others waiting. */
  readonly stalls?: LoopStalls;
  readonly timeouts?: HttpTimeouts;
  /** Whether plain requests are served without Node's HTTP server. Default: true. */
  readonly answersPlain?: boolean;
  /** Whether light agents may open multiplexed connections. Default: false. */
  readonly multiplexes?: boolean;
  /**
   * Sees each request and each CONNECT before anything else does, and resolves with the reason if it is refused. With it, no
   * request is served as a plain one.
   */
  readonly refusalOf?: (req: IncomingMessage) => Promise<string | undefined>;
  /** Learns of requests that cannot be read, and from which address they came. */
  readonly onUnreadable?: (error: Error, from: string) => void;
  /** Learns why a client's TLS handshake has failed. */
  readonly onRefusedHandshake?: (reason: string) => void;
}

/** Time limits for clients. They are guesses, generous for slow links. */
export interface HttpTimeouts {
  /** For the headers of a request. */
  readonly headersMs: number;
  /** For a client that sends nothing more of a request's body. */
  readonly requestMs: number;
  /** For a client that reads nothing of its response; then the connection is closed. */
  readonly stalledMs: number;
}

const socketSettings = { keepAlive: true, keepAliveInitialDelay: 15_000, noDelay: true };

const timeoutsDefault: HttpTimeouts = { headersMs: 10_000, requestMs: 300_000, stalledMs: 60_000 };
const sweepsPerTimeout = 4;
/** The first byte of a client of TLS. */
const tlsHandshake = 0x16;

/** With this many unanswered pipelined requests, a connection is not read any further. The value is an estimate. */
const pipelinedMax = 64;

/** The requests of one connection. Each is served after the one before it has been answered. */
interface Pipeline {
  latest: ServerResponse;
  waiting: number;
  bounded: boolean;
}

/** The HTTP and HTTPS listeners of the gateway, and the limits on their connections. */
export class HttpServer {
  readonly #options: HttpServerOptions;
  readonly #servers: (Server | TcpServer)[] = [];
  readonly #tlsServers = new Map<
    TlsServer,
    { readonly address: ListenAddress; readonly requestCert: boolean }
  >();
  readonly #limit: ConnectionLimit;
  readonly #sockets = new Set<Socket>();
  /** The sockets on which requests are read: for HTTPS these wrap those of `#sockets`. */
  readonly #served = new Set<Socket>();
  /** How much had come of a body when it last was more than before, and the sweeps since then. */
  readonly #received = new WeakMap<Socket, { readonly bytes: number; sweeps: number }>();
  readonly #pipelines = new WeakMap<Socket, Pipeline>();
  readonly #timeouts: HttpTimeouts;
  readonly #sweep: NodeJS.Timeout;
  readonly #bodySweep: NodeJS.Timeout;
  readonly #plain: PlainConnections;
  readonly #multiplexed = new MultiplexServer((req, res) => this.#serveMultiplexed(req, res));
  #pages: RequestListener | undefined;
  #isClosing = false;

  constructor(options: HttpServerOptions) {
    this.#options = options;
    this.#limit = new ConnectionLimit(options.connectionsPerClientMax);
    this.#timeouts = options.timeouts ?? timeoutsDefault;
    this.#plain = new PlainConnections(this.#routePlain, this.#timeouts.headersMs / 10);
    this.#sweep = setInterval(() => this.#watchSenders(), this.#timeouts.stalledMs / sweepsPerTimeout);
    this.#sweep.unref();
    this.#bodySweep = setInterval(() => this.#closeSilent(), this.#timeouts.requestMs / sweepsPerTimeout);
    this.#bodySweep.unref();
  }

  /**
   * Serves a request that another datacenter forwarded, which has no connection. It bypasses Express, which replaces
   * the prototype of the response and then writes to the missing connection.
   */
  readonly serveForwarded: Serve = (req, res) => {
    this.#observe(req, res);
    this.#options.dispatcher.handle(req, res);
  };

  #serveMultiplexed(req: HttpRequest, res: HttpResponse): void {
    const { dispatcher } = this.#options;
    const endpoint = dispatcher.find(req.url ?? '/');
    this.#observe(req, res, endpoint);
    this.#timed(req, () =>
      endpoint ? dispatcher.serve({ req, res }, endpoint) : dispatcher.handle(req, res),
    );
  }

  #observe(req: HttpRequest, res: HttpResponse, known?: Endpoint): void {
    const { dispatcher, requestLog, requestTimes } = this.#options;
    if (requestLog?.wanted() === true) logRequest(requestLog, req, res);
    if (requestTimes?.wanted() !== true) return;
    const endpoint = known ?? dispatcher.find(req.url ?? '/');
    if (endpoint !== undefined) timeRequest(requestTimes, endpoint, req, res);
  }

  readonly #routePlain: PlainRouter = (url) => {
    const { dispatcher, requestLog } = this.#options;
    const endpoint = requestLog?.wanted() === true ? undefined : dispatcher.find(url);
    if (endpoint === undefined || !dispatcher.isShort(endpoint)) return undefined;
    return (req, res) => {
      this.#observe(req, res, endpoint);
      this.#timed(req, () => dispatcher.serve({ req, res }, endpoint));
    };
  };

  get connections(): number {
    return this.#sockets.size;
  }

  /** limits.http_max_conns_per_client. Applies to new connections. */
  set connectionsPerClientMax(limit: number) {
    this.#limit.max = limit;
  }

  /**
   * Starts a listener, with HTTPS when `tls` is given. Resolves with the port (0 for a unix socket), or rejects with
   * the system's error.
   */
  async listen(address: ListenAddress, tls?: TlsOptions): Promise<number> {
    const server = this.#createServer(tls);
    server.on('connection', (socket: Socket) =>
      this.#onConnection(socket, tls !== undefined, tls ? 'https' : 'plain'),
    );
    const port = await bind(server, address);
    if (tls !== undefined) this.#keepForRenewal(server, address, port, tls);
    return port;
  }

  /** As `listen`, for a port that takes connections with and without TLS, as Consul's RPC port does. */
  async listenForBoth(address: ListenAddress, tls: TlsOptions): Promise<number> {
    const [plain, secure] = [this.#createServer(undefined), this.#createServer(tls)];
    // At this event Node's servers begin to enforce their time limits.
    for (const each of [plain, secure]) each.emit('listening');
    const front = createTcpServer(socketSettings, (socket) => {
      this.#onConnection(
        socket.on('error', () => undefined),
        true,
        'plain',
      );
      const late = setTimeout(() => socket.destroy(), this.#timeouts.headersMs).unref();
      socket.once('data', (first: Buffer) => {
        clearTimeout(late);
        socket.pause().unshift(first);
        if (first[0] === tlsHandshake) return void secure.emit('connection', socket);
        this.#track(socket);
        plain.emit('connection', socket);
        return void socket.resume();
      });
    });
    this.#servers.push(front);
    const port = await bind(front, address);
    this.#keepForRenewal(secure, address, port, tls);
    return port;
  }

  #keepForRenewal(server: Server, address: ListenAddress, port: number, { requestCert }: TlsOptions): void {
    this.#tlsServers.set(server as TlsServer, {
      address: address.kind === 'unix' ? address : { ...address, port },
      requestCert,
    });
  }

  #onConnect(req: IncomingMessage, socket: Socket): void {
    const { refusalOf } = this.#options;
    if (refusalOf === undefined) return this.#multiplexed.accept(req, socket);
    socket.on('error', () => undefined);
    const go = (refusal: string | undefined): void => {
      if (refusal === undefined && !socket.destroyed) return this.#multiplexed.accept(req, socket);
      socket.write('HTTP/1.1 403 Forbidden\r\n\r\n');
      return socket.destroySoon();
    };
    return void refusalOf(req).then(go, () => socket.destroy());
  }

  #watch(server: Server): void {
    server.on('secureConnection', (socket: Socket) => this.#track(socket));
    if (this.#options.multiplexes === true)
      server.on('connect', (req, socket) => this.#onConnect(req, socket as Socket));
    // Without a listener Node closes every socket that times out, also one that has nothing left to send.
    server.on('timeout', () => undefined);
    // Node's server ends a connection as soon as the client ends its side. This switch is the only way to answer first.
    Object.assign(server, { httpAllowHalfOpen: true });
    server.on('clientError', (error: ClientError, socket: Socket) => {
      // Where Node has read no request on the connection yet, a packet cannot begin in the body of one. What was repaired comes
      // as a stream of another kind: if it cannot be read either, it is refused.
      const isMendable = socket instanceof Socket && socket.writable && !this.#pipelines.has(socket);
      const repaired = isMendable ? repairedRequest(error) : undefined;
      if (repaired === undefined) this.#onClientError(error, socket);
      else serveRepaired(server, socket, repaired);
    });
  }

  /** Applies new TLS settings to the HTTPS listeners. Open connections keep theirs. */
  async renewTls(tls: TlsOptions): Promise<void> {
    for (const [server, { address, requestCert }] of Array.from(this.#tlsServers)) {
      server.setSecureContext(tls);
      if (requestCert === tls.requestCert) continue;
      // Node cannot change whether a server asks for client certificates, so a new server takes the port.
      this.#tlsServers.delete(server);
      server.close();
      await this.listen(address, tls);
    }
  }

  #createServer(tls: TlsOptions | undefined): Server {
    const settings = {
      headersTimeout: this.#timeouts.headersMs,
      // An upload may take as long as it goes on: see `#closeSilent`.
      requestTimeout: 0,
      connectionsCheckingInterval: Math.ceil(this.#timeouts.headersMs / 2),
      // As Go's server, which has no limit for idle connections and finds dead peers by TCP keep-alive.
      keepAliveTimeout: 0,
      ...socketSettings,
      maxHeaderSize: this.#options.headerBytesMax,
      IncomingMessage: DirectRequest,
    };
    const onRequest: RequestListener = (req, res) => this.#onRequest(req, res);
    const secure = tls && createTlsServer({ ...settings, ...tls }, onRequest);
    const server = secure ?? createServer(settings, onRequest);
    if (this.#options.answersPlain !== false && this.#options.refusalOf === undefined)
      this.#plain.attach(server, secure ? 'secureConnection' : 'connection');
    this.#watch(server);
    this.#servers.push(server);
    return server;
  }

  /** Closes all listeners and connections at once. `listen` may be called again. */
  async closeListeners(): Promise<void> {
    const closed = this.#servers.splice(0).map((server) => new Promise((resolve) => server.close(resolve)));
    this.#tlsServers.clear();
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all(closed);
  }

  /**
   * Stops listening, and resolves when all connections are closed. Connections that are still open after `graceMs` are
   * destroyed.
   */
  async close(graceMs: number): Promise<void> {
    this.#isClosing = true;
    clearInterval(this.#sweep);
    clearInterval(this.#bodySweep);
    const closed = this.#servers.map(async (server) => {
      await new Promise<void>((resolve) => server.close(() => resolve()));
    });
    for (const server of this.#servers) if ('closeIdleConnections' in server) server.closeIdleConnections();
    this.#plain.close();
    this.#multiplexed.close();
    const kill = setTimeout(() => {
      for (const socket of this.#sockets) socket.destroy();
    }, graceMs);
    await Promise.all(closed);
    clearTimeout(kill);
  }

  #onConnection(socket: Socket, isTls: boolean, countsAs: 'plain' | 'https'): void {
    this.#options.dispatcher.accepted();
    const client = socket.remoteAddress ?? '';
    const release = this.#limit.admit(client, countsAs);
    if (release === undefined) {
      // The system takes so short a text at once. A handshake would cost what the limit is to save.
      if (!isTls) socket.write(tooManyConnectionsAnswer(this.#limit.max));
      this.#options.dispatcher.countRefusal('429', client);
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    if (!isTls) this.#track(socket);
    socket.on('close', () => {
      this.#sockets.delete(socket);
      release();
    });
  }

  #track(socket: Socket): void {
    socket.allowHalfOpen = true;
    this.#served.add(socket);
    socket.on('close', () => this.#served.delete(socket));
    socket.on('timeout', () => (socket.writableLength > 0 ? socket.destroy() : socket.setTimeout(0)));
  }

  /**
   * Serves the requests of one connection one after the other, as Go's server does. So a request that follows a
   * write on the same connection sees it, and a client cannot have thousands of blocking queries wait on one
   * connection.
   */
  #onRequest(req: IncomingMessage, res: ServerResponse): void {
    // Node keeps a connection that was busy when the stop began. A host would go on taking this gateway for a sound one.
    if (this.#isClosing) res.setHeader('Connection', 'close');
    const { socket } = req;
    // No response can follow the last one, so the client would repeat a write that was applied.
    if (socket.writableEnded) return;
    const pipeline = this.#pipelines.get(socket);
    if (pipeline === undefined) {
      this.#pipelines.set(socket, { latest: res, waiting: 0, bounded: false });
      this.#serve(req, res);
      return;
    }
    const before = pipeline.latest;
    pipeline.latest = res;
    if (before.writableFinished) this.#serve(req, res);
    else this.#serveAfter(before, pipeline, req, res);
  }

  #serveAfter(before: ServerResponse, pipeline: Pipeline, req: IncomingMessage, res: ServerResponse): void {
    const { socket } = req;
    pipeline.waiting += 1;
    if (pipeline.waiting >= pipelinedMax) {
      if (!pipeline.bounded) {
        pipeline.bounded = true;
        // Node resumes reading after every finished request. Pause it again while too many requests are waiting.
        socket.on('resume', () => {
          if (pipeline.waiting >= pipelinedMax) socket.pause();
        });
      }
      socket.pause();
    }
    before.once('close', () => {
      pipeline.waiting -= 1;
      if (socket.destroyed || socket.writableEnded) return;
      if (pipeline.waiting === pipelinedMax - 1) socket.resume();
      this.#serve(req, res);
    });
  }

  #serve(req: IncomingMessage, res: ServerResponse): void {
    const { refusalOf } = this.#options;
    req.url = originForm(req.url ?? '/');
    if (refusalOf === undefined) return this.#dispatch(req, res);
    const go = (refusal: string | undefined): void => {
      if (refusal !== undefined) writeReply(req, res, failure(403, refusal), ['Connection', 'close']);
      else if (!req.socket.destroyed) this.#dispatch(req, res);
    };
    return void refusalOf(req).then(go, () => res.destroy());
  }

  #dispatch(req: IncomingMessage, res: ServerResponse): void {
    const { dispatcher } = this.#options;
    const { url = '/' } = req;
    const endpoint = url.startsWith(ownApiPrefix) ? undefined : dispatcher.find(url);
    this.#observe(req, res, endpoint);
    if (endpoint === undefined) this.#serveByExpress(req, res);
    else this.#timed(req, () => dispatcher.serve({ req, res }, endpoint));
  }

  #serveByExpress(req: IncomingMessage, res: ServerResponse): void {
    const serve = (pages: RequestListener): void => {
      this.#pages = pages;
      this.#timed(req, () => pages(req, res));
    };
    if (this.#pages === undefined) this.#options.pages().then(serve, () => res.destroy());
    else serve(this.#pages);
  }

  #timed<T>({ method, url = '' }: HttpRequest, work: () => T): T {
    const { stalls } = this.#options;
    return stalls === undefined
      ? work()
      : stalls.during(() => `answering ${method} ${url.split('?')[0]}`, work);
  }

  #onClientError(error: ClientError, socket: Socket): void {
    if (isOpenedAhead(error, socket) || followsLastRequest(error)) return;
    // Without a handshake nobody can be told anything.
    if (isOfTls(error)) {
      const reason = handshakeProblem(error, socket);
      if (reason !== undefined) this.#options.onRefusedHandshake?.(reason);
      return void socket.destroy();
    }
    this.#options.onUnreadable?.(error, `${socket.remoteAddress}:${socket.remotePort}`);
    // Nothing may come between the parts of a response that is on its way.
    const isAnswering = !this.#isIdle(socket) && this.#pipelines.get(socket)?.latest.headersSent === true;
    if (socket.writable && !isAnswering) {
      socket.write(clientErrorAnswer(error));
      this.#options.dispatcher.countRefusal('400', socket.remoteAddress ?? '');
    }
    // A connection that was repaired before is a stream of another kind.
    const stream = socket as Duplex;
    if (stream instanceof Socket) stream.destroySoon();
    else stream.end();
  }

  /** Whether all requests of the connection are answered. */
  #isIdle(socket: Socket): boolean {
    return this.#pipelines.get(socket)?.latest.writableFinished !== false;
  }

  /**
   * Closes connections whose clients have begun a body and send nothing more of it. It counts sweeps, so that a pause of this
   * process is not taken for the client's silence.
   */
  #closeSilent(): void {
    for (const socket of this.#served) {
      const before = this.#received.get(socket);
      const isSending = this.#pipelines.get(socket)?.latest.req.complete === false && !socket.isPaused();
      if (!isSending || before?.bytes !== socket.bytesRead) {
        this.#received.set(socket, { bytes: socket.bytesRead, sweeps: 0 });
      } else if (++before.sweeps >= sweepsPerTimeout) socket.destroy();
    }
  }

  /**
   * Gives a timeout to each connection with unsent bytes. Node restarts it while a write makes progress, so only a client that
   * reads nothing is disconnected. A timeout on all sockets would cost time with every read and write.
   */
  #watchSenders(): void {
    for (const socket of this.#served) {
      // A connection that was repaired is a stream of another kind, and has its socket in this set too.
      const isWatched = !(socket instanceof Socket) || (socket.timeout ?? 0) > 0;
      if (socket.writableLength > 0 && !isWatched) socket.setTimeout(this.#timeouts.stalledMs);
    }
  }
}

/** Resolves with the port, which is 0 for a unix socket. */
async function bind(server: TcpServer, address: ListenAddress): Promise<number> {
  if (address.kind === 'unix') removeStaleSocket(address.path);
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    if (address.kind === 'unix') server.listen(address.path, resolve);
    else server.listen({ ...address, backlog: 4096 }, resolve);
  });
  if (address.kind === 'unix') grantAccess(address.path, address);
  const bound = server.address();
  return typeof bound === 'object' && bound !== null ? bound.port : 0;
}

const schemeAndHost = /^https?:\/\/[^/?#]*/i;

/**
 * The path and query of a request. Clients whose `http_proxy` names this gateway send a whole URL, which is served as
 * one with a path (RFC 9112, 3.2.2).
 */
function originForm(url: string): string {
  if (url.startsWith('/')) return url;
  const path = url.replace(schemeAndHost, '');
  return path.startsWith('/') || path === '*' ? path : `/${path}`;
}
