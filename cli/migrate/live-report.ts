import type { Command } from 'commander';
import type { FetchedFlags } from '../../migration/report/command.ts';
import { jsonFlag } from '../fleet/fleet-client.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure, during, exitCodeOf } from '../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import { Api } from '../../compat/client/api.ts';
import type { MigrateFlags } from './live-request.ts';
import { reportHost } from './report.ts';

interface ReportFlags extends MigrateFlags, FetchedFlags {
  readonly kind?: string;
  readonly since?: string;
  readonly from?: string;
  readonly to?: string;
  readonly evidence?: string;
  readonly settle?: string;
  readonly reveal?: boolean;
  readonly restart?: boolean;
  readonly reason?: string;
}

const path = '/v1/grapevine/migration/report';

export function registerLiveReport(migrate: Command): void {
  addClientFlags(
    migrate
      .command('report')
      .summary('Show whether the next step is safe, and what clients would notice')
      .description(
        'Fetches the read-consistency report on PREFIX, or on everything. By default it covers the window that the gates\n' +
          'judge: all evidence since the last -restart.',
      )
      .argument('[prefix]', "the prefix of a rule; '' is the rule of all keys")
      .addOption(textFlag('kind', 'kv|catalog', 'Report on keys, or on the catalog. Default: kv.'))
      .addOption(textFlag('since', 'duration', 'Cover this much time up to now, such as 90m, 24h or 7d.'))
      .addOption(
        textFlag(
          'from',
          'time',
          'Begin here, such as 2026-03-01 or 2026-03-01T14:00. UTC, unless a zone is given.',
        ),
      )
      .addOption(textFlag('to', 'time', 'End here. Default: now.'))
      .addOption(
        textFlag(
          'evidence',
          'duration',
          'Gather evidence actively, and accept this much of it for a cutover.',
        ),
      )
      .addOption(
        textFlag(
          'settle',
          'duration',
          'How long to wait for the re-checks of differences, 1m at most. Default: 6s.',
        ),
      )
      .addOption(boolFlag('reveal', 'Name the keys that differ, as far as the token may read them.'))
      .addOption(
        boolFlag(
          'restart',
          'Begin a new window, once a cause is fixed. Needs -reason; later reports say so.',
        ),
      )
      .addOption(textFlag('reason', 'text', 'What was fixed.'))
      .addOption(textFlag('html', 'file', 'Also write the report there as a page.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine migrate report app/ -html report.html
  $ grapevine migrate report app/ -since 24h -json > today.json
  $ grapevine migrate report app/ -evidence 30m
  $ grapevine migrate report app/ -restart -reason "copying was resumed"

Exit codes: 0 shown, whatever it says ("grapevine report gate" judges it); 1 refused, or no gateway; 2 usage or I/O.`,
    )
    .action(async (prefix: string | undefined, flags: ReportFlags) => {
      process.exitCode = await exitCodeOf(() => run(prefix, flags));
    });
}

async function run(prefix: string | undefined, flags: ReportFlags): Promise<number> {
  const failed = `Error ${flags.restart === true ? 'restarting the window' : 'fetching the report'}`;
  const wrong = usageProblem(flags);
  if (wrong !== undefined) throw new CommandFailure(`${failed}: ${wrong}`, 2);
  const fetched = await during(failed, fetchReport(prefix, flags));
  const { fetchedCommand } = await import('../../migration/report/command.ts');
  return fetchedCommand(fetched, flags, reportHost);
}

function usageProblem({ restart, reason, since, from, to }: ReportFlags): string | undefined {
  if (restart !== true) return reason === undefined ? undefined : '-reason goes with -restart';
  if ((reason ?? '').trim() === '')
    return '-restart needs -reason: say what was fixed, since later reports print it';
  return (since ?? from ?? to) === undefined
    ? undefined
    : '-restart begins a window now, so it takes no -since, -from or -to';
}

/** Sends the commands that the flags ask for, and returns the report as JSON text. */
async function fetchReport(prefix: string | undefined, flags: ReportFlags): Promise<string> {
  const api = new Api(flags);
  const { kind, since, from, to, evidence, reason, settle = '6s' } = flags;
  const commands = [
    flags.restart === true && (['restart', { prefix, kind, reason }] as const),
    evidence !== undefined && to === undefined && (['probe', { prefix, kind, evidence }] as const),
  ].filter((each) => each !== false);
  for (const [name, body] of commands) {
    const done = await api.own<{ readonly problems: readonly string[] }>('PUT', `${path}/${name}`, body);
    for (const problem of done.problems) reportHost.complain(problem);
  }
  const asked = { since, from, to, evidence, reveal: flags.reveal === true ? 'true' : undefined };
  const given = (values: object): [string, string][] =>
    Object.entries(values).filter(([, value]) => value !== undefined);
  return api.ownText(`${path}?${new URLSearchParams(given({ prefix, kind, settle, ...asked })).toString()}`);
}
