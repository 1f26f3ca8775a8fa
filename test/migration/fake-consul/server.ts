import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { headersOf, respond, type FakeReply } from './api.ts';
import { FakeConsul } from './fake-consul.ts';

export interface Seen {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingMessage['headers'];
  readonly body: string;
}

/** What a test makes of a request; undefined: it is answered as usual. */
export type Bend = (
  seen: Seen,
  res: ServerResponse,
  socket: Socket,
) => 'handled' | 'lost' | { readonly status: number; readonly body: string } | undefined;

/** The fake Consul on a port, with responses that a test can bend. */
export class FakeServer extends FakeConsul {
  override serverIds: readonly string[] = ['one', 'two', 'three'];
  readonly seen: Seen[] = [];
  /** `lost`: it is done, and its answer never comes. */
  bend: Bend = () => undefined;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  constructor() {
    super();
    this.#server = createServer((req, res) => {
      const chunks: Buffer[] = [];
      req.on('data', (chunk: Buffer) => chunks.push(chunk));
      req.on('end', () => this.#answer(req, res, Buffer.concat(chunks).toString()));
    });
    this.#server.on('connection', (socket) => {
      this.#sockets.add(socket);
      socket.on('close', () => this.#sockets.delete(socket));
    });
  }

  async open(port = 0): Promise<this> {
    await new Promise<void>((resolve) => this.#server.listen(port, '127.0.0.1', resolve));
    return this;
  }

  get address(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get connections(): number {
    return this.#sockets.size;
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #answer(req: IncomingMessage, res: ServerResponse, body: string): void {
    const seen: Seen = { method: req.method ?? '', url: req.url ?? '', headers: req.headers, body };
    this.seen.push(seen);
    const bent = this.bend(seen, res, req.socket);
    if (bent === 'handled') return;
    if (typeof bent === 'object') {
      res.writeHead(bent.status, { 'Content-Type': 'text/plain; charset=utf-8' }).end(bent.body);
      return;
    }
    const serve = (): FakeReply => respond(this, seen.method, seen.url, body);
    const reply = serve();
    const url = new URL(seen.url, this.address);
    const after = Number(url.searchParams.get('index') ?? 0);
    if (seen.method !== 'GET' && bent === 'lost' && reply.status === 200) req.socket.destroy();
    else if (seen.method === 'GET' && after > 0 && after >= reply.index)
      this.#block(res, serve, after, waitMsOf(url));
    else send(res, reply);
  }

  #block(res: ServerResponse, serve: () => FakeReply, after: number, waitMs: number): void {
    const end = (): void => {
      clearTimeout(timer);
      this.waiters.delete(wake);
    };
    const answer = (): void => {
      end();
      send(res, serve());
    };
    const wake = (): void => {
      if (serve().index > after) answer();
    };
    const timer = setTimeout(answer, waitMs);
    this.waiters.add(wake);
    res.on('close', end);
  }

  /** How many blocking queries are open. */
  get waiting(): number {
    return this.waiters.size;
  }
}

function send(res: ServerResponse, reply: FakeReply): void {
  res.writeHead(reply.status, headersOf(reply)).end(reply.body);
}

function waitMsOf(url: URL): number {
  const parts = /^(\d+)(ms|s)$/.exec(url.searchParams.get('wait') ?? '');
  return parts === null ? 300_000 : Number(parts[1]) * (parts[2] === 's' ? 1000 : 1);
}
