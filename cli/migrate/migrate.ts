import type { Command } from 'commander';
import type { CompareFlags } from './once/compare-command.ts';
import type { AclFlags } from './once/acl-command.ts';
import type { CopyFlags } from './once/copy-command.ts';
import { boolFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { groupCommands } from '../help-groups.ts';
import { addSourceFlags } from './source-flags.ts';
import { registerFinish } from './finish.ts';
import { registerMigrateLive } from './live.ts';
import { runOn } from './run-on.ts';
import { registerInit } from './init.ts';

export function registerMigrate(program: Command): void {
  const migrate = program
    .command('migrate')
    .summary('Migrate from Consul: once, or live')
    .description(
      'Migrates a running Consul to gateways. `copy` and `compare` do it once, from anywhere. The other commands migrate\n' +
        'live, prefix by prefix and with a rollback (docs/runbook.md). Send them to a gateway that has migration.source.',
    )
    .usage('<command> [flags]');
  registerInit(migrate);
  registerCopy(migrate);
  registerCompare(migrate);
  registerAcl(migrate);
  registerMigrateLive(migrate);
  registerFinish(migrate);
  groupCommands(migrate, {
    'The runbook (`grapevine swap` follows init):': ['init', 'plan', 'run', 'status', 'report', 'finish'],
    'In an emergency:': ['panic', 'pause', 'resume', 'breaker', 'contested', 'repair', 'accept-source'],
  });
}

function registerCopy(migrate: Command): void {
  addCommonFlags(
    migrate
      .command('copy')
      .summary("Copy a Consul's KV and catalog into a gateway")
      .description(
        'Copies keys with their flags, nodes, services and checks. Consul is only read. A second run copies what changed,\n' +
          'and an interrupted run resumes. An entry is deleted at the gateway only when Consul proves that it is gone. Held\n' +
          'locks, sessions, values above 5 MiB and keys with unusual names are listed.',
      )
      .addOption(boolFlag('dry-run', 'Read and compare everything, write nothing.'))
      .addOption(
        boolFlag(
          'allow-deletes',
          'Let deletes of more than 50 entries and 5 % of a branch through without asking.',
        ),
      )
      .addOption(boolFlag('start-over', 'Do not resume an interrupted run.'))
      .addOption(
        textFlag(
          'source-id',
          'id',
          'Identity of the Consul cluster. Default: a hash of its datacenter and the ids of its servers.',
        ),
      )
      .addOption(textFlag('list', 'file', 'Append everything that was listed, one JSON object a line.'))
      .addOption(boolFlag('json', 'Print the summary as JSON.')),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate copy -from=http://10.0.0.1:8500 -dry-run
  $ grapevine migrate copy -from=https://consul.example:8501 -ca-file=ca.pem -from-token-file=token -prefix=app/

Exit codes: 0 copied; 1 copied, and something was withheld or refused; 2 usage or I/O; 130 interrupted.`,
    )
    .action(async (flags: CopyFlags) => {
      const { copyCommand } = await import('./once/copy-command.ts');
      await runOn((host) => copyCommand(flags, host));
    });
}

function registerCompare(migrate: Command): void {
  addCommonFlags(
    migrate
      .command('compare')
      .summary('Compare a Consul and a gateway, both ways')
      .description(
        'Reads every key and every catalog entry of both sides (Consul, gateway, Consul), checks differences\n' +
          'again, prints the verdict and writes a report (docs/report-schema/readconsistency-1.schema.json).',
      )
      .addOption(textFlag('out', 'file', 'Where the report goes. Default: ./report.json.'))
      .addOption(
        textFlag('recheck', 'delays', 'When differences are checked again, or `none`. Default: 1s,5s,30s.'),
      )
      .addOption(boolFlag('reveal', 'Show keys and values in clear in the report; it is marked so.'))
      .addOption(
        textFlag(
          'secret-file',
          'file',
          'Secret under which keys are hashed, to match keys of several reports. Default: new for every run.',
        ),
      )
      .addOption(boolFlag('json', 'Print the report instead of the ten lines.')),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate compare -from=http://10.0.0.1:8500 -to=http://10.0.0.2:8500
  $ grapevine migrate compare -from=http://10.0.0.1:8500 -recheck=none -out=/tmp/report.json

Exit codes: 0 equal; 1 different, or not shown to be equal; 2 usage or I/O; 130 interrupted.
3 (not comparable) and 4 (too little data) are reserved.`,
    )
    .action(async (flags: CompareFlags) => {
      const { compareCommand } = await import('./once/compare-command.ts');
      await runOn((host) => compareCommand(flags, host));
    });
}

function registerAcl(migrate: Command): void {
  addSideFlags(
    migrate
      .command('acl')
      .summary("Import Consul's ACLs, as the last step of a migration")
      .description(
        'Imports tokens with their secrets, policies, roles, auth methods and binding rules. From then on the gateways use\n' +
          'their own ACLs, and clients keep their tokens. The token of -token needs acl:write at Consul. It cannot be rolled back.',
      )
      .addOption(boolFlag('dry-run', 'Show what would and would not be imported, and write nothing.'))
      .addOption(
        listFlag('skip', 'gate', 'Continue although this gate of the import is not green (docs/gates.md).'),
      )
      .addOption(boolFlag('json', 'Print the numbers, and what could not be imported, as JSON.')),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate acl -from=http://10.0.0.1:8500 -to=http://10.0.0.2:8500 -from-token-file=management -dry-run

Exit codes: 0 imported; 1 imported in part (the output says what is missing); 2 nothing was imported; 130 interrupted.`,
    )
    .action(async (flags: AclFlags) => {
      const { aclCommand } = await import('./once/acl-command.ts');
      await runOn((host) => aclCommand(flags, host));
    });
}

function addSideFlags(command: Command): Command {
  const gateway = [
    textFlag(
      'to',
      'address',
      'The gateway. Default: $GRAPEVINE_HTTP_ADDR, $CONSUL_HTTP_ADDR or 127.0.0.1:8500.',
    ),
    textFlag('to-token', 'token', 'Token for the gateway. Default: $GRAPEVINE_HTTP_TOKEN.'),
    textFlag('to-ca-file', 'file', 'CA that signed the certificate of the gateway. Default: $CONSUL_CACERT.'),
  ];
  addSourceFlags(command);
  for (const flag of gateway) command.addOption(flag.helpGroup('The gateway:'));
  return command;
}

function addCommonFlags(command: Command): Command {
  const selection = [
    listFlag('prefix', 'prefix', 'Keys under this prefix only; the catalog is not affected.'),
    boolFlag('kv-only', 'Leave the catalog out.'),
    boolFlag('catalog-only', 'Leave the keys out.'),
  ];
  addSideFlags(command);
  for (const flag of selection) command.addOption(flag.helpGroup('What:'));
  return command;
}
