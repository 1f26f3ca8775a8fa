import { errorText } from '../../src/kernel/error-text.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { ask } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

export interface LateGateway {
  readonly gateway: string;
  readonly why: string;
}

/** How long gateways get to apply a step that was made, milliseconds. */
export const applyMsMax = 10_000;

/**
 * Waits until the gateways have applied the step of a rule, and have finished the requests that they routed before it. Returns
 * those that have not.
 */
export async function untilApplied(
  gateway: GatewayPort,
  { of, prefix, step }: PhaseRule,
  without: readonly string[] = [],
): Promise<readonly LateGateway[]> {
  const members = gateway.gateways().filter(({ nodeName }) => !without.includes(nodeName));
  const late = await Promise.all(
    members.map(async ({ nodeName, alive }) => {
      if (!alive) return [{ gateway: nodeName, why: 'it is not reachable' }];
      try {
        await ask(gateway, nodeName, calls.untilApplied, { of, prefix, step, waitMs: applyMsMax });
        return [];
      } catch (error) {
        return [{ gateway: nodeName, why: errorText(error) }];
      }
    }),
  );
  return late.flat();
}
