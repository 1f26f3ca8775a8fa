import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Argument, Command, Option } from 'commander';
import { nfpm } from '../../../scripts/package/tools.ts';
import { buildChecker } from '../clients/history.ts';
import { inNamespaces, namespacesProblem } from '../namespaces.ts';
import { stepNames } from './steps.ts';
import { composeDay } from './compose-day.ts';

// `npm run chaos -- cut`: see docs/development/drills.md.

const command = new Command('npm run chaos -- cut')
  .description(
    'Migrates a datacenter with servers in eu and hosts in us by the printed commands, and then cuts the regions apart.',
  )
  .addArgument(
    new Argument(
      '[forms...]',
      'small is in place, with one server in each region, and neither Patroni nor Vault; federation has three datacenters; compose needs the Docker engine of scripts/docker-engine.sh',
    )
      .choices(['in-place', 'separate', 'small', 'federation', 'compose'])
      .default(['in-place', 'separate']),
  )
  .addOption(new Option('--step <name>', 'only this step, after those that it builds on').choices(stepNames))
  .addOption(new Option('--without <step>', 'leave this step out').choices(stepNames))
  .addHelpText(
    'after',
    '\nThe exit code is 1 if clients lose more than a step declares. GRAPEVINE_SEED chooses the faults.',
  )
  .parse();
const [forms = []] = command.processedArgs as readonly (readonly string[])[];
const { step = '', without = '' } = command.opts<{ step?: string; without?: string }>();
if (step + without !== '' && forms.includes('federation'))
  command.error('The form federation always takes all its steps.');
const leaders = ['patroni', 'pg_ctl', 'vault'];
const playbook = '/usr/bin/ansible-playbook';
const programs = forms.flatMap(
  (form) => ({ 'in-place': [...leaders, playbook], separate: leaders, federation: [playbook] })[form] ?? [],
);
const isInEngine = forms.includes('compose');
if (isInEngine && (forms.length > 1 || step !== '' || !['', 'rollback'].includes(without)))
  command.error('The form compose runs alone, and can leave out only the step rollback.');
const problem = isInEngine
  ? undefined
  : namespacesProblem('systemd-nspawn', 'cc', 'go', 'ssh', 'sshd', 'sudo', ...new Set(programs));
if (problem !== undefined) command.error(problem);

// The namespaces have no network to fetch these programs.
if (!isInEngine) nfpm();
const results = mkdtempSync(join(tmpdir(), 'grapevine-cut-'));
const checker = buildChecker(results);
for (const form of forms) {
  console.log(`\n--- ${form}. The logs are in ${join(results, form)}.`);
  if (isInEngine) {
    await composeDay(join(results, form), checker, without);
    console.log(`${process.exitCode ? 'FAILED' : 'PASSED'} ${form}`);
    // The judge's clients still run after a failure.
    process.exit();
  }
  const { code, stderr } = await inNamespaces(
    join(import.meta.dirname, form === 'federation' ? 'federation.ts' : 'perform.ts'),
    [form, step, without, checker],
    join(results, form),
    console.log,
  );
  console.log(code === 0 ? `PASSED ${form}` : `${stderr}FAILED ${form}`);
  if (code !== 0) process.exitCode = 1;
}
