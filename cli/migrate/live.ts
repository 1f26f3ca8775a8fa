import type { Command } from 'commander';
import { terminalText } from '../../compat/text/format.ts';
import { unservedWarnings } from '../../migration/operators/unserved-warnings.ts';
import { closeConnectionsText } from '../../migration/steps/phase-order.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import type { PlanProgress } from '../../migration/operators/plan.ts';
import { Api } from '../../compat/client/api.ts';
import { jsonFlag } from '../fleet/fleet-client.ts';
import { boolFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { registerComparisons } from './live-compare.ts';
import { registerCopying } from './live-copying.ts';
import { registerLiveReport } from './live-report.ts';
import { sendCommand, showAnswer, type MigrateFlags } from './live-request.ts';
import { renderPlan, renderStatus, renderStep } from './live-text.ts';
import { registerZones } from './live-zones.ts';
import { registerRun } from './run.ts';
import { bypassLines } from './bypass-text.ts';
import { datacenterLines } from './datacenters-text.ts';
import type { StatusBody } from '../../migration/status.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { outsideWatchersText } from '../../migration/swap/swap-order.ts';

// The commands that move a live Consul: operators order them of a running gateway, over its HTTP API.

interface PhaseFlags extends MigrateFlags {
  readonly kind?: string;
  readonly dryRun?: boolean;
  readonly reason?: string;
  readonly skip?: readonly string[];
  readonly without?: readonly string[];
  readonly hold?: string;
  readonly evidence?: string;
}

interface StatusFlags extends MigrateFlags {
  readonly watch?: boolean;
}

const watchMs = 2000;
const progressMs = 1000;

export function registerMigrateLive(migrate: Command): void {
  registerPlan(migrate);
  registerRun(migrate);
  registerPhase(migrate);
  registerStatus(migrate);
  registerLiveReport(migrate);
  registerZones(migrate);
  registerCopying(migrate);
  registerComparisons(migrate);
}

function registerPlan(migrate: Command): void {
  addClientFlags(
    migrate
      .command('plan')
      .summary('Show what there is to migrate, and what stands in the way')
      .description(
        'Reads all keys in Consul, and shows what is there, what cannot be migrated and why, what each step requires, which\n' +
          'endpoints clients use that the gateways refuse, and how long the initial copy takes.',
      )
      .addOption(jsonFlag()),
  ).action(async (flags: MigrateFlags) => {
    const over = new AbortController();
    const shown = showPlanProgress(flags, over.signal);
    process.exitCode = await showAnswer(flags, 'Error planning', 'plan', renderPlan).finally(() =>
      over.abort(),
    );
    await shown;
  });
}

/** Shows on stderr how far the reading is, until it is over. */
async function showPlanProgress(flags: MigrateFlags, over: AbortSignal): Promise<void> {
  const { progressDisplay } = await import('./progress-display.ts');
  const { isTTY } = process.stderr;
  const display = progressDisplay({ isTTY, stream: process.stderr }, systemClock);
  while (!over.aborted) {
    await systemClock.sleep(progressMs, over);
    if (over.aborted) break;
    const asked = await readProgress(flags).catch(() => undefined);
    if (asked === undefined) break;
    if (asked !== null) display.step({ phase: 'keys', ...asked, detail: '' });
  }
  display.end();
}

async function readProgress(flags: MigrateFlags): Promise<PlanProgress | null> {
  return new Api(flags).own('GET', '/v1/grapevine/migration/plan?progress');
}

function registerPhase(migrate: Command): void {
  addClientFlags(
    migrate
      .command('phase')
      .summary('Move a prefix one phase forward or back')
      .description(
        'Moves PREFIX to PHASE: passthrough, mirror, dual, shadow, local-reads, cutover, final; one step at a time,\n' +
          'either way. Every gate of the step is printed. A step is done when every gateway has applied it.',
      )
      .argument('<prefix>', "prefix of the keys; '' is all keys")
      .argument('<phase>', 'the phase to go to')
      .addOption(
        textFlag('kind', 'kv|catalog', 'Move keys, or the catalog, whose prefix is empty. Default: kv.'),
      )
      .addOption(boolFlag('dry-run', 'Print the gates and what would be done; change nothing.'))
      .addOption(textFlag('reason', 'text', 'Why. Kept with the rule.'))
      .addOption(
        listFlag(
          'skip',
          'gate',
          'Make the step although this gate is not green. Needs -reason; every later report says so.',
        ),
      )
      .addOption(
        textFlag(
          'evidence',
          'duration',
          'Gather evidence actively, and accept this much of it for a cutover. Default: report_window.',
        ),
      )
      .addOption(listFlag('without', 'gateway', 'Do not wait for this gateway. Needs -reason.'))
      .addOption(
        textFlag(
          'hold',
          'duration',
          'How long a cutover or rollback may pause writes, 10s at most. Default: limits.hold.',
        ),
      )
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate phase app/ mirror
  $ grapevine migrate phase app/ cutover -dry-run
  $ grapevine migrate phase app/ cutover -evidence 30m
  $ grapevine migrate phase app/ cutover -skip report-window -reason "staging"
  $ grapevine migrate phase app/ local-reads -reason "latency"        # roll back

Exit codes: 0 done, or a dry run whose gates are green or named by -skip; 1 refused, gates not green, aborted,
or not yet applied by every gateway (the output says which); 2 usage.`,
    )
    .action(async (prefix: string, phase: string, flags: PhaseFlags) => {
      const { kind, dryRun, reason, skip, without, hold, evidence } = flags;
      if (phase === 'cutover' && kind !== 'catalog' && dryRun !== true && flags.json !== true)
        console.log(`Warning: ${closeConnectionsText}`);
      if (flags.json !== true && (phase === 'shadow' || phase === 'local-reads' || phase === 'cutover'))
        console.log(`Warning: ${outsideWatchersText}`);
      // A step to local-reads may be a rollback, which must not wait for a report.
      if (flags.json !== true && (phase === 'cutover' || (phase === 'local-reads' && dryRun === true)))
        await warnOfUnserved(flags);
      process.exitCode = await sendCommand<StepReport>(
        flags,
        'Error stepping',
        'step',
        // JSON leaves out what is undefined.
        { prefix, phase, kind, dryRun, reason, skip, without, hold, evidence },
        renderStep,
        ({ result, gates, overridden }) =>
          result === 'would'
            ? gates.every(({ name, state }) => state === 'green' || overridden.includes(name))
            : result === 'done',
      );
    });
}

async function warnOfUnserved(flags: PhaseFlags): Promise<void> {
  for (const text of await unservedWarnings((path) => new Api(flags).own('GET', path)))
    console.log(terminalText(`Warning: ${text}`));
}

function registerStatus(migrate: Command): void {
  addClientFlags(
    migrate
      .command('status')
      .summary('Show phases, progress, lag, and the state of each gateway')
      .description('Asks every gateway of the fleet. One line for each rule, with rate, lag and time left.')
      .addOption(boolFlag('watch', 'Print it again every other second, until interrupted.'))
      .addOption(jsonFlag()),
  ).action(async (flags: StatusFlags) => {
    for (;;) {
      process.exitCode = await showAnswer<StatusBody>(
        flags,
        'Error reading the status',
        'status?datacenters',
        (body) => [renderStatus(body, Date.now()), ...bypassLines(body), ...datacenterLines(body)].join('\n'),
      );
      if (flags.watch !== true) return;
      await new Promise((resolve) => setTimeout(resolve, watchMs));
    }
  });
}
