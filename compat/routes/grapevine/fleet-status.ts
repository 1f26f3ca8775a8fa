import { zonesInScope } from '../../fleet/zones-in-scope.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { authorityOf } from '../../../src/state/migration/phases.ts';
import { phaseRules, PhaseTable } from '../../../src/state/migration/rules.ts';
import { sourceIndexOf } from '../../../src/state/migration/source-index.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import { decodeKv } from '../../../src/state/values.ts';
import { groupRow, memberRow, originRow, zoneRow } from '../../fleet/fleet-json.ts';
import { leaderAddress, rootLeaderId } from '../../fleet/root-zone.ts';
import { goTimeMs } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import type { RouteContext } from '../context.ts';
import { sortedZones } from './zones.ts';
import { lacks, needsOperator } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';
import { copyRows } from './sharing-port.ts';
import { statusProblems } from './status-problems.ts';
import { cutsOf } from '../../incident/clients/cut-costs.ts';
import { partsLeft } from '../../../src/state/restore/parts.ts';
import { fullCores } from '../../fleet/full-cores.ts';

/** GET /v1/grapevine/members — the gateways of the LAN pool; with `?wan` those of all datacenters. */
function membersRoute({ query }: ApiRequest, { agent }: RouteContext): RouteResult {
  const { fleet } = agent;
  const pool = query.has('wan') ? 'wan' : 'lan';
  const { id } = fleet.self(pool).facts;
  const rows = fleet.members(pool).map((view) => memberRow(view, id));
  return json(
    rows.toSorted((a, b) => (a.Name < b.Name ? -1 : 1)),
    query.has('pretty'),
  );
}

/** Reverse replication normally confirms a deletion well within this time. */
const reverseLagMs = 60_000;

/** How many tombstones are older than that, and still needed by it. */
function keptForConsul({ view, fleetMs, tombstonesNeededFrom }: RouteContext): number {
  const [from = Infinity, to] = [tombstonesNeededFrom?.(), (fleetMs() - reverseLagMs) * 1000];
  return from < to ? view.tombstoneCount(to) - view.tombstoneCount(from + 1) : 0;
}

/** GET /v1/grapevine/status — the state of the fleet as this gateway sees it. `?cuts` also asks all gateways what their clients need. */
function statusRoute({ query, caller }: ApiRequest, context: RouteContext): RouteResult {
  const { agent, gateway, view } = context;
  const { fleet } = agent;
  const self = fleet.self('lan');
  const { totals, queues, healthScore, divergence, conflicts, quarantined } = fleet.counters();
  const status = {
    ClusterID: fleet.clusterId,
    Gateway: { ...memberRow(self, self.facts.id), Version: gateway.version },
    Leader: leaderAddress(fleet, rootLeaderId(fleet)),
    Regional: fleet.isRegional,
    Waiting: fleet.waiting,
    Members: fleet.members('lan').map((member) => memberRow(member, self.facts.id)),
    Zones: sortedZones(fleet).map(zoneRow),
    Groups: fleet.groups.list().map(groupRow),
    Origins: fleet.origins().map(originRow),
    Index: Math.max(1, ...Object.values(Kind).map((kind) => view.tableIndex(kind))),
    HealthScore: healthScore,
    FullCores: fullCores(fleet),
    LinksDown: fleet.linksDown(),
    WrongClocks: fleet.wrongClocks().map(({ name, offsetMs }) => ({
      Name: name,
      OffsetMs: offsetMs,
    })),
    Queues: queues.map(({ name, length, lengthMax, dropped }) => ({
      Name: name,
      Length: length,
      LengthMax: lengthMax,
      Dropped: dropped,
    })),
    Conflicts: conflicts,
    Quarantined: quarantined,
    Divergence: {
      Found: divergence.found,
      Repaired: divergence.repaired,
      Last: divergence.lastMs === 0 ? null : goTimeMs(divergence.lastMs),
    },
    Totals: totals,
    Tombstones: { Count: view.tombstoneCount(), KeptForConsul: keptForConsul(context) },
    CertificateWarnings: context.certificateWarnings?.() ?? [],
    AccessProblem: context.accessProblem?.() ?? null,
    InPlace: context.isInPlace === true,
    Space: context.space?.(),
    RestoreLeft: partsLeft(view),
    Copies: copyRows(view, context.sharing),
    MassFailureHosts: context.lightAgents?.attachments.inMassFailure ?? 0,
    PlaintextHosts: (context.lightAgents?.attachments.violatingTls ?? []).map((node) =>
      caller.permissions.allows('node', node, 'read') ? node : '<hidden>',
    ),
    HostsLackingToken: (context.lightAgents?.lackingToken ?? []).map((node) =>
      caller.permissions.allows('node', node, 'read') ? node : '<hidden>',
    ),
    PolicyWarnings: (context.acl?.policyWarnings() ?? []).map(({ text, isInvalid }) => ({
      Text: caller.permissions.allowsPlain('acl', 'read')
        ? text
        : 'a policy may not mean what it says: ask with acl:read to see which',
      Invalid: isInvalid,
    })),
  };
  const body = { ...status, Problems: statusProblems(status, context.fleetMs()) };
  if (!query.has('cuts') || context.incidents === undefined) return json(body, query.has('pretty'));
  const reply = context.incidents
    .dependencies()
    .then((told) => context.scheduler.run('finding the cost of cuts', cutsOf(view, fleet, told, caller)))
    .then((Cuts) => json({ ...body, Cuts }, query.has('pretty')));
  return { kind: 'deferred', reply };
}

/** GET /v1/grapevine/why/kv/:key — who wrote the value of a key, who owns the key, and how fresh this replica is. */
function whyRoute({ rest: key, query, caller }: ApiRequest, context: RouteContext): RouteResult {
  if (key === '') return failure(400, 'Missing key name');
  const refusal = lacks(caller, 'key', 'read', key);
  if (refusal !== undefined) return refusal;
  const { view, agent } = context;
  const { fleet } = agent;
  const scope = { kind: 'key', key } as const;
  const row = view.get(Kind.kv, key);
  const zone = zonesInScope(fleet.zones(), scope)[0];
  const writer = row === undefined ? undefined : fleet.writer(row.origin);
  const { knownLeader, lastContactMs } = fleet.freshness(scope);
  const logs = fleet.origins().filter(({ nodeId }) => nodeId === zone?.ownerId);
  const kv = row?.value ? decodeKv(row.value) : undefined;
  const sourceIndex = row && sourceIndexOf(new Zones(readGrants(view)), row);
  const rule = new PhaseTable(phaseRules(view)).ofKey(key);
  const why = {
    Key: key,
    Exists: kv !== undefined,
    Deleted: row !== undefined && row.value === null,
    Bytes: kv?.value.length ?? null,
    Flags: kv?.flags ?? null,
    Session: kv?.session ?? '',
    LockIndex: kv?.lockIndex ?? null,
    CreateIndex: row?.born ?? null,
    ModifyIndex: row?.modifyIndex ?? null,
    Version:
      row === undefined
        ? null
        : {
            Term: row.term,
            Timeline: row.timeline,
            Stamp: row.stamp,
            // What a Consul wrote has its ModifyIndex for a stamp, not a time.
            Written: sourceIndex === undefined ? goTimeMs(Math.floor(row.stamp / 1000)) : null,
          },
    Writer:
      row === undefined
        ? null
        : {
            Node: writer?.node ?? '',
            NodeID: writer?.nodeId ?? '',
            Region: writer?.region ?? '',
            Origin: writer?.origin ?? '',
            Seq: row.seq,
          },
    Zone: zone === undefined ? null : zoneRow(zone),
    /** The phase of its migration; '' where none is about it. */
    Phase: rule?.phase ?? '',
    /** The Consul that is migrated owns the key, not the owner of its zone. */
    DecidedBySource: rule !== undefined && authorityOf(rule.phase) === 'source',
    KnownLeader: knownLeader,
    LastContactMs: lastContactMs,
    OwnerLogs: logs.map(originRow),
    Behind: fleet
      .origins()
      .filter(({ missing }) => missing > 0)
      .map(originRow),
  };
  return json(why, query.has('pretty'));
}

const own = { common: 'none', guard: needsOperator, state: 'differs' } as const satisfies Partial<Route>;
const note = "Grapevine's own, not Consul's: the fleet as this gateway sees it.";

export const fleetStatusRoutes: readonly Route[] = [
  { path: '/v1/grapevine/members', methods: { GET: membersRoute }, ...own, note },
  { path: '/v1/grapevine/status', methods: { GET: statusRoute }, ...own, note },
  { path: '/v1/grapevine/why/kv/', methods: { GET: whyRoute }, ...own, note },
];
