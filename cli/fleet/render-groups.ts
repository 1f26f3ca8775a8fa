import type { GroupRow, MemberRow, ZoneRow } from '../../compat/fleet/fleet-json.ts';
import { columns, count, printable, roundTrip } from '../../compat/text/table.ts';
import { zoneName } from '../../compat/routes/grapevine/status-problems.ts';

/** Every write of a group waits for a round trip between its servers. */
const rttMsWorrying = 10;

/** This many zones are named in a note. */
const namedMax = 5;

export function renderGroups(groups: readonly GroupRow[]): string {
  const rows = groups.map(({ Name, Region, Leader, Servers, FailureTolerance }) => [
    printable(Name),
    Region,
    Leader || '-',
    Servers.map((server) => (server.Alive ? server.Name : `${server.Name} (failed)`)).join(', '),
    FailureTolerance < 0 ? 'no majority' : count(FailureTolerance, 'failure'),
  ]);
  return columns([['Group', 'Region', 'Leader', 'Servers', 'Tolerates'], ...rows]);
}

export function groupWarnings({ Name, Servers }: GroupRow): readonly string[] {
  const far = Servers.filter(({ RTTMs, Alive }) => Alive && (RTTMs ?? 0) > rttMsWorrying);
  if (far.length === 0) return [];
  const trips = far.map((server) => `${roundTrip(server.RTTMs)} to ${server.Name}`).join(', ');
  return [
    `round trips in the group ${printable(Name)} are above ${rttMsWorrying} ms (${trips}), and every write waits for one`,
  ];
}

/** Names the zones without a standby, and says what would give them one. */
export function standbyNote(zones: readonly ZoneRow[], members: readonly MemberRow[]): readonly string[] {
  const isGateway = ({ OwnerID }: ZoneRow): boolean => members.some(({ ID }) => ID === OwnerID);
  const alone = zones.filter((zone) => zone.Standbys === 0 && isGateway(zone));
  const [first] = alone;
  if (first === undefined) return [];
  const names = alone.slice(0, namedMax).map(zoneName).join(', ');
  const more = alone.length > namedMax ? ` and ${alone.length - namedMax} more` : '';
  const near = members.filter(({ Region, State }) => Region === first.Region && State === 'alive').length;
  const next =
    near < 3
      ? `A group needs three servers in one region, and ${first.Region} has ${near}`
      : 'See `grapevine group create -help`';
  return [`no standby for ${names}${more}: writes stop while the owner is down. ${next}`];
}
