// The HTTP client of the commands that run without a gateway: `copy`, `compare`, `acl` and `assess`.
//
// Promise: a command stays within its request limits, outlasts short outages, and fails with one line that says why.
//
// Mechanism: axios sends each request, and retry-policy.ts decides about repetitions. A gateway uses ../consul.ts instead,
// which shares that policy and the errors of this file.
//
// Invariant: only requests that are safe to repeat may be sent through a `Connection`.

import http from 'node:http';
import https from 'node:https';
import type { Readable } from 'node:stream';
import type { AxiosInstance, CreateAxiosDefaults } from 'axios';
import { backoffMs } from '../../../src/kernel/backoff.ts';
import { Slots } from '../../../src/kernel/slots.ts';
import { TokenBucket } from '../../../src/kernel/token-bucket.ts';
import { clientTls } from '../../../compat/connections/client-tls.ts';
import { connectionHint, type TlsNames } from '../../../compat/text/hints.ts';
import { changesNothing, readOnlyRefusal } from '../rules/reads-only.ts';
import { parseAddress, type TlsSettings } from './address.ts';
import { tooLarge, wholeBody } from '../../../compat/proxy/bodies.ts';
import { backoffs, judgeAttempt, limitedAttempts, type Attempt } from './retry-policy.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

/** A request got no response, or none that the caller can use. `message` is one line for people. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError';
  readonly kind: ConnectionTrouble;

  constructor(kind: ConnectionTrouble, message: string) {
    super(message);
    this.kind = kind;
  }
}

export type ConnectionTrouble =
  | 'unreachable'
  | 'denied'
  | 'refused'
  | 'bad-answer'
  | 'bad-address'
  /** Consul refuses every request that names this key or prefix. */
  | 'unnameable'
  | 'aborted';

export type ConnectionOptions = {
  /** `host:port`, `http://…`, `https://…` or `unix://…`. */
  readonly address: string;
  readonly token?: string;
  readonly tls?: TlsSettings;
  readonly tlsNames?: TlsNames;
  /** The header `Authorization`, for a proxy. */
  readonly authorization?: string | undefined;
  readonly timeoutMs: number;
  readonly concurrencyMax: number;
  readonly requestsPerSecondMax: number;

  readonly attemptsMax: number;
  readonly clock: Clock;
  /** In [0, 1), for jitter. */
  readonly chance: () => number;
  readonly signal?: AbortSignal;
  /** Called before every wait, with the reason as it is to be shown. */
  readonly onRetry?: (retry: {
    readonly reason: string;
    readonly waitMs: number;
    readonly attempt: number;
    /** The likely cause and the next step, where no response came. */
    readonly hint?: string;
  }) => void;

  /** A request that could change something is refused with 403, and not sent. */
  readonly isReadOnly?: boolean;
};

/** Makes a blocking query a *watch* of replication. Watches share connections where Consul speaks HTTP/2. */
export interface WatchEvents {
  /** The request budget has let the query go. */
  readonly onSend: () => void;
  /** Its response has begun. */
  readonly onAnswer: () => void;
}

export type WireRequest = {
  readonly method: 'GET' | 'PUT' | 'POST';
  /** Path, percent-encoded, with its query: `/v1/kv/a?recurse`. */
  readonly path: string;
  readonly body?: string;
  /** A response above this is not read to its end. */
  readonly bytesMax: number;
  /** How long the request may block at the far side, beyond the time that a response may take. */
  readonly blocksMs?: number;
  readonly watch?: WatchEvents;
  /** Aborts this request alone. */
  readonly signal?: AbortSignal;
};

export type WireAnswer = Exclude<Attempt, { kind: 'none' }>;

/** Something that sends requests to one Consul. Rejects with a ConnectionError only. */
export interface Requester {
  /** For messages. */
  readonly address: string;
  request(request: WireRequest): Promise<WireAnswer>;
}

/** Whether Consul takes no request that names the key or prefix which was asked for. */
export function isUnnameable(error: unknown): boolean {
  return error instanceof ConnectionError && error.kind === 'unnameable';
}

/** What a read-only connection responds to a write. */
export const refusedAsReadOnly = {
  kind: 'answer',
  status: 403,
  header: () => undefined,
  body: Buffer.from(readOnlyRefusal),
} as const;

/** Requests that may follow each other at once. Consul's documentation asks the same of clients that poll. */
const burst = 2;

/**
 * The requests of a command, which has no gateway, to one address: a bounded number in flight and per second, and
 * retried with a reason that is shown. Every request must be safe to repeat.
 */
export class Connection implements Requester {
  readonly address: string;
  readonly #options: ConnectionOptions;
  readonly #settings: CreateAxiosDefaults;
  /** Made with the first request. Gateways import this file for its errors, and need not load axios. */
  #http: AxiosInstance | undefined;
  readonly #agents: readonly http.Agent[];
  readonly #slots: Slots;
  readonly #bucket: TokenBucket;
  #isClosed = false;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    const target = parseAddress(options.address);
    if (!target.ok) throw new ConnectionError('bad-address', target.error);
    this.address = target.value.shown;
    const agentOptions = { keepAlive: true, maxSockets: options.concurrencyMax };
    const httpAgent = new http.Agent(agentOptions);
    const tls = target.value.baseUrl.startsWith('https:') && clientTls('migration', options.tls ?? {});
    const httpsAgent = new https.Agent({ ...agentOptions, ...tls });
    this.#agents = [httpAgent, httpsAgent];
    this.#slots = new Slots(options.concurrencyMax);
    this.#bucket = new TokenBucket(options.requestsPerSecondMax, burst, options.clock.monoMs());
    this.#settings = {
      baseURL: target.value.baseUrl,
      ...(target.value.socketPath === undefined ? {} : { socketPath: target.value.socketPath }),
      httpAgent,
      httpsAgent,
      // Proxy variables of the environment are ignored, so that requests go to the configured address only.
      proxy: false,
      timeout: options.timeoutMs,
      maxRedirects: 0,
      responseType: 'stream',
      transformResponse: [],
      transformRequest: [],
      validateStatus: () => true,
      headers: {
        Accept: 'application/json',
        'User-Agent': 'grapevine-migrate',
        ...(options.authorization && { Authorization: options.authorization }),
        ...(options.token === undefined || options.token === '' ? {} : { 'X-Consul-Token': options.token }),
      },
    };
  }

  /** Resolves to the last response, whatever its status. */
  async request(request: WireRequest): Promise<WireAnswer> {
    if (this.#options.isReadOnly === true && !changesNothing(request)) return refusedAsReadOnly;
    for (let attempt = 0; ; attempt += 1) {
      const answer = await this.#attempt(request);
      if (this.#isClosed && answer.kind === 'none') throw new ConnectionError('aborted', 'interrupted');
      const verdict = judgeAttempt(answer);
      const { attemptsMax } = this.#options;
      const most =
        verdict.retry && verdict.limited === true ? Math.max(attemptsMax, limitedAttempts) : attemptsMax;
      if (!verdict.retry || attempt + 1 >= most) {
        if (answer.kind !== 'none') return answer;
        throw this.#failure(request, answer.code, attempt + 1);
      }
      const waitMs = Math.max(
        verdict.notBeforeMs,
        backoffMs(attempt, backoffs.background, this.#options.chance()),
      );
      const hint =
        answer.kind === 'none'
          ? connectionHint(answer.code, this.address, this.#options.tlsNames)
          : undefined;
      this.#options.onRetry?.({
        reason: verdict.reason,
        waitMs,
        attempt: attempt + 1,
        ...(hint && { hint }),
      });
      await this.#options.clock.sleep(waitMs, this.#signalOf(request));
    }
  }

  /** Requests under way fail, and are not sent again. */
  close(): void {
    this.#isClosed = true;
    for (const agent of this.#agents) agent.destroy();
  }

  #signalOf(request: WireRequest): AbortSignal | undefined {
    const { signal } = this.#options;
    if (request.signal === undefined || signal === undefined) return request.signal ?? signal;
    return AbortSignal.any([request.signal, signal]);
  }

  async #attempt(request: WireRequest): Promise<Attempt> {
    const signal = this.#signalOf(request);
    const { default: axios, isAxiosError } = await import('axios');
    this.#http ??= axios.create(this.#settings);
    const release = await this.#slots.take();
    let isAnswered = false;
    try {
      await this.#throttle(signal);
      const response = await this.#http.request<Readable>({
        method: request.method,
        url: request.path,
        ...(request.body === undefined
          ? {}
          : { data: request.body, headers: { 'Content-Type': 'application/json' } }),
        ...(request.blocksMs === undefined ? {} : { timeout: request.blocksMs + this.#options.timeoutMs }),
        ...(signal === undefined ? {} : { signal }),
      });
      const header = (name: string): string | undefined => {
        const value: unknown = response.headers[name];
        return typeof value === 'string' ? value : undefined;
      };
      // The time limit of axios ends with the headers.
      (response.request as http.ClientRequest).once('timeout', () => response.data.destroy(silence()));
      isAnswered = true;
      return {
        kind: 'answer',
        status: response.status,
        header,
        body: await wholeBody(response.data, request.bytesMax),
      };
    } catch (error) {
      if (!isAnswered && !isAxiosError(error)) throw error;
      const { code = 'unknown', message } = error as NodeJS.ErrnoException;
      return message === tooLarge ? { kind: 'too-large' } : { kind: 'none', code };
    } finally {
      release?.();
    }
  }

  async #throttle(signal: AbortSignal | undefined): Promise<void> {
    const { clock } = this.#options;
    const waitMs = this.#bucket.reserve(clock.monoMs());
    if (waitMs > 0) await clock.sleep(waitMs, signal);
  }

  #failure(request: WireRequest, code: string, attempts: number): ConnectionError {
    if (code === 'ERR_CANCELED') return new ConnectionError('aborted', 'interrupted');
    const tries = attempts === 1 ? '' : ` after ${attempts} attempts`;
    const path = request.path.split('?')[0] ?? '';
    const hint = connectionHint(code, this.address, this.#options.tlsNames);
    return new ConnectionError(
      'unreachable',
      `${this.address}: ${request.method} ${path}: no answer${tries} (${code})${hint === undefined ? '' : `: ${hint}`}`,
    );
  }
}

/** With the code that axios has for a response that does not begin in time. */
function silence(): Error {
  return Object.assign(new Error('the answer does not go on'), { code: 'ECONNABORTED' });
}
