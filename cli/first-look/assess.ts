import type { Command } from 'commander';
import { runOn } from '../migrate/run-on.ts';
import { boolFlag, durationFlag, textFlag } from '../../compat/client/flags.ts';
import { addConsulFlags } from '../migrate/source-flags.ts';
import type { AssessFlags } from './assess-command.ts';

export function registerAssess(program: Command): void {
  const command = program
    .command('assess')
    .summary('Say whether Grapevine suits a Consul; it only reads')
    .description(
      'Reads a Consul once, and says what would move, what would be left behind, which prefixes change, which locks are\n' +
        'held, what a write costs now and afterwards, and whether Grapevine suits the cluster. It writes nothing to Consul\n' +
        'and starts no gateway. The output names keys and nodes, and shows no values.',
    )
    .addOption(durationFlag('watch', 'For how long changes are counted; 0 leaves that out. Default: 15s.'))
    .addOption(textFlag('html', 'file', 'Also write the assessment there as a page.'))
    .addOption(boolFlag('json', 'Print the assessment as JSON.'));
  addConsulFlags(command)
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine assess -from=http://10.0.0.1:8500 -html=assessment.html
  $ grapevine assess -from=https://consul.example:8501 -ca-file=ca.pem -from-token-file=token -json

With ACLs, this policy shows everything (in Consul 1.17 and later: builtin/global-read-only):
  key_prefix ""     { policy = "read" }
  node_prefix ""    { policy = "read" }
  service_prefix "" { policy = "read" }
  session_prefix "" { policy = "read" }
  query_prefix ""   { policy = "read" }
  agent_prefix ""   { policy = "read" }
  operator = "read"
  acl      = "read"

Exit codes: 0 assessed, whatever the verdict; 2 usage, or Consul could not be read; 130 interrupted.`,
    )
    .action(async (flags: AssessFlags) => {
      const { assessCommand } = await import('./assess-command.ts');
      await runOn((host) => assessCommand(flags, host));
    });
}
