import {
  createServer,
  request as send,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo } from 'node:net';

/**
 * What newer versions of Consul do differently. The refusals for the rate are those of 1.21.4. The other rules are of later
 * versions, which were not run: they follow the changelogs and documentation.
 */
export interface NewerRules {
  /** Key names that `/v1/kv/` refuses, as 1.21.5 and 1.22 do. Left out: none beside those of 1.8. */
  readonly names?: '1.21.5' | '1.22';
  /** A transaction may name no key that begins with a slash. */
  readonly refusesSlash?: boolean;
  /** After so many milliseconds an answer is cut off. */
  readonly writeTimeoutMs?: number;
  /** Every request of this number is refused for its rate: 3 refuses every third one. */
  readonly refusedEvery?: number;
  /** This service has the named ports `http` (8080, the default one) and `metrics` (9090). */
  readonly portsOf?: string;
}

const strict = /^[a-zA-Z0-9,_./\-?&=]+$/;
const ports = [
  { Name: 'http', Port: 8080, Default: true },
  { Name: 'metrics', Port: 9090 },
];

/** Stands before a real Consul and answers by the rules of newer ones. */
export class NewerConsul {
  readonly #upstream: URL;
  readonly #rules: NewerRules;
  readonly #server: Server;
  #requests = 0;
  /** How often a rule refused a request, or cut an answer. */
  refused = 0;
  cut = 0;
  /** A test may fail requests by their path: with a broken connection, or with a status and a text. */
  fault: (path: string) => 'broken' | readonly [number, string] | undefined = () => undefined;

  constructor(upstream: string, rules: NewerRules) {
    this.#upstream = new URL(upstream);
    this.#rules = rules;
    this.#server = createServer((req, res) => {
      const chunks: Buffer[] = [];
      req.on('data', (chunk: Buffer) => chunks.push(chunk));
      req.on('end', () => this.#answer(req, res, Buffer.concat(chunks)));
    });
  }

  async open(): Promise<this> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
    return this;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #answer(req: IncomingMessage, res: ServerResponse, body: Buffer): void {
    const path = new URL(req.url ?? '/', this.url).pathname;
    const refusal = this.fault(path) ?? this.#refusalOf(req.method ?? 'GET', path, body);
    if (refusal === 'broken') return void res.destroy();
    if (refusal !== undefined) {
      this.refused += 1;
      res.writeHead(refusal[0]).end(refusal[1]);
      return;
    }
    const startedMs = performance.now();
    const { hostname, port } = this.#upstream;
    const headers = { ...req.headers, 'accept-encoding': 'identity' };
    const upstream = send({ hostname, port, method: req.method, path: req.url, headers }, (answer) => {
      const chunks: Buffer[] = [];
      answer.on('data', (chunk: Buffer) => chunks.push(chunk));
      answer.on('end', () => {
        if (performance.now() - startedMs >= (this.#rules.writeTimeoutMs ?? Infinity)) {
          this.cut += 1;
          res.destroy();
          return;
        }
        const { 'content-length': _, 'transfer-encoding': __, ...kept } = answer.headers;
        res.writeHead(answer.statusCode ?? 500, kept).end(this.#withPorts(path, Buffer.concat(chunks)));
      });
    });
    upstream.on('error', () => res.destroy());
    res.on('close', () => upstream.destroy());
    upstream.end(body);
  }

  #refusalOf(method: string, path: string, body: Buffer): readonly [number, string] | undefined {
    const { names, refusesSlash = false, refusedEvery = Infinity } = this.#rules;
    this.#requests += 1;
    if (this.#requests % refusedEvery === 0) {
      const isRead = method === 'GET';
      return [
        isRead ? 429 : 503,
        isRead
          ? 'rate limit exceeded, try again later or against a different server'
          : 'rate limit exceeded for operation that can only be performed by the leader, try again later',
      ];
    }
    const key = path.startsWith('/v1/kv/') ? decodeURIComponent(path.slice('/v1/kv/'.length)) : '';
    if (names === '1.21.5' && key !== '' && !strict.test(key)) {
      return [500, `invalid key name, keys should respect the "${strict.source}" format`];
    }
    if (names === '1.22' && /^ | $/.test(key))
      return [500, 'invalid key name, leading/trailing spaces are not allowed'];
    const operations = path === '/v1/txn' ? (JSON.parse(body.toString()) as { KV?: { Key: string } }[]) : [];
    if (refusesSlash && operations.some(({ KV }) => KV?.Key.startsWith('/') === true)) {
      return [400, "Invalid key in transaction: invalid key name, must not begin with a '/'"];
    }
    return undefined;
  }

  #withPorts(path: string, body: Buffer): Buffer | string {
    const { portsOf } = this.#rules;
    if (portsOf === undefined || !/^\/v1\/(catalog\/node|health\/service)\//.test(path)) return body;
    const Port = path.startsWith('/v1/health/') ? ports[0]?.Port : undefined;
    return JSON.stringify(JSON.parse(body.toString()), (_, value: unknown) => {
      const isService = typeof value === 'object' && value !== null && 'Service' in value;
      return isService && value.Service === portsOf ? { ...value, Port, Ports: ports } : value;
    });
  }
}
