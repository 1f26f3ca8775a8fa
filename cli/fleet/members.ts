import type { Command } from 'commander';
import type { MemberRow } from '../../compat/fleet/fleet-json.ts';
import { compileGoRegexp } from '../../compat/filter/go-regexp.ts';
import { partitionFlag } from '../consul/command.ts';
import { jsonFlag, type JsonFlag } from './fleet-client.ts';
import { boolFlag, formatFlag, textFlag, type Format } from '../../compat/client/flags.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { Api } from '../../compat/client/api.ts';
import { during, exitCodeOf } from '../../compat/client/failure.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';
import { terminalText } from '../../compat/text/format.ts';
import { columns, roundTrip } from '../../compat/text/table.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

/** One of `/v1/agent/members`. */
export interface Member {
  readonly Name: string;
  readonly Addr: string;
  readonly Port: number;
  readonly Tags?: Readonly<Record<string, string>> | null;
  /** Serf's number: 1 alive, 2 leaving, 3 left, 4 failed. */
  readonly Status: number;
}

interface MembersFlags extends ClientFlags, JsonFlag {
  readonly detailed?: boolean;
  readonly filter?: string;
  readonly format: Format;
  readonly partition?: string;
  readonly segment?: string;
  readonly status?: string;
  readonly wan?: boolean;
}

export function registerMembers(program: Command): void {
  addClientFlags(
    program
      .command('members')
      .summary('List the gateways of the cluster')
      .description(
        'Lists the members that a running gateway knows. Status is as in Consul. State is the result of probes: a\n' +
          'suspect has not responded lately, and still counts as alive. RTT is measured by this gateway. Exits with 2\n' +
          'when no member matches.',
      )
      .addOption(boolFlag('detailed', 'Show all tags of each member.'))
      .addOption(textFlag('filter', 'expression', 'Show only members that match this expression.'))
      .addOption(formatFlag())
      .addOption(partitionFlag())
      .addOption(textFlag('segment', 'name', 'Consul Enterprise; a gateway refuses it.'))
      .addOption(
        textFlag('status', 'regexp', 'Show only members whose status matches: alive, leaving, left, failed.'),
      )
      .addOption(boolFlag('wan', 'Show the gateways of all datacenters.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine members
  $ grapevine members -status=failed -http-addr=10.0.0.1:8500`,
    )
    .action(async (flags: MembersFlags) => {
      process.exitCode = await exitCodeOf(() => members(flags));
    });
}

async function members(flags: MembersFlags): Promise<number> {
  const wanted = compileGoRegexp(flags.status ?? '');
  if (!wanted.ok) {
    console.error(`Failed to compile status regexp: ${wanted.error.text}`);
    return 1;
  }
  const api = new Api(flags);
  const query = {
    segment: flags.segment ?? '_all',
    wan: flags.wan === true ? '1' : undefined,
    filter: flags.filter || undefined,
  };
  const all = await during(
    'Error retrieving members',
    api.json<readonly Member[]>('GET', '/v1/agent/members', { query }),
  );
  const shown = all.filter((member) => wanted.value.matcher(statusName(member.Status)).find());
  if (shown.length === 0) return 2;
  // A Consul has no more to say.
  const more = calledAsConsul()
    ? []
    : await api
        .own<readonly MemberRow[]>('GET', `/v1/grapevine/members${flags.wan === true ? '?wan' : ''}`)
        .catch(() => []);
  const known = new Map(more.map((row) => [row.Name, row]));
  if (flags.json === true || flags.format === 'json') {
    const rows = shown.map((member) => known.get(member.Name) ?? member);
    console.log(terminalText(JSON.stringify(rows, null, 2)));
  } else {
    console.log(terminalText(renderMembers(shown, flags.detailed === true, known)));
  }
  return 0;
}

/**
 * The table that `consul members` prints, by segment and name. Where there is something that only a gateway knows, that
 * stands to the right, and the partition is left out.
 */
export function renderMembers(
  list: readonly Member[],
  detailed: boolean,
  known: ReadonlyMap<string, MemberRow> = new Map(),
): string {
  const rows = list
    .toSorted((a, b) => order(segmentOf(a), segmentOf(b)) || order(a.Name, b.Name))
    .map((member) =>
      detailed
        ? detailedRow(member)
        : [
            ...standardRow(member),
            ...(known.size > 0
              ? [segmentOf(member), ...ownColumns(known.get(member.Name))]
              : [partitionOf(member), segmentOf(member)]),
          ],
    );
  const last = known.size > 0 ? ['Segment', 'Region', 'RTT', 'State'] : ['Partition', 'Segment'];
  const rest = detailed ? ['Tags'] : ['Type', 'Build', 'Protocol', 'DC', ...last];
  return columns([['Node', 'Address', 'Status', ...rest], ...rows]);
}

function ownColumns(row: MemberRow | undefined): readonly string[] {
  if (row === undefined) return ['-', '-', '-'];
  return [row.Region, row.Self ? '-' : roundTrip(row.RTTMs), row.State];
}

function standardRow(member: Member): readonly string[] {
  const tags = member.Tags ?? {};
  const build = tags['build'] ?? '';
  const types: Readonly<Record<string, string>> = { node: 'client', consul: 'server' };
  return [
    member.Name,
    addressOf(member),
    statusName(member.Status),
    types[tags['role'] ?? ''] ?? 'unknown',
    build === '' ? '< 0.3' : (build.split(':')[0] ?? ''),
    tags['vsn'] ?? '',
    tags['dc'] ?? '',
  ];
}

function detailedRow(member: Member): readonly string[] {
  const tags = Object.entries({ ...member.Tags, ap: partitionOf(member), segment: segmentOf(member) })
    .toSorted(([a], [b]) => order(a, b))
    .map(([name, value]) => `${name}=${value}`);
  return [member.Name, addressOf(member), statusName(member.Status), tags.join(',')];
}

function addressOf(member: Member): string {
  return joinHostPort(member.Addr, member.Port);
}

function partitionOf(member: Member): string {
  return member.Tags?.['ap'] || 'default';
}

function segmentOf(member: Member): string {
  const segment = member.Tags?.['segment'] ?? '';
  if (segment !== '') return segment;
  return member.Tags?.['role'] === 'consul' ? '<all>' : '<default>';
}

function statusName(status: number): string {
  return ['none', 'alive', 'leaving', 'left', 'failed'][status] ?? 'unknown';
}

function order(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
