import { failure, type Reply } from '../../compat/wire/http.ts';
import { authorityOf, isDual, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

/** Responds to a write whose rule has a later term at Consul: this gateway has not heard of a step. */
export type RefuseMissedStep = (rule: PhaseRule, sourceTerm: number) => Reply;

export function refuseMissedSteps({ log, metrics }: GatewayPort): RefuseMissedStep {
  const count = metrics.counter('dual.stale');
  return ({ prefix, term }, sourceTerm) => {
    count();
    log.warn(
      { prefix, term, sourceTerm },
      'this gateway has missed a migration step, and refuses writes until it receives it',
    );
    return failure(
      500,
      `rpc error making call: the migration of ${JSON.stringify(prefix)} made a step (term ${sourceTerm}) that this ` +
        `gateway has not received yet (term ${term}): try again`,
    );
  };
}

/** Whether writes at Consul under this rule check its term key: gateways have written to both sides, now or before. */
export function isGuarded({ phase, history }: PhaseRule): boolean {
  if (authorityOf(phase) === 'here') return false;
  return isDual(phase) || history.some((past) => isDual(past.phase) || authorityOf(past.phase) === 'here');
}
