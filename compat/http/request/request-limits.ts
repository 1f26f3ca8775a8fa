import { isReadOnly } from '../../../src/state/kv/txn.ts';
import type { RequestLimitsConfig } from '../../config/agent-config.ts';
import type { RouteLimits } from '../../routes/context.ts';
import { decodeTxn } from '../../routes/txn/decode.ts';
import { failure, type ApiRequest, type Reply } from '../../wire/http.ts';

type Access = 'read' | 'write';

export interface RequestLimitsOptions {
  /** As it is now: a reload may change it. */
  readonly config: () => RequestLimitsConfig;
  readonly monoMs: () => number;
  readonly limits: RouteLimits;
  /** A request was over the limit, whether it is refused or not. */
  readonly onExceeded: (access: Access, mode: RequestLimitsConfig['mode']) => void;
}

/** A bucket holds the requests of this many seconds, as in Consul. */
const burstSeconds = 10;

/** What Consul's agents serve without their servers, what operators need under overload, and Grapevine's own. */
const exempt = /^\/v1\/(?:agent\/|status\/|operator\/(?:raft|autopilot)\/|event\/list|snapshot|grapevine\/)/;

/** Consul's responses. Its clients recognize the texts. */
const refusals: Readonly<Record<Access, Reply>> = {
  read: failure(429, 'rate limit exceeded, try again later or against a different server'),
  write: failure(
    503,
    'rate limit exceeded for operation that can only be performed by the leader, try again later',
  ),
};

/** Whether this is the text of such a refusal, by a gateway or by Consul. The request has had no effect then. */
export function isRateRefusal(text: string): boolean {
  return /^(rpc error making call: )*rate limit exceeded\b/.test(text);
}

/** `limits.request_limits`: one token bucket for all reads of this gateway's HTTP clients, and one for all writes. */
export class RequestLimits {
  readonly #options: RequestLimitsOptions;
  readonly #buckets = { read: { tokens: Infinity, atMs: 0 }, write: { tokens: Infinity, atMs: 0 } };

  constructor(options: RequestLimitsOptions) {
    this.#options = options;
  }

  /** Counts the request. Undefined: it may go on. */
  refusalOf(request: Pick<ApiRequest, 'method' | 'path' | 'body'>): Reply | undefined {
    const { mode, readRate, writeRate } = this.#options.config();
    if (mode === 'disabled' || exempt.test(request.path)) return undefined;
    const access = this.#accessOf(request);
    if (this.#take(access, access === 'read' ? readRate : writeRate)) return undefined;
    this.#options.onExceeded(access, mode);
    return mode === 'enforcing' ? refusals[access] : undefined;
  }

  #accessOf({ method, path, body }: Pick<ApiRequest, 'method' | 'path' | 'body'>): Access {
    if (path !== '/v1/txn') return method === 'GET' ? 'read' : 'write';
    const ops = decodeTxn(body, this.#options.limits);
    return ops.ok && isReadOnly({ kind: 'txn', ops: ops.value }) ? 'read' : 'write';
  }

  #take(access: Access, rate: number): boolean {
    if (rate === Infinity) return true;
    const bucket = this.#buckets[access];
    const nowMs = this.#options.monoMs();
    bucket.tokens = Math.min(
      Math.ceil(rate * burstSeconds),
      bucket.tokens + (rate * (nowMs - bucket.atMs)) / 1000,
    );
    bucket.atMs = nowMs;
    if (bucket.tokens < 1) return false;
    bucket.tokens -= 1;
    return true;
  }
}
