import type { Command } from 'commander';
import { plural } from '../../compat/text/format.ts';
import { jsonFlag } from '../fleet/fleet-client.ts';
import { textFlag } from '../../compat/client/flags.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { sendCommand, type MigrateFlags } from './live-request.ts';

// The commands that pause and resume replication, accept another Consul cluster, and send all requests back to Consul.

export function registerCopying(migrate: Command): void {
  registerPause(migrate);
  registerBreaker(migrate);
  registerAcceptSource(migrate);
  registerPanic(migrate);
}

function registerPause(migrate: Command): void {
  addClientFlags(
    migrate
      .command('pause')
      .summary('Pause replication from Consul')
      .description(
        'Replication pauses until `resume`; clients are served as before. Gates of further steps are red meanwhile.',
      )
      .requiredOption('--reason <text>', 'Why: shown in the status.')
      .addOption(jsonFlag()),
  ).action(async (flags: MigrateFlags & { readonly reason: string }) => {
    const { reason } = flags;
    const paused = (): string => 'Replication is paused.';
    process.exitCode = await sendCommand(flags, 'Error pausing', 'pause', { reason }, paused);
  });
  addClientFlags(
    migrate
      .command('resume')
      .summary('Resume replication from Consul')
      .description('Ends `pause`.')
      .addOption(jsonFlag()),
  ).action(async (flags: MigrateFlags) => {
    process.exitCode = await sendCommand(
      flags,
      'Error resuming',
      'resume',
      {},
      () => 'Replication is resumed.',
    );
  });
}

function registerBreaker(migrate: Command): void {
  addClientFlags(
    migrate
      .command('breaker')
      .summary('Answer the mass-delete breaker')
      .description(
        'Replication asks before it removes many keys at once (`status` shows the question). ANSWER is allow or refuse.',
      )
      .argument('<prefix>', 'the prefix that the question names, or a shorter one')
      .argument('<answer>', 'allow or refuse')
      .addOption(jsonFlag()),
  ).action(async (prefix: string, answer: string, flags: MigrateFlags) => {
    if (answer !== 'allow' && answer !== 'refuse') {
      console.error(`${JSON.stringify(answer)} is no answer: say allow or refuse`);
      process.exitCode = 2;
      return;
    }
    const body = { prefix, allow: answer === 'allow' };
    process.exitCode = await sendCommand(flags, 'Error answering', 'breaker', body, () => 'Answered.');
  });
}

function registerAcceptSource(migrate: Command): void {
  addClientFlags(
    migrate
      .command('accept-source')
      .summary('Accept another Consul cluster at the address of migration.source')
      .description(
        "Replication stops when another cluster responds at Consul's address (`status` says so). This accepts that cluster:\n" +
          'what Consul owns is compared again and copied to the gateways, and what the gateways own is copied to it.',
      )
      .requiredOption('--reason <text>', 'Why: kept in the log.')
      .addOption(jsonFlag()),
  ).action(async (flags: MigrateFlags & { readonly reason: string }) => {
    const { reason } = flags;
    const accepted = (): string => 'The cluster is accepted: everything is compared with it.';
    process.exitCode = await sendCommand(flags, 'Error accepting', 'accept-source', { reason }, accepted);
  });
}

interface PanicAnswer {
  readonly passthrough: readonly { readonly kind: string; readonly prefix: string }[];
  readonly problems: readonly string[];
  readonly stillHere: readonly { readonly prefix: string; readonly phase: string }[];
  readonly message: string;
}

function registerPanic(migrate: Command): void {
  addClientFlags(
    migrate
      .command('panic')
      .summary('Send all requests to Consul at once')
      .description(
        'Puts every rule below PREFIX (all by default) that Consul owns into passthrough: first at the gateway that is\n' +
          'asked, then at all others. Rules in cutover or final are not changed.',
      )
      .argument('[prefix]', 'prefix of the keys')
      .addOption(textFlag('reason', 'text', 'Why. Kept with the rules.'))
      .addOption(jsonFlag()),
  ).action(async (prefix: string | undefined, flags: MigrateFlags & { readonly reason?: string }) => {
    process.exitCode = await sendCommand<PanicAnswer>(
      flags,
      'Error',
      'panic',
      { prefix, reason: flags.reason },
      renderPanic,
      ({ problems, stillHere }) => problems.length === 0 && stillHere.length === 0,
    );
  });
}

function renderPanic({ passthrough, problems, stillHere, message }: PanicAnswer): string {
  const names = passthrough.map(({ kind, prefix }) =>
    kind === 'catalog' ? 'the catalog' : JSON.stringify(prefix),
  );
  return [
    `${plural(names.length, 'rule is', 'rules are')} passthrough now: ${names.join(', ')}`,
    ...problems.map((problem) => `! ${problem}`),
    ...stillHere.map(
      ({ prefix, phase }) => `! ${JSON.stringify(prefix)} is in phase ${phase}: the gateways own it`,
    ),
    message,
  ].join('\n');
}
