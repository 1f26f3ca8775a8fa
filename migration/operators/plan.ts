import { autopilotDefaults } from '../../compat/wire/autopilot.ts';
import { coversSettings, settingsPrefix, smallIndexesAdvice } from '../../compat/http/small-indexes.ts';
import { uncopiedState } from '../consul/read/uncopied-state.ts';
import { isJsonObject, type JsonObject } from '../../compat/wire/go-json.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { forEach } from '../../src/kernel/steps.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { defaultTokenAdvice } from '../acl/verdicts-gate.ts';
import type { ConsulSettings } from '../calls/table.ts';
import { readConsulSettings } from '../consul/read/read-settings.ts';
import { settingsBlock } from '../consul/rules/agent-settings.ts';
import { keyOddities } from '../consul/rules/key-rules.ts';
import { readAclWarnings } from '../once/acl-warnings.ts';
import { screenKv } from '../replication/rules/screening.ts';
import { bodyText, metaOf } from '../consul/read/consul-requests.ts';
import { decodeObjects, stringOf } from '../consul/read/decode.ts';
import { defaultBounds } from '../consul/read/http-consul-reader.ts';
import { queriesPath } from '../consul/read/read-queries.ts';
import { nameOfQuery } from '../consul/rules/prepared-query.ts';
import { unkeptLines } from './unkept-entries.ts';
import { queryRemark } from '../consul/rules/query-remarks.ts';
import { LeafSizer, namesOfReader, planLeaves } from '../consul/read/plan-leaves.ts';
import type { PlannedLeaf } from '../consul/rules/leaves.ts';
import { copiedValueBytesMax, shownName } from '../consul/rules/uncopied-keys.ts';
import type { UsageSummary } from '../report/usage/usage-model.ts';
import { plural } from '../../compat/text/format.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { missingRights } from '../reverse/permissions.ts';
import { mayReadPolicies, readSourceAcl } from '../acl/read-acl.ts';
import { readSourceTraits } from '../gates/source-gates.ts';
import type { SettingsStatus } from '../status.ts';
import { datacenterText, readFederation } from '../gates/federation.ts';
import { isDnsTokenless, readLeftBehind, readUnswapped } from '../gates/left-behind.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { isTrial, type SourceContext } from '../ports/parts.ts';
import { readingForecast, type ConsulLink } from '../replication/forecast.ts';
import { watchesAtBest } from '../consul/proxy/source-proxy.ts';
import { closedPortsText } from '../status-troubles.ts';
import { nameless, naming, type Naming } from '../ports/naming.ts';
import { judgeRows, type Gate } from '../gates/gates.ts';

/** A key with the session that holds its lock. The session's fields are empty where the token may not read it. */
export interface PlannedLock {
  readonly key: string;
  readonly node: string;
  readonly sessionName: string;
  readonly ttl: string;
  /** Whether a Consul client agent runs on the node, so that a swap ends the session. */
  readonly endsInSwap: boolean;
}

/** What there is to move at Consul, as far as the gateway's token may see it. */
export interface Plan {
  readonly source: { readonly address: string; readonly datacenter: string; readonly version: string };
  /** Consul's access control and what the gateways make of it, in sentences. */
  readonly access: readonly string[];
  readonly keys: number;
  /** Bytes of all values. */
  readonly bytesEstimated: number;
  /** What was read: everything that the token may see. */
  readonly sample: { readonly keys: number; readonly bytes: number; readonly tookMs: number };
  /** How many keys begin with the same first part; the largest first. */
  readonly prefixes: readonly { readonly prefix: string; readonly keys: number }[];
  readonly services: number;
  readonly nodes: number;
  readonly sessions: number;
  readonly preparedQueries: number;
  /** `some`: the first hundred, beginning with those that a swap releases. */
  readonly locks: { readonly count: number; readonly some: readonly PlannedLock[] };
  /** What steps need that is not so yet, in the order of the steps. */
  readonly needs: readonly { readonly phase: Phase; readonly what: string }[];
  /** Lines of HCL that give the gateways the settings of Consul's servers. */
  readonly settings: readonly string[];
  /** What no step moves, and what to do about it. */
  readonly leftBehind: readonly string[];
  /** The same lines without names, for a token that may not read those. `shownTo` removes them. */
  readonly redacted: Pick<Plan, 'access' | 'needs' | 'leftBehind'>;
  /** The other datacenters of Consul's federation and their state, a line each. */
  readonly datacenters: readonly string[];
  /** Who uses which keys, and the zones that would suit them. The gateway that was asked adds it. */
  readonly usage?: UsageSummary;
  /** What is odd about keys: how often, and a few of them. */
  readonly remarks: readonly {
    readonly what: string;
    readonly count: number;
    readonly some: readonly string[];
  }[];
  /** Endpoints that clients used through the gateways and that the gateways refuse, with how often. */
  readonly refusedEndpoints: Readonly<Record<string, number>>;
  /** Some hosts that have called each of them. */
  readonly refusedEndpointHosts?: Readonly<Record<string, readonly string[]>> | undefined;
  readonly backfillMsEstimated: number;
  /** What replication will read from Consul, in sentences. */
  readonly reads: readonly string[];
  /** What the token may not see, and what could not be read. */
  readonly blind: readonly string[];
}

type Need = Naming & { readonly phase: Phase };

/** What a response should come to, and the most keys in one. Guesses: a cluster in use can bear them, one after the other. */
const bytesAim = 1024 * 1024;
const namesMax = 4096;
const prefixesShown = 20;
const someShown = 5;
const locksShown = 100;

/** How many keys were read, of how many that are known by now. */
export interface PlanProgress {
  readonly done: number;
  readonly total: number;
}

/** A line of `Plan.blind`. */
export interface BlindSpot {
  readonly text: string;
  /** If omitted: it is about keys, the catalog or Consul itself. `denied`: the token lacks `query:read`. */
  readonly queries?: 'denied' | 'incomplete' | undefined;
}

/** Reads all keys, one list after the other. Adds to `blind` what it could not see. */
export async function planMigration(
  context: SourceContext,
  refusedEndpoints: Readonly<Record<string, number>>,
  onProgress: (progress: PlanProgress) => void = () => undefined,
  onEntry: (entry: KvEntry) => void = () => undefined,
  blind: BlindSpot[] = [],
): Promise<Plan> {
  const { gateway } = context;
  const { reader } = context.consul;
  const tried = async <T>(
    what: string,
    work: () => Promise<T>,
    otherwise: T,
    spot?: Partial<BlindSpot>,
  ): Promise<T> => {
    try {
      return await work();
    } catch (error) {
      blind.push({ ...spot, text: `${what}: ${errorText(error)}` });
      return otherwise;
    }
  };
  const self = await tried('agent/self', () => reader.self(), {
    datacenter: '',
    nodeName: '',
    version: '',
    aclsEnabled: false,
  });
  const remarks = new Map<string, { count: number; some: string[] }>();
  const note = (what: string, key: string): void => {
    const known = remarks.get(what) ?? { count: 0, some: [] };
    known.count += 1;
    if (known.some.length < someShown) known.some.push(key);
    remarks.set(what, known);
  };
  let [keys, nameBytes] = [0, 0];
  const byPrefix = new Map<string, number>();
  const sample = { keys: 0, bytes: 0, tookMs: 0 };
  const locks: Pick<KvEntry, 'key' | 'session'>[] = [];
  let total = 0;
  const sizer = new LeafSizer(bytesAim, namesMax);
  const startMs = gateway.clock.monoMs();
  const look = (entry: KvEntry): void => {
    onEntry(entry);
    sample.keys += 1;
    sample.bytes += entry.value.length;
    if (entry.session !== '') locks.push({ key: entry.key, session: entry.session });
    const oddities = new Set<string>(keyOddities(entry.key));
    for (const remark of screenKv(entry, copiedValueBytesMax).remarks)
      if (!oddities.has(remark)) note(remark, shownName(entry.key));
  };
  const countName = (name: string): void => {
    nameBytes += name.length + 3;
    const first = name.slice(0, name.indexOf('/') + 1);
    byPrefix.set(first, (byPrefix.get(first) ?? 0) + 1);
    for (const oddity of keyOddities(name)) note(oddity, shownName(name));
  };
  const readRegion = async ({ prefix, tree, names }: PlannedLeaf): Promise<void> => {
    const answer = tree ? await reader.list(prefix) : undefined;
    if (answer?.kind === 'list') {
      sizer.learn(answer.entries.length, answer.bytes);
      if (answer.meta.filtered)
        blind.push({ text: `the token sees only some of the keys below ${JSON.stringify(prefix)}` });
      await scheduler.run('planning a migration', forEach(answer.entries, look));
      return;
    }
    for (const name of names) {
      const read = await reader.get(name);
      if (read.kind === 'read' && read.entry !== null) look(read.entry);
    }
  };
  await tried(
    'keys',
    async () => {
      const regions = planLeaves('', [namesOfReader(reader)], sizer.namesMax, (many) => (total += many));
      for await (const region of regions) {
        keys += region.names.length;
        await tried(`keys below ${JSON.stringify(region.prefix)}`, () => readRegion(region), undefined);
        onProgress({ done: keys, total: Math.max(keys, total) });
        await scheduler.run('planning a migration', forEach(region.names, countName));
      }
    },
    undefined,
  );
  sample.tookMs = Math.round(gateway.clock.monoMs() - startMs);
  const listed = await tried('catalog', () => reader.nodes(), undefined);
  const nodes = listed?.names ?? [];
  if (listed?.meta.filtered === true) blind.push({ text: 'the token sees only some of the nodes' });
  const sessions = await tried('sessions', () => reader.sessions(), []);
  const services = await tried('services', () => countServices(context, blind), 0);
  const queries = await tried('prepared queries', () => readQueries(context, blind), [], {
    queries: 'incomplete',
  });
  for (const query of queries) {
    const remark = queryRemark(query);
    if (remark !== undefined) {
      note(remark, nameOfQuery({ id: stringOf(query, 'ID'), name: stringOf(query, 'Name') }));
    }
  }
  const readChecks = async (): Promise<number> =>
    (await context.consul.requests.getWhole('/v1/health/state/any?stale', defaultBounds.other)).body.length;
  const checksBytes = await tried('checks', readChecks, 0);
  const federation = await readFederation(context);
  const settings = await readConsulSettings(context.consul, context.settings.server !== undefined);
  const [sourceTraits, leftBehind] = [
    await readSourceTraits(context),
    await readLeftBehind(context, gateway.view),
  ];
  const dnsTokenless = isDnsTokenless(context) ? [gateway.nodeName] : [];
  const gates = judgeRows(({ inPlan }) =>
    inPlan?.({ to: 'cutover', sourceTraits, federation, leftBehind, dnsTokenless }),
  ).filter(({ state, warns }) => state !== 'green' || warns);
  const unfit = gates.filter(({ passedBy }) => passedBy === 'nothing');
  const share = sample.keys === 0 ? 0 : keys / sample.keys;
  const access = await tried('access control', () => describeAccess(context), []);
  const needs = [
    ...settingsNeeds(settings),
    ...unfit.map((gate): Need => ({ phase: 'mirror', ...lineOf(gate) })),
    ...(byPrefix.has(settingsPrefix) && !coversSettings(context.settings.smallIndexPrefixes?.())
      ? [{ phase: 'local-reads', ...nameless(smallIndexesAdvice) } as const]
      : []),
    ...(await needsOf(context, {
      locks: locks.length,
      prefixes: [...byPrefix.keys()].slice(0, prefixesShown),
      acl: self.aclsEnabled,
    })),
  ];
  const left = [
    ...gates.filter((gate) => !unfit.includes(gate)).map(lineOf),
    ...(
      await uncopiedState(
        context.consul,
        context.settings.autopilot ?? autopilotDefaults,
        context.settings.server !== undefined,
      )
    ).map(nameless),
    ...(await tried('the fields of the catalog', () => unkeptLines(reader, { sessions, queries }), [])),
  ];
  const lines = (form: keyof Naming): Plan['redacted'] => ({
    access: [...new Set(access.map((line) => line[form]))],
    needs: needs.map((need) => ({ phase: need.phase, what: need[form] })),
    leftBehind: left.map((line) => line[form]),
  });
  return {
    source: { address: reader.address, datacenter: self.datacenter, version: self.version },
    ...lines('detail'),
    redacted: lines('redacted'),
    keys,
    bytesEstimated: Math.round(sample.bytes * share),
    sample,
    prefixes: [...byPrefix]
      .map(([prefix, count]) => ({ prefix, keys: count }))
      .toSorted((a, b) => b.keys - a.keys)
      .slice(0, prefixesShown),
    services,
    nodes: nodes.length,
    sessions: sessions.length,
    preparedQueries: queries.length,
    locks: { count: locks.length, some: await describeLocks(context, locks, sessions) },
    settings: settings.kind === 'read' ? settingsBlock(settings.allDepartures) : [],
    datacenters: federation.ok ? federation.value.map(datacenterText) : [],
    remarks: [...remarks].map(([what, { count, some }]) => ({ what, count, some })),
    refusedEndpoints,
    // Reading takes the time: entries are stored while the next ones are read.
    backfillMsEstimated: Math.round(sample.tookMs * share),
    reads: readingForecast(
      { keys, nameBytes, valueBytes: sample.bytes * share, services, checksBytes },
      linkOf(context),
    ),
    blind: blind.map(({ text }) => text),
  };
}

function lineOf({ detail, redacted = detail }: Gate): Naming {
  return { detail, redacted };
}

/** `grapevine assess` has no gateway, and assumes the default limits. Consul speaks HTTP/2 on its HTTPS port. */
function linkOf({ consul, settings }: SourceContext): ConsulLink {
  const { requestsPerSecondMax = 200, connectionsMax = 64 } = settings.source ?? {};
  return {
    requestsPerSecondMax,
    watchesMax: Math.max(
      consul.watchesMax,
      watchesAtBest(connectionsMax, consul.address.startsWith('https:')),
    ),
  };
}

async function describeLocks(
  context: SourceContext,
  locks: readonly Pick<KvEntry, 'key' | 'session'>[],
  sessions: readonly JsonObject[],
): Promise<readonly PlannedLock[]> {
  if (locks.length === 0) return [];
  const byId = new Map(sessions.map((each) => [stringOf(each, 'ID'), each]));
  // `leftBehind` says so if the agents cannot be read.
  const agents = await readUnswapped(context, context.gateway.view);
  const clients = new Set(agents.ok ? agents.value.clients : []);
  return locks
    .map(({ key, session: id }) => {
      const session = byId.get(id) ?? {};
      const node = stringOf(session, 'Node');
      const [sessionName, ttl] = [stringOf(session, 'Name'), stringOf(session, 'TTL')];
      return { key, node, sessionName, ttl, endsInSwap: clients.has(node) };
    })
    .toSorted((a, b) => Number(b.endsInSwap) - Number(a.endsInSwap))
    .slice(0, locksShown);
}

/** Clients notice these as soon as they use a gateway. */
function settingsNeeds(settings: ConsulSettings): readonly Need[] {
  const phase = 'passthrough';
  if (settings.kind !== 'read') {
    const unread = "compare the settings of Consul's servers yourself, because they could not be read";
    return [{ phase, ...naming((mark) => `${unread}: ${mark(settings.why)}`) }];
  }
  if (!settings.hasDefaultToken) return [];
  return [{ phase, ...nameless(`Consul's server has a default token. ${defaultTokenAdvice}`) }];
}

/** The plan with only those settings that the gateways lack. */
export function withMissingSettings(
  plan: Plan,
  { missing, advised = [], unchecked, closedPorts }: SettingsStatus,
): Plan {
  const ports = closedPorts ? [{ phase: 'local-reads', what: closedPortsText(closedPorts) } as const] : [];
  const { needs, redacted } = plan;
  return {
    ...plan,
    needs: [...needs, ...ports],
    redacted: { ...redacted, needs: [...redacted.needs, ...ports] },
    ...(unchecked.length === 0 && { settings: settingsBlock([...missing, ...advised]) }),
  };
}

const balancerText =
  'let load balancers keep each client at one gateway ("balance source" in HAProxy). Until "grapevine migrate finish", each gateway ' +
  'shows another index for a copied key. With round robin, clients such as Spring Cloud then reload again and again without a change';

/** What is to be done before a step, beside what its gates tell when it is there. */
async function needsOf(
  context: SourceContext,
  {
    locks,
    prefixes,
    acl,
  }: { readonly locks: number; readonly prefixes: readonly string[]; readonly acl: boolean },
): Promise<readonly Need[]> {
  const { consul, phases } = context;
  const needs: Need[] = [];
  if (!isTrial(context)) needs.push({ phase: 'local-reads', ...nameless(balancerText) });
  if (locks > 0) {
    const what = `${plural(locks, 'lock')} held: each holder must use a gateway or a swapped host by then. The cutover keeps these locks, and so does a swap of the holder's host with -keep-node`;
    needs.push({ phase: 'cutover', ...nameless(what) });
  }
  if (!acl || isTrial(context)) return needs;
  const lacking = new Set<string>();
  const moved = [
    ...new Set([...prefixes, ...phases.rules.filter(({ of }) => of === 'kv').map(({ prefix }) => prefix)]),
  ];
  for (const prefix of moved) {
    for (const rule of (await missingRights(consul, 'kv', prefix)) ?? []) lacking.add(rule);
  }
  for (const rule of (await missingRights(consul, 'catalog', '')) ?? []) lacking.add(rule);
  for (const rule of lacking) {
    needs.push({
      phase: 'cutover',
      ...naming(
        (mark) => `a rollback needs ${mark(rule)} for the migration token, if those keys are migrated`,
      ),
    });
  }
  return needs;
}

async function countServices({ consul }: SourceContext, blind: BlindSpot[]): Promise<number> {
  const answer = await consul.ask({ method: 'GET', path: '/v1/catalog/services' });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200) throw new Error(`${answer.status} ${answer.body.toString().slice(0, 200)}`);
  if (metaOf(answer).filtered) blind.push({ text: 'the token sees only some of the services' });
  const body: unknown = JSON.parse(answer.body.toString());
  return typeof body === 'object' && body !== null && isJsonObject(body as never)
    ? Object.keys(body).length
    : 0;
}

/** Adds to `blind` which of them the token may not see: a Consul may not say so. */
async function readQueries({ consul }: SourceContext, blind: BlindSpot[]): Promise<readonly JsonObject[]> {
  const { requests } = consul;
  const answer = await requests.getWhole(queriesPath, defaultBounds.other);
  const needed = [
    { Resource: 'query', Segment: '', Access: 'read' },
    { Resource: 'acl', Segment: '', Access: 'write' },
  ];
  const told = await requests.authorize(needed, defaultBounds.other);
  if (told.kind === 'answer' && told.status === 200) {
    const allowed = requests.decode(decodeObjects(bodyText(told)), queriesPath);
    const [mayRead, mayAll] = allowed.map(({ Allow }) => Allow === true);
    if (mayRead === false)
      blind.push({ text: 'prepared queries: the token lacks query:read', queries: 'denied' });
    else if (mayAll === false) {
      blind.push({
        text: 'prepared queries without a name, and tokens of prepared queries: the token lacks acl:write',
        queries: 'incomplete',
      });
    }
  }
  return requests.decode(decodeObjects(bodyText(answer)), queriesPath);
}

async function describeAccess({ consul }: SourceContext): Promise<readonly Naming[]> {
  const acl = await readSourceAcl(consul);
  if (acl === 'off') return [nameless('Consul has no ACLs: whoever reaches a gateway may read and write.')];
  const enforced =
    `Consul has ACLs, and ${acl === 'deny' ? 'denies' : 'allows'} what no rule names. The gateways enforce them, ` +
    'also after a cutover.';
  if (await mayReadPolicies(consul)) {
    const warnings = await readAclWarnings(consul);
    const redacted = `The plan has ${plural(warnings.length, 'warning')} about policies or logins, which a token with acl:read is shown.`;
    return [nameless(enforced), ...warnings.map((line) => ({ detail: `${line}.`, redacted }))];
  }
  return [
    enforced,
    'The migration token lacks acl:read. Until it has that permission, Consul responds instead of the gateways, ' +
      'and services cannot be registered at them.',
  ].map(nameless);
}
