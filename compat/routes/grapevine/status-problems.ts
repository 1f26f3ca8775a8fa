import { count, printable } from '../../text/table.ts';
import { duration } from '../../text/format.ts';
import type { GroupRow, MemberRow, OriginRow, ZoneRow } from '../../fleet/fleet-json.ts';
import { parseGoTime } from '../../wire/go-time.ts';
import type { Cuts } from '../../incident/clients/cut-text.ts';
import type { CopyRow } from './sharing-port.ts';
import { spaceProblems, type SpaceStatus } from '../../fleet/space-status.ts';
import { clientsTag } from '../../fleet/full-cores.ts';

// What needs attention in a fleet. The gateway sends this list to the UI. `grapevine status` derives it from the same
// response by itself.

/** `/v1/grapevine/status`. */
export interface StatusView {
  readonly ClusterID: string;
  readonly Gateway: MemberRow & { readonly Version: string };
  readonly Leader: string;
  readonly Waiting?: string;
  readonly Members: readonly MemberRow[];
  readonly Zones: readonly ZoneRow[];
  readonly Groups?: readonly GroupRow[];
  readonly Origins: readonly OriginRow[];
  readonly Index: number;
  readonly HealthScore: number;
  readonly Queues: readonly {
    readonly Name: string;
    readonly Length: number;
    readonly LengthMax: number;
    readonly Dropped: number;
  }[];
  readonly Conflicts: number;
  readonly Quarantined: number;
  readonly Divergence: { readonly Found: number; readonly Repaired: number; readonly Last: string | null };
  readonly Totals: Readonly<Record<string, number>>;
  readonly Regional?: boolean | undefined;
  readonly Copies?: readonly CopyRow[];
  readonly WrongClocks?: readonly { readonly Name: string; readonly OffsetMs: number }[];
  readonly Tombstones?: { readonly Count: number; readonly KeptForConsul: number };
  readonly CertificateWarnings?: readonly string[];
  readonly AccessProblem?: string | null;
  readonly InPlace?: boolean;
  readonly Space?: SpaceStatus | undefined;
  readonly RestoreLeft?: readonly string[];
  readonly LinksDown?: readonly string[] | undefined;
  readonly FullCores?: readonly string[];
  /** Only with `?cuts`. */
  readonly Cuts?: Cuts;
  readonly MassFailureHosts?: number;
  readonly PlaintextHosts?: readonly string[];
  readonly HostsLackingToken?: readonly string[];
  readonly PolicyWarnings?: readonly { readonly Text: string; readonly Invalid: boolean }[];
}

/** This many names are listed in one problem. */
const namesMax = 20;

/** Older proofs than this are worth a look: heartbeats come every second or so. The value is an estimate. */
const ageMsWorrying = 10_000;

/** A copy that is older, and lacks entries of a live writer, lags. The value is an estimate. */
const lagMsMin = 3000;

/** An older copy needs attention even if no call has failed: its home writes faster than the budget allows, or nobody copies. */
const copyAgeMsWorrying = 10_000;

/** Tombstones are kept so long in any case. */
const silentMs = 15 * 60_000;

export function copyName({ Of, Prefix }: Pick<CopyRow, 'Of' | 'Prefix'>): string {
  return Of === 'keys' ? `keys ${printable(Prefix)}` : Of === 'acl' ? 'ACLs' : 'services';
}

export function statusProblems(status: StatusView, nowMs: number): readonly string[] {
  return [
    ...(status.FullCores ?? []).map(
      (name) =>
        `the core of ${name} is full, so its clients wait: \`grapevine top\` shows them. Slow the busiest down, or give ${name} more CPU`,
    ),
    ...slowConsul(status),
    ...(status.Groups ?? []).flatMap((group) => groupProblems(group, status)),
    ...problemsOf(status, nowMs),
    ...(status.WrongClocks ?? []).map(
      ({ Name, OffsetMs }) =>
        `the clock of ${Name} is ${Math.round(Math.abs(OffsetMs) / 1000)} s ${OffsetMs > 0 ? 'ahead of' : 'behind'} the majority: correct it`,
    ),
    ...(status.Groups ?? []).flatMap(({ Name, HalfRestored }) =>
      HalfRestored
        ? `a restore in the group ${Name} was cut short, and its data is a mixture: repeat the restore`
        : [],
    ),
    ...unfinishedRestore(status),
    ...(status.Space ? spaceProblems(status.Space) : []),
    ...(status.CertificateWarnings ?? []),
    ...(status.AccessProblem ? [status.AccessProblem] : []),
    ...linksDown(status),
    ...massFailure(status),
    ...plaintextHosts(status),
    ...hostsLackingToken(status),
    ...policyWarnings(status, true),
    ...copyProblems(status.Copies ?? []),
  ];
}

/** The status without the gateways, groups, zones and logs of other regions. */
export function ofOwnRegion(status: StatusView): StatusView {
  const isNear = ({ Region }: { readonly Region: string }): boolean =>
    Region === '' || Region === status.Gateway.Region;
  return {
    ...status,
    Members: status.Members.filter(isNear),
    LinksDown: [],
    FullCores: (status.FullCores ?? []).filter((name) =>
      status.Members.some((member) => member.Name === name && isNear(member)),
    ),
    Space: status.Space && {
      ...status.Space,
      LowDisks: status.Space.LowDisks.filter(({ Name }) =>
        status.Members.some((member) => member.Name === Name && isNear(member)),
      ),
    },
    Groups: (status.Groups ?? []).filter(isNear),
    Origins: status.Origins.filter(isNear),
    // An empty list would mean that the datacenter was not founded.
    Zones: status.Zones.map((zone) => (isNear(zone) ? zone : { ...zone, Problem: '' })),
  };
}

export function policyWarnings({ PolicyWarnings = [] }: StatusView, isInvalid: boolean): readonly string[] {
  return [...new Set(PolicyWarnings.filter(({ Invalid }) => Invalid === isInvalid).map(({ Text }) => Text))];
}

/** Who delays the collection of tombstones, and what ends that. */
export function tombstoneNotes({
  Tombstones,
  Members,
  Groups = [],
  Zones,
  Origins,
  Gateway,
  FullCores = [],
}: StatusView): readonly string[] {
  if (Tombstones === undefined || Tombstones.Count === 0) return [];
  const silent = new Set(
    Origins.filter(({ Active, AgeMs }) => Active && (AgeMs ?? 0) > silentMs).map(({ NodeID }) => NodeID),
  );
  const holders = [
    ...Groups.filter(
      ({ ID, FailureTolerance }) => FailureTolerance < 0 && Zones.some(({ OwnerID }) => OwnerID === ID),
    ).map(
      ({ Name }) =>
        `the group ${printable(Name)}: start its servers or, if they are lost, run \`grapevine zone takeover -all-of ${printable(Name)}\``,
    ),
    ...(Tombstones.KeptForConsul > 0
      ? [
          'reverse replication: `grapevine migrate status` says why Consul lacks deletions, and `grapevine migrate finish` ends it',
        ]
      : []),
    ...Members.filter(({ State }) => State === 'failed').map(({ Name, Region }) =>
      mayBeCutOff(Members, Region)
        ? `${Name}, which may still run beyond a cut: repair the link, or start it. If it is lost, see docs/failures.md`
        : `${Name}: start it or, if it is lost, run \`grapevine force-leave ${Name}\``,
    ),
    ...Members.filter(({ State, ID }) => State === 'alive' && silent.has(ID)).map(({ Name }) =>
      FullCores.includes(Name) || FullCores.includes(Gateway.Name)
        ? `${Name}, whose log does not arrive, probably because of a full core`
        : `${Name}, whose log does not arrive: check its links, or run \`grapevine leave\` there`,
    ),
  ];
  const shown =
    holders.length > namesMax
      ? [...holders.slice(0, namesMax), `${holders.length - namesMax} more`]
      : holders;
  return shown.map(
    (holder) => `the collection of ${count(Tombstones.Count, 'tombstone')} waits for ${holder}`,
  );
}

/** Whether a whole region is unreachable, or this gateway is not on the larger side. */
function mayBeCutOff(members: readonly MemberRow[], region: string): boolean {
  const live = members.filter(({ State }) => State === 'alive' || State === 'suspect');
  const failed = members.filter(({ State }) => State === 'failed');
  return failed.length >= live.length || live.every(({ Region }) => Region !== region);
}

export function zoneName({ Prefix, ExternalNodes }: Pick<ZoneRow, 'Prefix' | 'ExternalNodes'>): string {
  if (ExternalNodes) return '(external nodes)';
  return Prefix === '' ? '(root)' : printable(Prefix);
}

function groupProblems(
  { ID, Name, Leader, Size, Servers, FailureTolerance }: GroupRow,
  { Members, Zones, Gateway, FullCores = [] }: StatusView,
): readonly string[] {
  const group = `the group ${printable(Name)}`;
  const isRemoved = (id: string): boolean => !Members.some((each) => each.ID === id && each.State !== 'left');
  const failed = Servers.flatMap((server) => (server.Alive ? [] : [server.Name])).join(', ');
  if (FailureTolerance < 0) {
    const left = Servers.filter((server) => !isRemoved(server.ID));
    if (2 * left.length > Servers.length)
      return [`${group} has no majority: start ${failed}, or see docs/failures.md`];
    const lost = `${group} has no majority, and most of its servers were removed`;
    if (Zones.some(({ OwnerID }) => OwnerID === ID))
      return [`${lost}: bring them back, or take its zones over as in docs/failures.md`];
    // Nothing depends on a group without zones and servers. It resumes if they return.
    const heir = left.find(({ Alive }) => Alive);
    return heir ? [`${lost}: run \`grapevine group dissolve ${printable(Name)} ${heir.Name}\``] : [];
  }
  if (Leader === '' && [...Servers, Gateway].some((server) => FullCores.includes(server.Name)))
    return [`${group} has no leader, probably because of a full core`];
  if (Leader === '') return [`${group} has no leader: if that lasts, check the links between its servers`];
  if (failed !== '')
    return [`${group} tolerates ${count(FailureTolerance, 'more failure')}: start ${failed}`];
  if (Servers.length < Size)
    return [`${group} has ${Servers.length} of ${Size} servers: add one to its region`];
  return [];
}

export function copyProblems(copies: readonly CopyRow[]): readonly string[] {
  return copies.flatMap(({ Home, AgeMs, Problem, Skipped, SkippedExample, ...copy }) => {
    const lines = [
      Problem !== '' && `does not advance: ${printable(Problem)}`,
      Problem === '' &&
        (AgeMs ?? 0) > copyAgeMsWorrying &&
        `is ${duration(AgeMs ?? 0)} old: ${Home} may write faster than the budget allows`,
      Skipped > 0 && `lacks ${count(Skipped, 'invalid row')}, such as ${printable(SkippedExample)}`,
    ];
    return lines.flatMap((line) =>
      line === false ? [] : `the copy of ${copyName(copy)} from ${Home} ${line}`,
    );
  });
}

function slowConsul({ Members, FullCores = [] }: StatusView): readonly string[] {
  const names = Members.flatMap(({ Name, State, Tags }) =>
    State === 'alive' && clientsTag in Tags && !FullCores.includes(Name) ? Name : [],
  );
  if (names.length === 0) return [];
  return [
    `Consul is slow or overloaded for the clients of ${names.slice(0, namesMax).join(', ')}, so the migration gives way to them: \`grapevine top\` shows the busiest`,
  ];
}

function unfinishedRestore({ RestoreLeft: left = [] }: StatusView): readonly string[] {
  if (left.length === 0) return [];
  return [`a restore has not finished ${printable(left.join(', '))}: unless it is still running, repeat it`];
}

/** A gateway with a full core misses probes over a good link. */
function linksDown({ LinksDown = [], FullCores = [], Gateway }: StatusView): readonly string[] {
  const names = FullCores.includes(Gateway.Name) ? [] : LinksDown.filter((name) => !FullCores.includes(name));
  if (names.length === 0) return [];
  const shown = names.slice(0, namesMax).join(', ') + (names.length > namesMax ? ', …' : '');
  return [
    `the link from ${Gateway.Name} to ${shown} is down, so requests that need it fail: check routes and firewalls`,
  ];
}

function massFailure({ MassFailureHosts: hosts = 0 }: StatusView): readonly string[] {
  if (hosts === 0) return [];
  return [
    `${hosts} light agents fell silent at once, and keep their last state for 5 minutes: this gateway may be too busy to hear them`,
  ];
}

function hostsLackingToken({ HostsLackingToken: hosts = [] }: StatusView): readonly string[] {
  if (hosts.length === 0) return [];
  const names = hosts.slice(0, 20).join(', ') + (hosts.length > 20 ? ` and ${hosts.length - 20} more` : '');
  return [
    `the agent token of these hosts was deleted or lacks node:write, so they publish only the states of their checks: ${names}. Set acl.tokens.agent there`,
  ];
}

function plaintextHosts({ PlaintextHosts: hosts = [] }: StatusView): readonly string[] {
  if (hosts.length === 0) return [];
  const names =
    hosts.slice(0, namesMax).join(', ') +
    (hosts.length > namesMax ? ` and ${hosts.length - namesMax} more` : '');
  return [
    `light agents with verify_outgoing send tokens to this gateway over plain HTTP: ${names}. Give them https:// addresses in grapevine.gateways`,
  ];
}

function isLagging(
  { Active, Missing, AgeMs, NodeID }: OriginRow,
  { Members, Groups = [] }: StatusView,
): boolean {
  const isLive =
    Members.some(({ ID, State }) => ID === NodeID && State === 'alive') ||
    Groups.some(({ ID, Leader }) => ID === NodeID && Leader !== '');
  return Active && isLive && Missing > 0 && (AgeMs ?? 0) > lagMsMin;
}

function problemsOf(status: StatusView, nowMs: number): readonly string[] {
  const { Members, Zones, Origins, Conflicts, Quarantined, Divergence } = status;
  const failed = Members.filter(({ State }) => State === 'failed').map(({ Name }) => Name);
  const lagging = Origins.filter((origin) => isLagging(origin, status));
  const others = Origins.filter((origin) => !lagging.includes(origin));
  // Under load some entries are always on their way.
  const behind = others.filter(({ Missing, AgeMs }) => Missing > 0 && (AgeMs ?? Infinity) > lagMsMin).length;
  // After either side has started or returned, the first proof takes an exchange of heartbeats.
  const justMet = new Set(
    Members.filter(
      ({ State, Since }) => State === 'alive' && nowMs - (parseGoTime(Since) ?? 0) < ageMsWorrying,
    ).map(({ ID }) => ID),
  );
  const old = others.filter(
    ({ Active, AgeMs, NodeID }) => Active && (AgeMs ?? Infinity) > ageMsWorrying && !justMet.has(NodeID),
  ).length;
  return [
    ...(status.Waiting && Zones.length > 0 ? [`${status.Gateway.Name} waits: ${status.Waiting}`] : []),
    ...(Zones.length === 0
      ? ['no zone is known: this datacenter was not founded, or this gateway has not joined it']
      : []),
    ...Zones.filter(({ Problem }) => Problem !== '').map(
      (zone) => `writes to ${zoneName(zone)} are refused: ${zone.Problem}`,
    ),
    ...(failed.length === 0
      ? []
      : [
          `${count(failed.length, 'gateway')} failed: ${failed.slice(0, 5).join(', ')}${failed.length > 5 ? ', …' : ''}`,
        ]),
    ...lagging
      .slice(0, namesMax)
      .map(
        ({ Node, NodeID, Region, AgeMs, Missing }) =>
          `this gateway's copy of what ${printable(Node)} (region ${printable(Region)}) writes lags by ${duration(AgeMs ?? 0)}, ` +
          `or ${count(Missing, 'log entry', 'log entries')}: reads of it are stale, and requests that need all of it may fail. ` +
          `It catches up by itself; if it does not, slow that writer down or ${againstLag(status, NodeID, Region)}`,
      ),
    ...(behind === 0
      ? []
      : [`entries of ${count(behind, 'writer')} are missing at this gateway, and are being fetched`]),
    ...(old === 0
      ? []
      : [
          `${count(old, 'writer')} silent for more than ${duration(ageMsWorrying)}: reads at this gateway may be stale`,
        ]),
    ...(Conflicts === 0
      ? []
      : [
          `${count(Conflicts, 'write')} left behind by a takeover: \`grapevine zone conflicts\`, and -drop once they are dealt with`,
        ]),
    ...(Quarantined === 0
      ? []
      : [`${count(Quarantined, 'record')} quarantined: GET /v1/grapevine/quarantine`]),
    ...(Divergence.Found === 0
      ? []
      : [
          `state differed from a peer's ${count(Divergence.Found, 'time')}, ` +
            `${count(Divergence.Repaired, 'register')} repaired${Divergence.Last === null ? '' : `, last ${Divergence.Last}`}`,
        ]),
  ];
}

/** A gateway with CPU to spare waits for the link to a writer in another region. */
function againstLag(
  { Gateway, Members, Groups = [], FullCores = [] }: StatusView,
  writerId: string,
  region: string,
): string {
  const servers =
    Groups.find(({ ID }) => ID === writerId)?.Servers ?? Members.filter(({ ID }) => ID === writerId);
  const full = servers.find(({ Name }) => FullCores.includes(Name));
  if (full !== undefined) return `give ${full.Name} more CPU`;
  return region === Gateway.Region || FullCores.includes(Gateway.Name)
    ? 'give this gateway more CPU'
    : `give the link from region ${printable(region)} to ${printable(Gateway.Region)} more bandwidth`;
}
