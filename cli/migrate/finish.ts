import { hostname, networkInterfaces } from 'node:os';
import type { Command } from 'commander';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import { boolFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import type { ImportState } from './once/acl-command.ts';
import { runOn } from './run-on.ts';
import { runSteps, type StepFlags } from './step-command.ts';
import type { StepRunner } from '../../migration/operators/step-runner.ts';
import { finish } from '../../migration/operators/finish.ts';
import { wholeStep } from '../../compat/client/interrupt.ts';
import { gateNames } from '../../migration/gates/gates.ts';
import { rowOf } from '../../migration/gates/table.ts';
import { shellWord } from '../../compat/text/format.ts';
import type { GatewayStatus, StatusBody } from '../../migration/status.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { isSupervised } from '../../migration/swap/container.ts';

interface FinishFlags extends StepFlags {
  readonly from?: string;
  readonly fromTokenFile?: string;
  readonly fromCaFile?: string;
  readonly fromClientCert?: string;
  readonly fromClientKey?: string;
  readonly fromTlsServerName?: string;
}

export function registerFinish(migrate: Command): void {
  addClientFlags(
    migrate
      .command('finish')
      .summary('End a migration, so that Consul can be turned off')
      .description(
        'Imports the ACLs, takes all keys and the catalog from cutover to final, waits until the sessions have moved, and\n' +
          "removes Consul's servers from the catalog. It checks everything first, and then asks. You can run it again.",
      )
      .addOption(
        textFlag(
          'from',
          'address',
          'A server of Consul. Required if Consul has ACLs, except on a swapped server.',
        ),
      )
      .addOption(
        textFlag(
          'from-token-file',
          'file',
          'A token with acl:write at Consul. Default: that of this command.',
        ),
      )
      .addOption(textFlag('from-ca-file', 'file', 'For Consul, in place of -ca-file.'))
      .addOption(textFlag('from-client-cert', 'file', 'For Consul, in place of -client-cert.'))
      .addOption(textFlag('from-client-key', 'file', 'For Consul, in place of -client-key.'))
      .addOption(textFlag('from-tls-server-name', 'name', 'For Consul, in place of -tls-server-name.'))
      .addOption(boolFlag('yes', 'Do not ask.'))
      .addOption(boolFlag('json', 'Print the steps that were made as JSON, and the progress on stderr.'))
      .addOption(listFlag('skip', 'gate', 'Continue although this gate is not green. Needs -reason.'))
      .addOption(
        listFlag('without', 'gateway', 'Do not wait for this gateway, which is down. Needs -reason.'),
      )
      .addOption(textFlag('reason', 'text', 'Why. Kept with each rule.')),
  )
    .addHelpText(
      'after',
      '\nExit codes: 0 this datacenter no longer needs Consul; 1 it still does, and the output says why; 2 usage; 130 interrupted.',
    )
    .action(async (flags: FinishFlags) => {
      const said = new Set<string>();
      const state: ImportState = { known: new Map(), without: flags.without ?? [] };
      // The steps do not know the gates that only the import has.
      const skip = (flags.skip ?? []).filter((name) => gateNames.includes(name) || rowOf(name) === undefined);
      return runSteps({ ...flags, skip }, (runner) =>
        finish(runner, async (dryRun) => {
          await importAcls(runner, flags, dryRun, said, state);
          return state.directChanges ?? [];
        }),
      );
    });
}

/** The gateway of this machine, if it is a swapped server. */
function ownServer({ gateways }: StatusBody): GatewayStatus | undefined {
  const addresses = new Set(
    Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address)),
  );
  return gateways
    .flatMap(({ status }) => status ?? [])
    .find(
      ({ parts: { server } = {} }) =>
        server?.hostname === hostname() &&
        server.isConsulServing &&
        (addresses.has(server.address) || server.address.startsWith('127.')),
    );
}

/** In a server's container: the files with which its gateway reaches Consul. */
async function containerTls(): Promise<AgentConfig['migration'] | undefined> {
  if (!isSupervised()) return undefined;
  const recorded = (await import('../../migration/swap/unit-arguments.ts')).recordedArguments();
  const { loadServerFiles } = await import('../../migration/swap/server/server-files.ts');
  return recorded && (await loadServerFiles({ ...recorded, devMode: false })).gateway.migration;
}

/**
 * The gateway's address of Consul may name another server from the machine that runs this command, and the command sends a management
 * token. So it is only printed.
 */
function withoutFromText({ gateways }: StatusBody): string {
  const refusal = 'Consul has ACLs, which must be imported: name one of its servers with -from';
  const { name, status } = gateways.find((each) => each.status?.parts?.dual?.source?.address) ?? {};
  const [address, tlsServerName] = [status?.parts?.dual?.source?.address, status?.sourceServerName];
  if (address === undefined) return refusal;
  if (status?.parts?.server !== undefined)
    return `Consul has ACLs, which must be imported, and listens only at ${address} of its servers: run this command on one where it serves, such as ${name}`;
  const typed = process.argv
    .slice(2)
    .map((word, at, all) =>
      /^--?token$/.test(all[at - 1] ?? '') ? 'TOKEN' : word.replace(/^(--?token=).*/s, '$1TOKEN'),
    );
  const words = [
    ...typed,
    `-from=${address}`,
    ...(tlsServerName ? [`-from-tls-server-name=${tlsServerName}`] : []),
  ];
  return `${refusal}. With the address that the gateway ${name} uses:\n  grapevine ${words.map(shellWord).join(' ')}`;
}

/** `said`: the lines that were printed. The import repeats the checks of its dry run, and prints only what is new. */
async function importAcls(
  runner: StepRunner,
  flags: FinishFlags,
  dryRun: boolean,
  said: Set<string>,
  state: ImportState,
): Promise<void> {
  const own = flags.from === undefined ? ownServer(await runner.status()) : undefined;
  const { from = own?.parts?.dual?.source?.address, fromTokenFile, skip = [] } = flags;
  if (from === undefined) throw new CommandFailure(withoutFromText(await runner.status()));
  const { aclCommand } = await import('./once/acl-command.ts');
  const { skippableGates } = await import('../../migration/gates/acl-gates.ts');
  const tls = own && (await containerTls());
  const given = {
    from,
    fromTokenFile,
    gateway: flags,
    caFile: flags.fromCaFile ?? tls?.caFile,
    clientCert: flags.fromClientCert ?? tls?.certFile,
    clientKey: flags.fromClientKey ?? tls?.keyFile,
    tlsServerName: flags.fromTlsServerName ?? own?.sourceServerName,
  };
  const set = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  const once =
    (write: (text: string) => void) =>
    (text: string): void => {
      if (!said.has(text)) write(text);
      for (const line of text.split('\n')) said.add(line);
    };
  await runOn((host) =>
    wholeStep(() =>
      aclCommand(
        { ...set, dryRun, skip: skip.filter((name) => skippableGates.includes(name)) },
        {
          ...host,
          print: once((text) => runner.say(text)),
          complain: once(host.complain),
          progress: { ...host.progress, line: once(host.progress.line) },
        },
        state,
      ),
    ),
  );
  if (process.exitCode === 130) throw new CommandFailure('Run this command again to continue.', 130);
  // With 1 the command has named what it leaves out, and imports the rest.
  const isRefused = process.exitCode === 2;
  process.exitCode = 0;
  if (isRefused)
    throw new CommandFailure('Stopped: the ACLs cannot be imported. Fix that and run this command again');
}
