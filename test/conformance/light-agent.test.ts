import { suites } from './areas.ts';
import { compareLightAgentWithRecording } from './harness.ts';
import { isOfClientAgent } from './light-agent.ts';

// What a light agent serves itself. `npm run test:light` replays all suites, and runs the tests of real clients, through one.
const own = /^(Agent.*|Events|DNS)$/;

for (const suite of Object.values(suites)) {
  const isAll = process.env['GRAPEVINE_LIGHT'] === '1';
  const areas = suite.areas.filter(({ name }) => isAll || (own.test(name) && suite !== suites.withAcls));
  if (areas.length > 0) compareLightAgentWithRecording({ ...suite, areas }, isOfClientAgent);
}
