import type { MemberRow, OriginRow, ZoneRow } from '../../compat/fleet/fleet-json.ts';
import { duration } from '../../compat/text/format.ts';
import { ago, columns, count, roundTrip } from '../../compat/text/table.ts';
import { groupWarnings, renderGroups, standbyNote } from './render-groups.ts';
import { causeText, ownerName } from './zone.ts';
import { cutSections, missedText } from '../../compat/incident/clients/cut-text.ts';
import { textsOf, type MigrationProblem } from '../../migration/status-troubles.ts';
import { copiesTable } from './render-copies.ts';
import {
  policyWarnings,
  statusProblems,
  tombstoneNotes,
  type StatusView,
  zoneName,
} from '../../compat/routes/grapevine/status-problems.ts';

/** Rows of a part that are shown; of thousands of gateways the rest is counted. */
const rowsMax = 20;

/** One screen of text, and whether something on it needs a person. */
export function renderStatus(
  status: StatusView,
  nowMs: number,
  ofMigration: readonly MigrationProblem[] = [],
): { readonly text: string; readonly attention: boolean } {
  const { Groups: groups = [] } = status;
  const problems = [...statusProblems(status, nowMs), ...textsOf(ofMigration, true)];
  const notes = [
    ...standbyNote(status.Zones, status.Members),
    // A full core makes round trips long, and is named itself.
    ...groups
      .filter(({ Servers }) => !Servers.some(({ Name }) => status.FullCores?.includes(Name)))
      .flatMap(groupWarnings),
    ...policyWarnings(status, false),
    ...tombstoneNotes(status),
    ...regionalNote(status),
    ...textsOf(ofMigration, false),
  ];
  const parts = [
    gateway(status, problems.length > 0),
    regions(status.Members),
    groups.length === 0 ? '' : renderGroups(groups),
    zones(status.Zones, nowMs),
    origins(status.Origins),
    copiesTable(status.Copies ?? []),
    queues(status),
    cuts(status),
    notes.map((text) => `Note: ${text}.`).join('\n'),
    problems.length === 0
      ? 'Nothing needs attention.'
      : `Needs attention:\n${problems.map((line) => `  ! ${line}`).join('\n')}`,
  ];
  return { text: parts.filter((part) => part !== '').join('\n\n'), attention: problems.length > 0 };
}

function cuts({ Cuts, Zones }: StatusView): string {
  if (Cuts === undefined || Cuts.Regions.length === 0) return '';
  const sections = cutSections(Cuts).flatMap(({ title, lines }) => [
    title,
    ...lines.map((line) => `  ${line}`),
  ]);
  const isLent = Zones.some(({ Cause }) => Cause === 'lent');
  return [
    ...(isLent ? ['Consul still owns keys, so every region needs Consul. After the migration:'] : []),
    ...sections,
    ...missedText(Cuts),
  ].join('\n');
}

function regionalNote({ Regional, Members, Gateway }: StatusView): readonly string[] {
  const hasOthers = Members.some(({ Region, State }) => State !== 'left' && Region !== Gateway.Region);
  return Regional === false && hasOthers
    ? ['service discovery depends on other regions: consider `grapevine { regional = true }`']
    : [];
}

function gateway(
  { Gateway: self, ClusterID, Leader, HealthScore }: StatusView,
  hasProblems: boolean,
): string {
  const where =
    self.Region === self.Datacenter ? self.Datacenter : `${self.Datacenter}, region ${self.Region}`;
  const health =
    HealthScore === 0 ? (hasProblems ? 'needs attention' : 'healthy') : `slow (score ${HealthScore})`;
  const cluster = ClusterID === '' ? 'no cluster' : `cluster ${ClusterID}`;
  // The port is that of Consul's RPC, on which no gateway listens.
  const host = Leader.replace(/:\d+$/, '');
  const leader = host === '' ? 'the owner of the root zone is not reachable' : `root zone at ${host}`;
  return `${self.Name} (${self.Addr}, ${where}), Grapevine ${self.Version}, ${health}\n${cluster}; ${leader}`;
}

function regions(members: readonly MemberRow[]): string {
  const byRegion = new Map<string, MemberRow[]>();
  for (const member of members) byRegion.set(member.Region, [...(byRegion.get(member.Region) ?? []), member]);
  const rows = [...byRegion]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([region, of]) => {
      const inState = (state: string): string => {
        const n = of.filter(({ State }) => State === state).length;
        return n === 0 ? '-' : String(n);
      };
      const trips = of
        .flatMap(({ RTTMs, Self }) => (RTTMs === null || Self ? [] : [RTTMs]))
        .toSorted((a, b) => a - b);
      const median = trips[Math.floor((trips.length - 1) / 2)] ?? null;
      return [region, ...['alive', 'suspect', 'failed', 'left'].map(inState), roundTrip(median)];
    });
  return columns([['Region', 'Alive', 'Suspect', 'Failed', 'Left', 'RTT'], ...rows]);
}

function zones(list: readonly ZoneRow[], nowMs: number): string {
  if (list.length === 0) return '';
  const rows = list
    .slice(0, rowsMax)
    .map((zone) => [
      zoneName(zone),
      ownerName(zone),
      zone.Region || '-',
      ago(zone.Since, nowMs) || '-',
      causeText(zone),
      zone.Problem || 'ok',
    ]);
  return columns([['Zone', 'Owner', 'Region', 'Since', 'By', 'State'], ...rows]) + rest(list.length, 'zone');
}

/** The worst first: who is furthest behind is what is looked for. */
function origins(list: readonly OriginRow[]): string {
  const active = list
    .filter(({ Active, Missing }) => Active || Missing > 0)
    .toSorted((a, b) => b.Missing - a.Missing || (b.AgeMs ?? Infinity) - (a.AgeMs ?? Infinity));
  if (active.length === 0) return '';
  const rows = active
    .slice(0, rowsMax)
    .map((origin) => [
      origin.Node || origin.NodeID,
      origin.Region || '-',
      String(origin.HeadKnown),
      origin.Missing === 0 ? '-' : String(origin.Missing),
      origin.AgeMs === null ? 'never proved' : duration(origin.AgeMs),
      gapText(origin),
    ]);
  return (
    columns([['Writer', 'Region', 'Entries', 'Missing', 'Complete as of', 'Gaps'], ...rows]) +
    rest(active.length, 'writer')
  );
}

export function gapText({ Gaps, Missing }: OriginRow): string {
  if (Gaps.length === 0) return '-';
  const shown = Gaps.slice(0, 3).map(({ From, To }) => (From === To ? `${From}` : `${From}-${To}`));
  const listed = Gaps.slice(0, 3).reduce((sum, { From, To }) => sum + To - From + 1, 0);
  return shown.join(', ') + (listed < Missing ? ', …' : '');
}

function queues({ Queues: list, Index }: StatusView): string {
  const busy = list.filter(({ Length, Dropped }) => Length > 0 || Dropped > 0);
  const texts = busy.map(({ Name, Length, LengthMax, Dropped }) => {
    const dropped = Dropped === 0 ? '' : `, ${Dropped} dropped`;
    return `${Name} ${Length}/${LengthMax}${dropped}`;
  });
  return `Index ${Index}. Queues: ${texts.length === 0 ? 'empty' : texts.join('; ')}.`;
}

function rest(length: number, noun: string): string {
  return length <= rowsMax ? '' : `\n  … and ${count(length - rowsMax, `more ${noun}`)}`;
}
