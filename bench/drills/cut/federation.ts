import { tmpdir } from 'node:os';
import { must } from '../../../src/kernel/assert.ts';
import { startFederation, steps } from './federation-day.ts';
import { federablePackage } from '../../../test/site/packaged.ts';
import { Site } from '../../../test/site/site.ts';
import { Wan } from './wan.ts';

// The form `federation` of the drill, in namespaces that run.ts has made. Its last arguments are Porcupine's program, and the
// directory for the logs.

const wan = await Wan.open(tmpdir());
const [checker, logs] = [must(process.argv.at(-2)), must(process.argv.at(-1))];
const site = new Site({ installer: federablePackage, servers: 3, hosts: ['eu'], hasSsh: true, logs }, wan);
try {
  const day = await startFederation(wan, site);
  for (const [title, step] of Object.entries(steps)) {
    console.log(`\n${title}.`);
    await step(day);
  }
  await day.clients.audit(checker);
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
await site.close();
process.exit();
