import { consulIsAtLeast } from '../support/real-consul.ts';
import { differencesOfConsuls, problemsOfGateway, surprisesIn } from './judge.ts';
import { isNewerThanConsul18 } from './older-consul.ts';
import { type Side, runScenario } from './run-scenario.ts';
import type { Scenario } from './scenario.ts';

/**
 * Runs a scenario at a running Consul and at another agent in parallel, for scenarios that cannot be recorded. Returns every
 * undeclared difference and unmet expectation as text.
 */
export async function problemsOf(
  scenario: Scenario,
  sides: readonly [Side, Side],
  otherIsGateway: boolean,
): Promise<string[]> {
  const [consul, other] = await Promise.all([
    runScenario(sides[0], scenario),
    runScenario(sides[1], scenario),
  ]);
  const differences = otherIsGateway
    ? problemsOfGateway(consul, other, consulIsAtLeast('1.21') ? undefined : isNewerThanConsul18)
    : differencesOfConsuls(consul, other);
  return [...surprisesIn(consul), ...differences];
}
