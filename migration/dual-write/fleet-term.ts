import { errorText } from '../../src/kernel/error-text.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';
import type { RuleTerm } from '../consul/write/term-keys.ts';
import { ruleAt } from '../fleet/replica-phases.ts';
import type { WritePauses } from '../routing/write-pauses.ts';
import { ask, serve, type ServingGateway } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

// If the migration token may not use the term keys at Consul, a gateway asks the other gateways whether it has missed a step. No
// cutover can be under way in that case, since a cutover needs the term keys. So only earlier steps matter.

/** Lets other gateways ask this one for the term of a rule. */
export function serveRuleTerms(
  gateway: ServingGateway,
  phases: Phases,
  pauses: Pick<WritePauses, 'pauseOf'>,
): void {
  serve(gateway, calls.ruleTerm, ({ prefix }) => {
    if (!phases.known) throw new Error('it has just started');
    return {
      term: ruleAt(phases, 'kv', prefix)?.term ?? 0,
      isHeld: pauses.pauseOf('kv', prefix) !== undefined,
    };
  });
}

/**
 * - `present`: no gateway knows a later term of the rule, and none has paused its writes for a step;
 * - `stale`: a gateway knows this later one;
 * - `trouble`: not every gateway confirmed that.
 */
export type FleetTerm =
  | { readonly kind: 'present' }
  | { readonly kind: 'stale'; readonly term: number }
  | { readonly kind: 'trouble'; readonly why: string };

/** Asks all gateways that have not left. */
export async function fleetTermOf(gateway: GatewayPort, { prefix, term }: RuleTerm): Promise<FleetTerm> {
  const told = await Promise.all(
    gateway.gateways().map(async ({ nodeName, alive }): Promise<FleetTerm> => {
      if (!alive) return { kind: 'trouble', why: `${nodeName} is not reachable` };
      try {
        const answer = await ask(gateway, nodeName, calls.ruleTerm, { prefix });
        if (answer.term > term) return { kind: 'stale', term: answer.term };
        return answer.isHeld ? { kind: 'trouble', why: 'a step is being made' } : { kind: 'present' };
      } catch (error) {
        const why = errorText(error);
        return { kind: 'trouble', why: `${nodeName}: ${why}` };
      }
    }),
  );
  return (
    told.find(({ kind }) => kind === 'stale') ??
    told.find(({ kind }) => kind === 'trouble') ?? { kind: 'present' }
  );
}
