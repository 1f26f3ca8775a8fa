import type { CheckStatus } from './thresholds.ts';

/** Consul's default for `check_update_interval`. */
export const updateIntervalMsDefault = 5 * 60_000;

export type CheckResult = { readonly status: CheckStatus; readonly output: string };

/**
 * The published and the current result of a check. If only the output changed (a date, a duration), publication is
 * delayed, so that it costs at most one write per interval.
 */
export type ThrottleState = {
  readonly published: CheckResult;
  readonly local: CheckResult;
  /** When to publish the current output; undefined if it is published. */
  readonly dueMs: number | undefined;
};

/**
 * - `same`: the result is unchanged;
 * - `keep`: only the output changed; call `publishDue` at `state.dueMs`;
 * - `publish`: publish it now.
 */
export type ThrottleDecision = 'same' | 'keep' | 'publish';

export function startThrottle(shown: CheckResult): ThrottleState {
  return { published: shown, local: shown, dueMs: undefined };
}

/**
 * Takes a result in. `chance`, from 0 to 1, spreads the delayed writes of many checks over 0.5 to 1.5 intervals.
 * With an interval of 0 everything is published at once.
 */
export function observeResult(
  state: ThrottleState,
  result: CheckResult,
  nowMs: number,
  chance: number,
  intervalMs: number,
): { readonly state: ThrottleState; readonly verdict: ThrottleDecision } {
  const { local, published } = state;
  if (local.status === result.status && local.output === result.output) return { state, verdict: 'same' };
  if (result.status !== published.status || intervalMs <= 0) {
    return { state: { published: result, local: result, dueMs: undefined }, verdict: 'publish' };
  }
  // The output is the published one again, so there is nothing to write.
  if (result.output === published.output) {
    return { state: { published, local: result, dueMs: undefined }, verdict: 'keep' };
  }
  const dueMs = state.dueMs ?? nowMs + intervalMs / 2 + chance * intervalMs;
  return { state: { published, local: result, dueMs }, verdict: 'keep' };
}

/** The state after the delayed publication; undefined if nothing is due, for example because a timer fired early. */
export function publishDue(state: ThrottleState, nowMs: number): ThrottleState | undefined {
  if (state.dueMs === undefined || nowMs < state.dueMs) return undefined;
  return { published: state.local, local: state.local, dueMs: undefined };
}
