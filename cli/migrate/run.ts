import type { Command } from 'commander';
import { phases } from '../../src/state/migration/phases.ts';
import { addClientFlags, connectionFlags } from '../../compat/client/client-flags.ts';
import { Misuse } from '../../compat/client/failure.ts';
import { boolFlag, durationFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { runSteps, type StepFlags } from './step-command.ts';
import type { StepRunner } from '../../migration/operators/step-runner.ts';

interface RunFlags extends StepFlags {
  readonly to?: string;
  readonly kind?: string;
}

export function registerRun(migrate: Command): void {
  addClientFlags(
    migrate
      .command('run')
      .summary('Take keys and the catalog through all steps up to a phase, or roll them back')
      .description(
        'Makes one step after the other. It waits for gates that turn green by themselves, rehearses and verifies when a gate\n' +
          'requires that, and stops at any other red gate. You can interrupt it and run it again.',
      )
      .argument('[prefix...]', 'prefixes of the keys. Default: all keys and the catalog')
      .addOption(textFlag('to', 'phase', `The goal: ${phases.join(', ')}. An earlier phase rolls back.`))
      .addOption(textFlag('kind', 'kv|catalog', 'Only keys, or only the catalog.'))
      .addOption(boolFlag('yes', 'Do not ask before a cutover, or before final.'))
      .addOption(boolFlag('json', 'Print the steps that were made as JSON, and the progress on stderr.'))
      .addOption(
        textFlag(
          'evidence',
          'duration',
          'Gather evidence actively, and accept this much of it for a cutover. Default: report_window.',
        ),
      )
      .addOption(listFlag('skip', 'gate', 'Continue although this gate is not green. Needs -reason.'))
      .addOption(
        listFlag('without', 'gateway', 'Do not wait for this gateway, which is down. Needs -reason.'),
      )
      .addOption(textFlag('reason', 'text', 'Why. Kept with each rule.'))
      .addOption(
        textFlag(
          'hold',
          'duration',
          'How long a cutover may pause writes, 10s at most. Default: limits.hold.',
        ),
      )
      .addOption(
        durationFlag('patience', 'Stop when the gates show no progress for this long. Default: 2m.'),
      ),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate run -to shadow
  $ grapevine migrate run app/ web/ -to cutover -evidence 30m
  $ grapevine migrate run app/ -to local-reads     # roll back

Exit codes: 0 everything is in the phase; 1 stopped, and the output says why; 2 usage; 130 interrupted.`,
    )
    .action((prefixes: readonly string[], flags: RunFlags) =>
      runSteps(flags, (runner) => runCommand(runner, prefixes, flags)),
    );
}

async function runCommand(runner: StepRunner, prefixes: readonly string[], flags: RunFlags): Promise<void> {
  const to = phases.find((phase) => phase === flags.to);
  if (to === undefined) throw new Misuse(`-to must name a phase: ${phases.join(', ')}`);
  const kind = (['kv', 'catalog'] as const).find((each) => each === flags.kind);
  if (kind !== flags.kind) throw new Misuse('-kind must be kv or catalog');
  if (kind === 'catalog' && prefixes.length > 0) throw new Misuse('the catalog has no prefixes');
  await runner.run(prefixes, kind, to);
  if (to !== 'cutover') return;
  const report = ['grapevine migrate report -json -reveal', ...connectionFlags(flags)].join(' ');
  runner.say(
    [
      'In some minutes, compare with the report from before the cutover. In a federation, swap.sh has saved it as DATACENTER-before-cutover.json.',
      `  $ ${report} > after-cutover.json`,
      '  $ grapevine report diff before-cutover.json after-cutover.json',
    ].join('\n'),
  );
}
