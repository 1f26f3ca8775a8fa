import { request as httpRequest, type IncomingHttpHeaders, Agent } from 'node:http';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { TlsOptions } from '../../../compat/connections/listener-tls.ts';
import { tmpdir } from 'node:os';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import { Dispatcher } from '../../../compat/http/dispatcher.ts';
import type { DispatcherOptions } from '../../../compat/http/dispatcher-options.ts';
import { noAccessControl } from '../../../compat/acl/access-control.ts';
import { createExpressApp } from '../../../compat/http/pages/express-app.ts';
import { HttpServer, type HttpServerOptions } from '../../../compat/http/listeners/server.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import type { Route } from '../../../compat/routes/route.ts';
import type { KeyChangesOptions } from '../../../compat/watch/key-changes.ts';
import { LiveQueries, type MakeAnswer } from '../../../compat/watch/live-queries.ts';
import { DriveLoop } from '../../../src/runtime/drive-loop.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { Machine } from '../../node/machine.ts';
import { keyChangesOf, StateFixture } from '../../support/state.ts';
import { replicaMachine } from '../../support/replica-machine.ts';
import { freshnessCheck, type FreshnessPort } from '../../../compat/fleet/before-read.ts';

export interface Response {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly bytes: Buffer;
  readonly text: string;
  /** The header X-Consul-Index. */
  readonly index: number;
}

export interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  /** Sends the body in chunks, without a Content-Length. */
  readonly chunked?: boolean;
  readonly signal?: AbortSignal;
}

/** The HTTP server of a gateway on a free port of 127.0.0.1, with its state in memory. */
export class HttpFixture {
  readonly machine: Machine;
  readonly live: LiveQueries;
  /** A test may replace its members. */
  readonly fleet: FreshnessPort = { freshness: () => ({ knownLeader: true, lastContactMs: 0 }) };
  readonly context: RouteContext;
  readonly loop: DriveLoop;
  readonly server: HttpServer;
  readonly defects: unknown[] = [];
  readonly #agent = new Agent({ keepAlive: true });
  #tls: TlsOptions | undefined;
  readonly #sockets = new Set<Socket>();
  port = 0;

  constructor(
    options: {
      readonly routes?: readonly Route[];
      readonly dispatcher?: Partial<DispatcherOptions>;
      readonly fleet?: FreshnessPort;
      readonly server?: Partial<HttpServerOptions>;
      /** Default: long answers are kept in memory. */
      readonly storeBody?: MakeAnswer;
      readonly keyChanges?: Partial<KeyChangesOptions>;
    } = {},
  ) {
    Object.assign(this.fleet, options.fleet);
    this.machine = new Machine();
    const { store, replica } = this.machine;
    const onDefect = (error: unknown): void => void this.defects.push(error);
    this.live = new LiveQueries({
      view: store,
      memoBytesMax: 1024 * 1024,
      pagesBytesMax: 1024 * 1024,
      scheduler,
      storeBody: options.storeBody ?? new BodyStore({ directory: tmpdir() }).store,
      onDefect,
    });
    this.loop = new DriveLoop({
      machine: replicaMachine(replica),
      store,
      now: () => ({ wallUs: (this.machine.nowUs += 1), monoMs: 0 }),
      onFatal: onDefect,
      onDefect,
    });
    const keyChanges = keyChangesOf(replica, store, options.keyChanges);
    this.loop.onCommit((touched) => {
      keyChanges.touch(touched);
      this.live.touch(touched);
    });
    this.context = {
      ...new StateFixture().context,
      view: store,
      keyChanges,
      freshness: freshnessCheck(this.fleet),
    };
    const dispatcher = new Dispatcher({
      routes: options.routes ?? kvRoutes,
      context: this.context,
      live: this.live,
      propose: (command, done) => this.loop.propose(command, done),
      highestIndex: () => replica.highestIndex,
      hasPeers: () => false,
      access: noAccessControl,
      random: () => 0,
      responseHeaders: {},
      blockEndpoints: [],
      mayWrite: () => true,
      onDefect,
      ...options.dispatcher,
    });
    this.server = new HttpServer({
      dispatcher,
      pages: async () => createExpressApp(dispatcher),
      connectionsPerClientMax: 0,
      headerBytesMax: 64 * 1024,
      ...options.server,
    });
  }

  /** With `tls` only `raw` reaches it. */
  async open(tls?: TlsOptions): Promise<this> {
    this.#tls = tls;
    this.port = await this.server.listen({ kind: 'tcp', host: '127.0.0.1', port: 0 }, tls);
    return this;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
    for (const socket of this.#sockets) socket.destroy();
    this.context.keyChanges.close();
    await this.server.close(0);
    this.loop.stop();
    this.live.close();
  }

  /** Sends a request on a kept connection. The path is sent exactly as given. */
  request(path: string, options: RequestOptions = {}): Promise<Response> {
    const { method = 'GET', headers = {}, body, chunked = false, signal } = options;
    return new Promise((resolve, reject) => {
      const length: Record<string, string> =
        body === undefined || chunked ? {} : { 'Content-Length': String(Buffer.byteLength(body)) };
      const req = httpRequest({
        host: '127.0.0.1',
        port: this.port,
        agent: this.#agent,
        path,
        method,
        headers: { ...length, ...headers },
        ...(signal === undefined ? {} : { signal }),
      });
      req.on('error', reject);
      req.on('response', (res) => {
        const chunks: Buffer[] = [];
        res.on('data', (chunk: Buffer) => chunks.push(chunk));
        res.on('error', reject);
        res.on('end', () => {
          const bytes = Buffer.concat(chunks);
          resolve({
            status: res.statusCode ?? 0,
            headers: res.headers,
            bytes,
            text: bytes.toString(),
            index: Number(res.headers['x-consul-index']),
          });
        });
      });
      req.end(body);
    });
  }

  put(path: string, body: string | Uint8Array = ''): Promise<Response> {
    return this.request(path, { method: 'PUT', body });
  }

  /** Opens a TCP connection on which the test writes the bytes itself. */
  async raw(): Promise<RawClient> {
    const address = { host: '127.0.0.1', port: this.port };
    const socket = this.#tls ? connectTls({ ...address, ca: this.#tls.ca }) : connect(address);
    this.#sockets.add(socket);
    const client = new RawClient(socket);
    await new Promise<void>((resolve, reject) => {
      socket.once(this.#tls ? 'secureConnect' : 'connect', resolve);
      socket.once('error', reject);
    });
    return client;
  }

  /** Resolves when exactly `count` blocking queries wait. */
  async untilWaiting(count: number): Promise<void> {
    while (this.live.stats.waiting !== count) await new Promise((resolve) => setImmediate(resolve));
  }
}

/** A TCP connection on which the test writes the bytes itself. */
export class RawClient {
  readonly socket: Socket;
  received = Buffer.alloc(0);
  readonly closed: Promise<void>;
  #changed: () => void = () => undefined;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.received = Buffer.concat([this.received, chunk]);
      this.#changed();
    });
    this.closed = new Promise((resolve) => socket.once('close', () => resolve()));
    void this.closed.then(() => this.#changed());
    socket.on('error', () => undefined);
  }

  get text(): string {
    return this.received.toString('latin1');
  }

  write(text: string | Uint8Array): void {
    this.socket.write(text);
  }

  /** Resolves when the received text satisfies `condition`. Rejects if the connection closes before. */
  async until(condition: (text: string) => boolean): Promise<void> {
    while (!condition(this.text)) {
      if (this.socket.destroyed) throw new Error(`closed after: ${this.text.slice(0, 500)}`);
      await new Promise<void>((resolve) => {
        this.#changed = resolve;
      });
    }
  }
}

export function get(path: string): string {
  return `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`;
}

export function putText(path: string, body: string): string {
  return `PUT ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
}
