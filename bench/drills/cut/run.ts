import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Argument, Command } from 'commander';
import { nfpm } from '../../../scripts/package/tools.ts';
import { inNamespaces, namespacesProblem } from '../namespaces.ts';

// `npm run chaos -- cut`: see docs/drills.md.

const command = new Command('npm run chaos -- cut')
  .description(
    'Migrates a datacenter with servers in eu and hosts in us by the printed commands, and then cuts the regions apart.',
  )
  .addArgument(
    new Argument(
      '[forms...]',
      'small has one machine of each kind, and neither Patroni nor Vault; federation has three datacenters',
    )
      .choices(['in-place', 'separate', 'small', 'federation'])
      .default(['in-place', 'separate']),
  )
  .addHelpText('after', '\nThe exit code is 1 if something fails that `grapevine status` had not named.')
  .parse();
const [forms = []] = command.processedArgs as readonly (readonly string[])[];
const programs = forms.flatMap(
  (form) =>
    ({ small: [], federation: ['/usr/bin/ansible-playbook'] })[form] ?? ['patroni', 'pg_ctl', 'vault'],
);
const problem = namespacesProblem('systemd-nspawn', 'cc', 'ssh', 'sshd', 'sudo', ...new Set(programs));
if (problem !== undefined) command.error(problem);

// The namespaces have no network to fetch it.
nfpm();
const results = mkdtempSync(join(tmpdir(), 'grapevine-cut-'));
for (const form of forms) {
  console.log(`\n--- ${form}. The logs are in ${join(results, form)}.`);
  const { code, stderr } = await inNamespaces(
    join(import.meta.dirname, form === 'federation' ? 'federation.ts' : 'perform.ts'),
    [form],
    join(results, form),
    console.log,
  );
  console.log(code === 0 ? `PASSED ${form}` : `${stderr}FAILED ${form}`);
  if (code !== 0) process.exitCode = 1;
}
