import { tmpdir } from 'node:os';
import { seed } from '../../../test/support/seed.ts';
import { counted } from '../clients/observations.ts';
import { Day } from './day.ts';
import { forms } from './forms.ts';
import { linkMbit } from './region-steps.ts';
import { stepsUpTo } from './steps.ts';
import { Wan } from './wan.ts';

// One form of the day, in namespaces that run.ts has made: `perform.ts FORM STEP WITHOUT CHECKER DIRECTORY`. STEP is empty for the whole
// day, and WITHOUT may name a step that is left out. It writes the logs into the directory. Its processes end with the namespaces.

const [name, only, without, checker, directory] = process.argv.slice(2) as [
  keyof typeof forms,
  string,
  string,
  string,
  string,
];
const form = forms[name];
const wan = await Wan.open(tmpdir());
await wan.narrow(linkMbit);
const day = new Day(form, wan, checker, directory);

async function showQuarantine(): Promise<void> {
  const quarantine = await day.gateways.eu[0]?.api.get('/v1/grapevine/quarantine').catch(() => undefined);
  if (quarantine?.status === 200) console.error(`In quarantine: ${quarantine.text}`);
}

let repeat = `GRAPEVINE_SEED=${seed} npm run chaos -- cut ${name}`;
try {
  await day.start();
  const whole = repeat;
  for (const step of stepsUpTo(only || undefined).filter(
    (each) => each.name !== without && (each.isFor?.(form) ?? true),
  )) {
    repeat = `${whole} --step ${step.name}`;
    const harm = await day.take(step).catch((error: unknown) => {
      if (step.isNeeded === true) throw error;
      return error;
    });
    if (harm === undefined) continue;
    // The later steps can still find other faults.
    console.error(harm, `\nTo repeat it: ${repeat}`);
    await showQuarantine();
    day.operator.report(`FAILED the step ${step.name}: ${(harm as Error).message}`);
    process.exitCode = 1;
  }
  repeat = whole;
  await day.audit();
} catch (error) {
  console.error(error, counted(day.clients?.seen.failures ?? []), `\nTo repeat it: ${repeat}`);
  await showQuarantine();
  process.exitCode = 1;
}
await day.close();
process.exit();
