import { EventEmitter } from 'node:events';
import http from 'node:http';
import { Readable } from 'node:stream';
import type { Method } from '../../../compat/wire/http.ts';
import type { EventQueue } from './event-queue.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';
import type { SimSource, SourceReply } from './sim-source.ts';
import type { Life } from './virtual-time.ts';

/** Sends a request to Consul, and calls `reply` with its answer. Answers how to give the request up. */
export type AskSource = (
  gateway: string,
  request: {
    readonly method: Method;
    readonly path: string;
    readonly body: Uint8Array | undefined;
    readonly token?: unknown;
  },
  reply: (answer: SourceReply) => void,
) => () => void;

export interface SourceLinksOptions {
  readonly queue: EventQueue;
  readonly source: SimSource;
  readonly rng: Rng;
  readonly gateways: readonly SimGateway[];
  /** The present run of a gateway's process. */
  readonly lifeOf: (gateway: SimGateway) => Life | undefined;
  readonly enter: (life: Life, work: () => void) => void;
}

const oneWayMs = 3;
const domain = '.source';

/** The address under which a gateway reaches Consul: each has a link of its own. */
export function sourceAddress({ name }: SimGateway): string {
  return `http://${name}${domain}:8500`;
}

/**
 * The network between the gateways and Consul. What is sent while a link is cut arrives once it is healed, as with TCP, unless
 * the gateway has given the request up by then.
 */
export class SourceLinks {
  /** Is called when a gateway sends a request. */
  onRequest: (gateway: string, request: string) => void = () => {};
  /** A proxy before Consul: it may respond in its place, or hold the request for so many milliseconds. */
  proxy: (gateway: string, request: string) => SourceReply | number | undefined = () => undefined;
  /** Clients may not use the gateways' keys at Consul, as with most real tokens. */
  hasOrdinaryTokens = false;
  readonly #options: SourceLinksOptions;
  readonly #cutUntilMs = new Map<string, number>();

  constructor(options: SourceLinksOptions) {
    this.#options = options;
  }

  cut({ name }: SimGateway, forMs: number): void {
    this.#cutUntilMs.set(name, this.#options.queue.nowMs + forMs);
  }

  heal(): void {
    this.#cutUntilMs.clear();
  }

  readonly ask: AskSource = (name, { method, path, body, token }, reply) => {
    const { queue, rng, source, gateways, lifeOf, enter } = this.#options;
    const gateway = gateways.find((each) => each.name === name);
    const life = gateway && lifeOf(gateway);
    const request = `${method} ${path} ${Buffer.from(body ?? []).toString()}`;
    this.onRequest(name, request);
    // The simulated migration has no token of its own.
    const isOrdinaryTxn = this.hasOrdinaryTokens && token !== undefined && path === '/v1/txn';
    const fault = (isOrdinaryTxn ? denialOf(body) : undefined) ?? this.proxy(name, request);
    let isGivenUp = false;
    let leave = (): void => {};
    const pass = (work: () => void, heldMs = 0): void => {
      const arrive = (): void => {
        if (isGivenUp) return;
        const healedMs = this.#cutUntilMs.get(name) ?? 0;
        if (healedMs > queue.nowMs) queue.at(healedMs + oneWayMs, arrive);
        else work();
      };
      queue.after(heldMs + oneWayMs * rng.range(0.5, 2), arrive);
    };
    const respond = (answer: SourceReply): void =>
      pass(() => {
        const arrive = (): void => {
          const waitMs = (gateway?.pausedUntilMs ?? 0) - queue.nowMs;
          if (waitMs > 0) queue.after(waitMs, arrive);
          else if (life !== undefined) enter(life, () => reply(answer));
        };
        arrive();
      });
    if (typeof fault === 'object') respond(fault);
    else pass(() => (leave = source.serve(method, path, body, respond)), fault);
    return () => {
      isGivenUp = true;
      leave();
    };
  };

  /**
   * Sends requests for a `sourceAddress` over these links, and returns a function that ends this. Other requests stay real: all
   * test files of a worker share `node:http`, and a test that has timed out ends nothing.
   */
  install(): () => void {
    const { request } = http;
    const { ask } = this;
    http.request = ((options: http.RequestOptions, ...rest: []) =>
      options.host?.endsWith(domain) === true
        ? new SimRequest(options, ask)
        : request(options, ...rest)) as unknown as typeof http.request;
    return () => {
      http.request = request;
    };
  }
}

/** Consul's response to a transaction that names keys of the gateways. Undefined: it names none. */
function denialOf(body: Uint8Array | undefined): SourceReply | undefined {
  const ops = JSON.parse(Buffer.from(body ?? []).toString()) as readonly { KV?: { Key: string } }[];
  const Errors = ops.flatMap(({ KV }, OpIndex) =>
    KV?.Key.startsWith('_gw/') === true ? { OpIndex, What: 'Permission denied' } : [],
  );
  const denial = { status: 409, headers: {}, body: Buffer.from(JSON.stringify({ Results: null, Errors })) };
  return Errors.length > 0 ? denial : undefined;
}

/** As much of a request of `node:http` as the gateway uses. */
class SimRequest extends EventEmitter {
  readonly reusedSocket = true;
  readonly #options: http.RequestOptions;
  readonly #ask: AskSource;
  #leave = (): void => {};

  constructor(options: http.RequestOptions, ask: AskSource) {
    super();
    this.#options = options;
    this.#ask = ask;
  }

  end(body?: Uint8Array): void {
    const { host, method, path, signal } = this.#options;
    const token = Object.entries(this.#options.headers ?? {}).find(([name]) =>
      /^x-consul-token$/i.test(name),
    )?.[1] as unknown;
    this.#leave = this.#ask(
      String(host).slice(0, -domain.length),
      { method: method as Method, path: String(path), body, token },
      ({ status, headers, body: answer }) => {
        const stream = Readable.from(answer.length === 0 ? [] : [Buffer.from(answer)]);
        this.emit(
          'response',
          Object.assign(stream, { statusCode: status, headers, rawHeaders: Object.entries(headers).flat() }),
        );
      },
    );
    const abort = (): void => {
      this.#leave();
      this.emit('error', Object.assign(new Error('aborted'), { code: 'ABORT_ERR' }));
    };
    if (signal?.aborted === true) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  }

  destroy(): this {
    this.#leave();
    // As Node does. After the response nobody waits for it.
    this.emit('error', Object.assign(new Error('socket hang up'), { code: 'ECONNRESET' }));
    return this;
  }
}
