import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import { terminalText } from '../../compat/text/format.ts';
import { jsonFlag, withGateway, type JsonFlag } from './fleet-client.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure, exitCodeOf } from '../../compat/client/failure.ts';
import { Api } from '../../compat/client/api.ts';
import {
  migrationProblems,
  swapReminders,
  unreadMigration,
  type MigrationProblem,
} from '../../migration/status-troubles.ts';
import { ofOwnRegion, type StatusView } from '../../compat/routes/grapevine/status-problems.ts';
import { renderStatus } from './render-status.ts';
import type { StatusBody } from '../../migration/status.ts';

interface StatusFlags extends ClientFlags, JsonFlag {
  readonly watch?: boolean;
  readonly ownRegion?: boolean;
  readonly interval?: string;
}

export function registerStatus(program: Command): void {
  addClientFlags(
    program
      .command('status')
      .summary('Show the fleet on one screen, as one gateway sees it')
      .description(
        'Shows this gateway, the members by region, the zones with their owners, how far behind each writer this\n' +
          'gateway is, and what needs attention: zones without a reachable owner, gaps, conflicts, quarantined records,\n' +
          'state that differed between gateways. With several regions it says what a cut would cost each of them.\n' +
          'Ask another gateway (-http-addr) for its own view.',
      )
      .addOption(boolFlag('watch', 'Show it again and again, until interrupted.'))
      .addOption(textFlag('interval', 'duration', 'How often with -watch. Default: 2s.'))
      .addOption(boolFlag('own-region', 'Exit with 0 if only other regions need attention.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine status
  $ grapevine status -watch -http-addr=gw-tokyo:8500

Exit codes: 0 all is well; 1 the gateway could not be asked; 3 something needs attention (it is listed last).`,
    )
    .action(async (flags: StatusFlags) => {
      process.exitCode = flags.watch === true ? await watch(flags) : await once(flags);
    });
}

/** Not well, though every request got a response. */
const attentionExitCode = 3;

async function once(flags: StatusFlags): Promise<number> {
  let attention = false;
  const code = await withGateway(flags, 'Error reading the status', async (api) => {
    if (flags.json === true) return readJson(api);
    const shown = await read(api, flags.ownRegion);
    ({ attention } = shown);
    return shown.text;
  });
  return code === 0 && attention ? attentionExitCode : code;
}

async function problemsOf(api: Api, { Zones, InPlace }: StatusView): Promise<readonly MigrationProblem[]> {
  const ask = (): Promise<StatusBody> => api.own('GET', '/v1/grapevine/migration/status');
  if (Zones.some(({ Cause }) => Cause === 'lent' || Cause === 'taken-back'))
    return ask().then(migrationProblems, (error: Error) => unreadMigration(error.message));
  // Servers are swapped before the first step. Any other gateway that migrates nothing need not load what does.
  return InPlace === true ? ask().then(swapReminders, () => []) : [];
}

async function readJson(api: Api): Promise<string> {
  const value = await api.own<StatusView>('GET', '/v1/grapevine/status?cuts');
  const problems = (await problemsOf(api, value)).map(({ kind, needsAttention, text, rule }) => ({
    Kind: kind,
    NeedsAttention: needsAttention,
    Text: text,
    Rule: rule && { Kind: rule.kind, Prefix: rule.prefix },
  }));
  return JSON.stringify({ ...value, MigrationProblems: problems }, null, 4);
}

async function read(api: Api, ownRegion = false): Promise<ReturnType<typeof renderStatus>> {
  const value = await api.own<StatusView>('GET', '/v1/grapevine/status?cuts');
  const troubles = await problemsOf(api, value);
  const shown = renderStatus(value, Date.now(), troubles);
  return ownRegion
    ? { ...shown, attention: renderStatus(ofOwnRegion(value), Date.now(), troubles).attention }
    : shown;
}

async function watch(flags: StatusFlags): Promise<number> {
  const interval = parseGoDuration(flags.interval ?? '2s');
  return exitCodeOf(async () => {
    const api = new Api(flags);
    if (!interval.ok || interval.value <= 0)
      throw new CommandFailure(`invalid -interval ${JSON.stringify(flags.interval)}`);
    const ended = new AbortController();
    const end = (): void => ended.abort();
    process.once('SIGINT', end).once('SIGTERM', end);
    while (!ended.signal.aborted) {
      // A gateway that is away now may be back the next time.
      const text = await read(api).then(
        (shown) => shown.text,
        (error: Error) => `Error reading the status: ${error.message}`,
      );
      process.stdout.write(`${process.stdout.isTTY ? clearScreen : ''}${terminalText(text)}\n`);
      await setTimeout(interval.value / 1e6, undefined, { signal: ended.signal }).catch(() => undefined);
    }
  });
}

/** Cursor to the top, and everything below it away (ECMA-48). */
const clearScreen = '\u001b[H\u001b[J';
