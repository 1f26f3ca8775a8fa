import { suites } from '../test/conformance/areas.ts';
import { surprisesIn } from '../test/conformance/judge.ts';
import { keyOf, writeRecording } from '../test/conformance/recording.ts';
import { type Run, runScenario } from '../test/conformance/run-scenario.ts';
import type { Suite } from '../test/conformance/scenario.ts';
import { clean, groupsOf, sideOf, startFor } from '../test/conformance/sides.ts';
import { recordUnknownFields } from '../test/conformance/unknown-fields.ts';
import { consulVersion, startRealConsul } from '../test/support/real-consul.ts';

// CONSUL_BIN=/path/to/consul npm run record [-- SUITE...]
//
// Runs the conformance scenarios at a real Consul and writes its answers to test/conformance/recordings. Exits with 1 if an answer
// is not what its scenario expects.

async function record(suite: Suite): Promise<void> {
  const runs = new Map<string, Run>();
  const complain = (key: string, problem: string): void => {
    console.error(`${suite.name}: ${key}: ${problem}`);
    process.exitCode = 1;
  };
  for (const group of groupsOf(suite)) {
    const consul = await startFor(group, startRealConsul);
    const side = sideOf('Consul', consul);
    for (const area of group) {
      for (const scenario of area.scenarios) {
        const key = keyOf(area, scenario);
        try {
          const run = await runScenario(side, scenario);
          runs.set(key, run);
          for (const surprise of surprisesIn(run)) complain(key, surprise);
        } catch (error) {
          complain(key, String(error));
          await clean(side);
        }
      }
      await clean(side);
    }
    await consul.stop();
  }
  writeRecording(suite, consulVersion(), runs);
  console.log(`${suite.name}: recorded ${runs.size} scenarios at Consul ${consulVersion()}`);
}

const recorders = new Map([
  ...Object.values(suites).map((suite: Suite) => [suite.name, () => record(suite)] as const),
  ['unknown-fields', recordUnknownFields],
]);
const names = process.argv.slice(2);
const unknown = names.find((name) => !recorders.has(name));
if (unknown !== undefined) {
  console.error(`There is no suite "${unknown}". The suites are ${[...recorders.keys()].join(', ')}.`);
  process.exit(2);
}
// Agents do not keep this process alive, not even while it waits for one to stop.
const keepAlive = setInterval(() => {}, 1000);
await Promise.all(
  [...recorders].filter(([name]) => names.length === 0 || names.includes(name)).map(([, run]) => run()),
);
clearInterval(keepAlive);
