import type { Logger } from '../kernel/logger.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { endpointText } from '../wire/endpoint.ts';

/** The result of one attempt to join. */
export type JoinAttempt =
  /** `count`: how many of the endpoints responded. */
  | { readonly kind: 'joined'; readonly count: number }
  /** The addresses name only this gateway itself, as they may when several gateways share a configuration. */
  | { readonly kind: 'self' }
  | { readonly kind: 'failed'; readonly ownNamed: boolean; readonly problems: readonly string[] };

export interface JoinSteps {
  /** Called for each attempt: the gateways behind a name may have moved since the last one. */
  readonly resolve: (addresses: readonly string[]) => Promise<{
    readonly endpoints: readonly Endpoint[];
    readonly problems: readonly { readonly problem: string }[];
  }>;
  readonly join: (
    endpoints: readonly Endpoint[],
  ) => Promise<
    readonly (
      | { readonly endpoint: Endpoint; readonly ok: true }
      | { readonly endpoint: Endpoint; readonly ok: false; readonly error: string }
    )[]
  >;
  /** Whether this is the endpoint of this gateway itself. */
  readonly isOwn: (endpoint: Endpoint) => boolean;
}

/** Makes one attempt, for `start_join` or `retry_join`. Never rejects. */
export async function attemptJoin(
  addresses: readonly string[],
  { resolve, join, isOwn }: JoinSteps,
): Promise<JoinAttempt> {
  try {
    const resolved = await resolve(addresses);
    const problems = resolved.problems.map(({ problem }) => problem);
    const others = resolved.endpoints.filter((endpoint) => !isOwn(endpoint));
    const ownNamed = others.length < resolved.endpoints.length;
    const results = others.length === 0 ? [] : await join(others);
    const count = results.filter((result) => result.ok).length;
    if (count > 0) return { kind: 'joined', count };
    for (const result of results) {
      if (!result.ok) problems.push(`Failed to join ${endpointText(result.endpoint)}: ${result.error}`);
    }
    if (problems.length > 0) return { kind: 'failed', ownNamed, problems };
    return ownNamed ? { kind: 'self' } : { kind: 'failed', ownNamed, problems: ['no servers to join'] };
  } catch (error) {
    return { kind: 'failed', ownNamed: false, problems: [String(error)] };
  }
}

export interface RetryPolicy {
  readonly intervalMs: number;
  /** Failed attempts after which the first join is given up; 0: never. */
  readonly attemptsMax: number;
}

/** The attempts so far. */
export interface RetryState {
  /** Another gateway was reached once. From then on this gateway serves clients, and never gives up. */
  readonly joined: boolean;
  /**
   * One of the addresses is this gateway's own. Consul counts that as joined, so this gateway does not give up either.
   */
  readonly ownNamed: boolean;
  readonly failures: number;
  /** When the last attempt ended, in monotonic milliseconds; undefined before the first one has. */
  readonly lastMs: number | undefined;
}

export const noAttempts: RetryState = { joined: false, ownNamed: false, failures: 0, lastMs: undefined };

export type RetryDecision =
  /** Nothing to do until membership changes. */
  | { readonly kind: 'rest' }
  | { readonly kind: 'attempt'; readonly afterMs: number }
  | { readonly kind: 'exhausted' };

/** `connected`: another member is alive, and this gateway belongs to a cluster. */
export function decideRetry(
  state: RetryState,
  policy: RetryPolicy,
  connected: boolean,
  nowMs: number,
): RetryDecision {
  const { joined, ownNamed, failures, lastMs } = state;
  if (lastMs === undefined) return { kind: 'attempt', afterMs: 0 };
  if (connected) return { kind: 'rest' };
  const first = !joined && !ownNamed;
  // As in Consul, the limit does not count the first attempt.
  if (first && policy.attemptsMax > 0 && failures > policy.attemptsMax) return { kind: 'exhausted' };
  return { kind: 'attempt', afterMs: Math.max(0, lastMs + policy.intervalMs - nowMs) };
}

export function afterAttempt(state: RetryState, attempt: JoinAttempt, nowMs: number): RetryState {
  const failed = attempt.kind === 'failed';
  return {
    joined: state.joined || attempt.kind === 'joined',
    ownNamed: state.ownNamed || attempt.kind === 'self' || (failed && attempt.ownNamed),
    failures: failed ? state.failures + 1 : 0,
    lastMs: nowMs,
  };
}

export interface RetryJoinOptions extends JoinSteps {
  readonly pool: 'LAN' | 'WAN';
  /** At least one. */
  readonly addresses: readonly string[];
  readonly policy: RetryPolicy;
  /** Whether another member is alive, and this gateway belongs to a cluster. */
  readonly connected: () => boolean;
  readonly monoMs: () => number;
  /** Returns a function that cancels the timer. */
  readonly setTimer: (run: () => void, afterMs: number) => () => void;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  /** The first join was given up. The process must end, as Consul's does. */
  readonly onExhausted: (reason: string) => void;
}

/**
 * Tries to join a pool until it succeeds, and again whenever this gateway is alone. So a gateway that was cut off, or
 * whose peers have all moved, finds them again by their configured names.
 */
export class RetryJoin {
  readonly #options: RetryJoinOptions;
  #state = noAttempts;
  #busy = false;
  #stopped = false;
  #cancelTimer: (() => void) | undefined;

  constructor(options: RetryJoinOptions) {
    this.#options = options;
  }

  start(): void {
    this.#decide();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancel();
  }

  /** To be called whenever members come or go, and when this gateway gets a cluster. */
  membersChanged(): void {
    if (this.#state.lastMs !== undefined) this.#decide();
  }

  #decide(): void {
    if (this.#stopped || this.#busy) return;
    const { policy, connected, monoMs, setTimer, onExhausted, pool } = this.#options;
    this.#cancel();
    const isConnected = connected();
    // Another gateway may have joined this one first.
    if (isConnected) this.#state = { ...this.#state, joined: true };
    const next = decideRetry(this.#state, policy, isConnected, monoMs());
    switch (next.kind) {
      case 'rest':
        return;
      case 'attempt':
        this.#cancelTimer = setTimer(() => void this.#attempt(), next.afterMs);
        return;
      case 'exhausted':
        this.stop();
        onExhausted(`max join ${pool} retry exhausted, exiting`);
    }
  }

  async #attempt(): Promise<void> {
    const { addresses, monoMs } = this.#options;
    this.#cancelTimer = undefined;
    this.#busy = true;
    const attempt = await attemptJoin(addresses, this.#options);
    this.#busy = false;
    if (this.#stopped) return;
    this.#state = afterAttempt(this.#state, attempt, monoMs());
    this.#report(attempt);
    this.#decide();
  }

  #report(attempt: JoinAttempt): void {
    const { log, pool, policy, connected, monoMs } = this.#options;
    if (attempt.kind === 'joined') {
      log.info(
        {
          cluster: pool,
          num_agents: attempt.count,
        },
        'Join cluster completed. Synced with initial agents',
      );
    }
    if (attempt.kind === 'failed') {
      const exhausted = decideRetry(this.#state, policy, connected(), monoMs()).kind === 'exhausted';
      log.warn(
        {
          cluster: pool,
          retry_interval_ms: policy.intervalMs,
          attempt: this.#state.failures,
          error: attempt.problems.slice(0, problemsShown).join('; '),
        },
        exhausted ? 'Join cluster failed' : 'Join cluster failed, will retry',
      );
    }
  }

  #cancel(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}

/** Problems of one attempt that are logged at most. */
const problemsShown = 8;
