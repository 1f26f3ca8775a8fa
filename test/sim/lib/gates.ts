import { writesPastGateways } from '../../../migration/gates/gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';

/** Gates that a simulation of some seconds cannot satisfy. */
const cannotBeGreen = /^(report|rollback-rehearsed|mirror-lag)/;

/** The gates at which the simulated operator stops, with their details. */
export function openGates({ gates }: StepReport): readonly string[] {
  return gates
    .filter(
      ({ state, name }) => state !== 'green' && !cannotBeGreen.test(name) && name !== writesPastGateways,
    )
    .map(({ name, detail }) => `${name} (${detail})`);
}
