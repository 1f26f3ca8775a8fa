/** How one attempt of a request ended. */
export type Attempt =
  | {
      readonly kind: 'answer';
      readonly status: number;
      readonly header: (name: string) => string | undefined;
      readonly body: Buffer;
    }
  | { readonly kind: 'too-large' }
  /** No response. `code` is what Node calls the failure (`ECONNREFUSED`, `ECONNABORTED`, …). */
  | { readonly kind: 'none'; readonly code: string };

export type RetryDecision =
  | { readonly retry: false }
  /** `reason` is for people. `notBeforeMs` is the response's Retry-After. `limited`: the request was refused for its rate. */
  | {
      readonly retry: true;
      readonly reason: string;
      readonly notBeforeMs: number;
      readonly limited?: boolean;
    };

/**
 * The minimum number of attempts for a request that is refused for its rate. Such a request had no effect, so it is safe to
 * repeat.
 */
export const limitedAttempts = 7;

/** Whether Consul refused a request for its rate: with 429 where another server might take it, else with 503. */
export function isRateLimit(status: number, text: string): boolean {
  return status === 429 || (status === 503 && /rate limit/i.test(text));
}

/** How long to wait before the next attempt. It is shorter where a client of the gateway waits for the response. */
export const backoffs = {
  background: { firstMs: 100, ceilingMs: 5000 },
  forClient: { firstMs: 50, ceilingMs: 2000 },
} as const;

const connectErrors: ReadonlySet<string> = new Set([
  'ECONNREFUSED',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EADDRNOTAVAIL',
  'ENOENT',
  'EACCES',
]);

/** Whether this code says that an address cannot be reached now. A request may still have arrived before that. */
export function isUnreachable(code: string): boolean {
  return connectErrors.has(code);
}

const fatalCodes: ReadonlySet<string> = new Set([
  'ERR_CANCELED',
  'ERR_INVALID_URL',
  'ENOENT',
  'EACCES',
  'EPROTO',
  'CERT_HAS_EXPIRED',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'ERR_TLS_CERT_ALTNAME_INVALID',
]);

/**
 * Whether a request that may be repeated is worth another attempt. It is after no response at all, 429, 5xx, and a response
 * that was given without a known leader.
 */
export function judgeAttempt(attempt: Attempt): RetryDecision {
  if (attempt.kind === 'too-large') return { retry: false };
  if (attempt.kind === 'none') {
    if (fatalCodes.has(attempt.code) || /^ERR_SSL_.*_ALERT_(.*CERTIFICATE|UNKNOWN_CA)/.test(attempt.code))
      return { retry: false };
    return { retry: true, reason: `no answer (${attempt.code})`, notBeforeMs: 0 };
  }
  const { status, header } = attempt;
  const line = status < 400 ? '' : (attempt.body.toString('utf8', 0, 200).split('\n')[0] ?? '');
  if (isRateLimit(status, line)) {
    const reason = `rate limited (${status})`;
    return { retry: true, reason, notBeforeMs: retryAfterMs(header), limited: true };
  }
  if (status >= 500) {
    // Consul also responds to some invalid requests with 500. Repeating those would not help.
    if (/must be enabled|invalid key name|strconv\.Parse|^Missing /.test(line)) return { retry: false };
    const reason = /no cluster leader|leader/i.test(line) ? 'no cluster leader' : `${status} ${line}`.trim();
    return { retry: true, reason, notBeforeMs: retryAfterMs(header) };
  }
  if ((status === 200 || status === 404) && header('x-consul-knownleader') === 'false') {
    return { retry: true, reason: 'answered without a known leader', notBeforeMs: 0 };
  }
  return { retry: false };
}

function retryAfterMs(header: (name: string) => string | undefined): number {
  const seconds = Number(header('retry-after') ?? '0');
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds, 60) * 1000 : 0;
}
