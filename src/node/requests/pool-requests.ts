import type { Instant } from '../../kernel/instant.ts';
import type { Swim } from '../../swim/swim.ts';
import type { Calls } from './calls.ts';
import type { Effect, Input } from '../machine-port.ts';

/** Begins a join or a call in a pool. Returns the effect that refuses it, if there is no such pool or member. */
export function beginInPool(
  input: Extract<Input, { kind: 'join' | 'call' }>,
  swim: Swim | undefined,
  calls: Calls | undefined,
  now: Instant,
): Effect | undefined {
  const { token } = input;
  if (input.kind === 'call') {
    const member = swim?.memberById(input.to);
    if (member === undefined)
      return { kind: 'call-result', token, result: { ok: false, error: 'not a member now' } };
    calls?.call(token, member.facts.endpoint, input.service, input.body, input.waitMs, now);
    return undefined;
  }
  if (swim === undefined) {
    const reason = 'this gateway takes no part in the WAN pool (ports.serf_wan)';
    const failures = input.endpoints.map((endpoint) => ({ endpoint, reason }));
    return { kind: 'joined', token, count: 0, failures };
  }
  swim.join(input.endpoints, token, now.monoMs);
  return undefined;
}
