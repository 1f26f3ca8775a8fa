import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { startBehindGateway } from '../support/light-agent-process.ts';
import { consulIsAtLeast, describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import type { Matches } from './everywhere.ts';
import { differencesOfConsuls, problemsOfGateway, surprisesIn } from './judge.ts';
import { counterpartOf, keyOf, readRecording, type Recording } from './recording.ts';
import { type Run, type Side, runScenario } from './run-scenario.ts';
import type { Suite } from './scenario.ts';
import { clean, groupsOf, sideOf, startFor, type StartAgent } from './sides.ts';
import { changesSinceRecordings } from './newer-consul.ts';

const startMsMax = 90_000;
const scenarioMsMax = 120_000;

/** Tests that a gateway answers every scenario as the recorded Consul did, except for the declared differences. */
export function compareGatewayWithRecording(suite: Suite): void {
  const recording = readRecording(suite);
  describe(`a gateway answers like Consul ${recording.version}`, () => {
    replay(suite, recording, startGateway, problemsOfGateway);
  });
}

/** The same through a light agent. `isExcused`: where a client agent differs from the server that was recorded. */
export function compareLightAgentWithRecording(suite: Suite, isExcused: Matches): void {
  const recording = readRecording(suite);
  describe(`a light agent answers like Consul ${recording.version}`, () => {
    replay(suite, recording, startBehindGateway, (recorded, run) =>
      problemsOfGateway(recorded, run, isExcused),
    );
  });
}

/** Tests the recordings, the scenarios and the comparison themselves: a running Consul must give the recorded answers. */
export function compareConsulWithRecording(...suites: readonly Suite[]): void {
  for (const suite of suites) {
    const recording = readRecording(suite);
    const judge = (recorded: Run, run: Run): string[] =>
      [...surprisesIn(run), ...differencesOfConsuls(recorded, run)].filter(
        (text) =>
          !consulIsAtLeast('1.22') || !changesSinceRecordings.some(({ problem }) => problem.test(text)),
      );
    const title = `a real Consul gives the recorded answers of ${suite.name}`;
    describeRealConsul(title, () => replay(suite, recording, startRealConsul, judge), recording.version);
  }
}

function replay(
  suite: Suite,
  recording: Recording,
  start: StartAgent,
  judge: (recorded: Run, run: Run) => string[],
): void {
  describe.each(groupsOf(suite).map((group) => ({ group })))('agent %#', ({ group }) => {
    let agent: AgentProcess | undefined;
    let side: Side;

    beforeAll(async () => {
      agent = await startFor(group, start);
      side = sideOf(agent.nodeName, agent);
    }, startMsMax);

    afterAll(() => agent?.stop(), startMsMax);

    describe.each(group)('$name', (area) => {
      afterAll(() => clean(side));

      test.each(area.scenarios)(
        '$title',
        async (scenario) => {
          const run = await runScenario(side, scenario).catch(async (error: unknown) => {
            // A scenario that broke off leaves entries behind that later scenarios would see.
            await clean(side);
            throw error;
          });
          expect(judge(counterpartOf(run, recording, keyOf(area, scenario)), run)).toEqual([]);
        },
        scenarioMsMax,
      );
    });
  });
}
