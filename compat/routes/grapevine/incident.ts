import { errorText } from '../../../src/kernel/error-text.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import { allChecksOfNode, IndexMax, instancesOf, withChecks } from '../../../src/state/catalog/reads.ts';
import { authorityOf } from '../../../src/state/migration/phases.ts';
import { phaseRules } from '../../../src/state/migration/rules.ts';
import type { Row, Snapshot } from '../../../src/state/store.ts';
import { denied, lacks, needsOperator, needsRule, withoutDefault, Visible } from '../../acl/permissions.ts';
import type {
  CheckHistoryBody,
  KeyHistoryBody,
  PurgeBody,
  TopBody,
  TopRow,
  UsersBody,
} from '../../incident/bodies.ts';
import { usagePrefix } from '../../incident/clients/usage.ts';
import { sumUsers } from '../../incident/clients/users.ts';
import type { IncidentPort } from '../../incident/incident-port.ts';
import { readKeyHistory } from '../../incident/key-history.ts';
import { fullCoreNotes, seesPrefix, sumRecentCounts } from '../../incident/top.ts';
import { failure, json, type ApiRequest, type Reply } from '../../wire/http.ts';
import type { ReadScope } from '../../wire/read-scope.ts';
import type { RouteContext } from '../context.ts';
import type { Handler, Route } from '../route.ts';
import { behindMs } from '../../incident/check-history.ts';
import { fullCores } from '../../fleet/full-cores.ts';

const [limitDefault, limitMax] = [20, 1000];
const describedMax = 50;

function withIncidents(
  work: (request: ApiRequest, port: IncidentPort, context: RouteContext) => Promise<Reply>,
): Handler {
  return (request, context) => {
    if (context.incidents === undefined) return failure(501, 'This gateway keeps no history');
    if (!['', context.gateway.datacenter].includes(request.query.get('dc')))
      return failure(400, 'Only the gateways of that datacenter know this: ask one of them');
    return { kind: 'deferred', reply: work(request, context.incidents, context) };
  };
}

/** Consul shows nobody an overwritten or deleted value, so the default policy does not open the history. */
const needsKey = needsRule(({ caller, rest }) => lacks(caller, 'key', 'write', rest));

/** GET /v1/grapevine/history/kv/:key — the changes of a key. With `?recurse`, the last change of each key below a prefix. */
const historyRoute = withIncidents(async (request, port, context) => {
  const { rest: key, query } = request;
  const caller = withoutDefault(request.caller);
  const { nodeName } = context.gateway;
  const isPrefix = query.has('recurse');
  const limit = Number(query.get('limit') || limitDefault);
  const version = query.has('version') ? Number(query.get('version')) : undefined;
  if (key === '' && !isPrefix) return failure(400, 'Missing key name');
  if (!Number.isInteger(limit) || limit < 1 || limit > limitMax)
    return failure(400, `The limit must be a number from 1 to ${limitMax}`);
  if (version !== undefined && (isPrefix || !Number.isSafeInteger(version)))
    return failure(400, 'A version must be a number from the history of one key');
  const refusal = isPrefix ? undefined : needsKey(request, context);
  if (refusal !== undefined) return refusal;
  if (port.keys === undefined) return failure(501, offText(nodeName));
  const read = await readKeyHistory(port.keys, context.view, { key, isPrefix, version, limit, caller }).catch(
    errorText,
  );
  if (typeof read === 'string') return failure(500, `The history of ${nodeName} cannot be read: ${read}`);
  const tokens = read.Changes.flatMap(({ Author }) => (typeof Author === 'string' ? [] : Author.Token));
  const described = await descriptionsOf(tokens, request, port);
  const body: KeyHistoryBody = {
    Server: nodeName,
    ...read,
    Changes: read.Changes.map(({ Author, ...change }) => ({
      ...change,
      Author: typeof Author === 'string' ? Author : { ...Author, ...described.get(Author.Token) },
    })),
    Notes: [
      ...behindNotes(context, isPrefix ? { kind: 'prefix', prefix: key } : { kind: 'key', key }),
      ...read.Notes,
    ],
  };
  return json(body, query.has('pretty'));
});

function offText(server: string): string {
  return (
    `The history of keys is off at ${server}. To turn it on, add \`grapevine { history { enabled = true } }\` to the ` +
    'configuration of every server, and restart them one at a time. They then keep overwritten and deleted values on their disks.'
  );
}

/** DELETE /v1/grapevine/history/kv/:prefix?recurse — removes the history below a prefix at all gateways. */
const purgeRoute = withIncidents(async (request, port, context) => {
  const { rest: prefix, query, caller } = request;
  const refusal = needsRule(needsOperator)(request, context);
  if (refusal !== undefined) return refusal;
  if (!caller.permissions.allowsKeyTree(prefix)) return denied(caller, 'key', 'write', prefix);
  if (!query.has('recurse')) return failure(400, 'A purge covers all keys with this prefix: add ?recurse');
  const { replies, missed, left } = await port.purge(prefix);
  const body: PurgeBody = { Servers: [...replies.keys()].toSorted(), Left: left };
  if (missed.length === 0) return json(body, query.has('pretty'));
  const done = body.Servers.join(', ') || 'no server';
  return failure(
    500,
    `The history was purged at ${done}, but not at ${missed.join(', ')}. Fix that, and repeat the purge.`,
  );
});

/** GET /v1/grapevine/why/service/:name and /v1/grapevine/why/node/:name — the last changes of the status of its checks. */
function checksRoute(of: 'service' | 'node'): Handler {
  return withIncidents(async ({ rest: name, query, caller }, { checks }, context) => {
    if (name === '') return failure(400, `Missing ${of} name`);
    const refusal = lacks(caller, of, 'read', name);
    if (refusal !== undefined) return refusal;
    const { view, scheduler, gateway } = context;
    const [snapshot, visible] = [view.snapshot(), new Visible(caller)];
    try {
      const task = 'reading the history of checks';
      const rows =
        of === 'node'
          ? allChecksOfNode(snapshot, new IndexMax(), name)
          : await scheduler.run(task, checksOfService(snapshot, name, visible));
      const read = await scheduler.run(task, checks.read(rows, visible));
      const isConsuls = phaseRules(view).some(
        (rule) => rule.of === 'catalog' && authorityOf(rule.phase) === 'source',
      );
      const Notes = [
        ...behindNotes(context, { kind: 'catalog' }),
        ...(isConsuls
          ? ['Until the cutover, only checks and changes that were replicated from Consul are shown.']
          : []),
        ...read.Notes,
      ];
      return json(
        { Server: gateway.nodeName, ...read, Notes } satisfies CheckHistoryBody,
        query.has('pretty'),
      );
    } finally {
      snapshot.close();
    }
  });
}

/** Those of its instances and of their nodes, each once. */
function* checksOfService(view: Snapshot, name: string, visible: Visible): Steps<Iterable<Row>> {
  const index = new IndexMax();
  const all = yield* instancesOf(view, new Set(), index, name);
  const instances = yield* withChecks(
    view,
    index,
    all.filter(({ value }) => visible.seesInstance(value.service, value.node)),
  );
  return new Map(
    instances.flatMap(({ checks }) => checks.map(({ row }) => [row.key, row] as const)),
  ).values();
}

/** GET /v1/grapevine/top — the busiest and the most refused clients of the last minutes, over all gateways. */
const topRoute = withIncidents(async (request, port, { agent }) => {
  const counts = await port.recentCounts();
  const top = sumRecentCounts(counts, request.caller);
  const tokens = [...top.Busiest, ...top.MostRefused].flatMap(({ Type, Name }) =>
    Type === 'token' ? Name : [],
  );
  const described = await descriptionsOf(tokens, request, port);
  const describe = (row: TopRow): TopRow => ({
    ...row,
    ...(row.Type === 'token' && described.get(row.Name)),
  });
  const body: TopBody = {
    ...top,
    Busiest: top.Busiest.map(describe),
    MostRefused: top.MostRefused.map(describe),
    Notes: [...fullCoreNotes(fullCores(agent.fleet), counts, request.caller), ...top.Notes],
  };
  return json(body, request.query.has('pretty'));
});

/** GET /v1/grapevine/users?accessor= or ?prefix= — who uses a token, or the keys below a prefix. */
const usersRoute = withIncidents(async (request, port) => {
  const { query, caller } = request;
  if (query.has('accessor') === query.has('prefix')) return failure(400, 'Give either ?accessor or ?prefix');
  const used = query.has('prefix')
    ? ({ of: 'prefix', name: usagePrefix(query.get('prefix')) } as const)
    : ({ of: 'token', name: query.get('accessor') } as const);
  if (used.of === 'prefix' && !seesPrefix(caller, used.name)) return denied(caller, 'key', 'read', used.name);
  const users = sumUsers(await port.users(used), caller);
  const described = await descriptionsOf(
    users.Clients.map(({ Token }) => Token),
    request,
    port,
  );
  const body: UsersBody = {
    Name: used.name,
    ...users,
    Clients: users.Clients.map((each) => ({ ...each, ...described.get(each.Token) })),
  };
  return json(body, query.has('pretty'));
});

/** By accessor ID, for a caller with `acl:read`. */
async function descriptionsOf(
  tokens: readonly string[],
  { caller, token: secret }: ApiRequest,
  port: IncidentPort,
): Promise<ReadonlyMap<string, { readonly Description: string }>> {
  const described = new Map<string, { Description: string }>();
  if (!caller.permissions.allowsPlain('acl', 'read')) return described;
  const ids = [...new Set(tokens)].filter((id) => /^[\da-f-]{36}$/i.test(id)).slice(0, describedMax);
  await Promise.all(
    ids.map(async (id) => {
      const Description = await port.describeToken(id, secret);
      if (Description) described.set(id, { Description });
    }),
  );
  return described;
}

/** These endpoints respond without a leader too, because that is when they are needed. */
function behindNotes({ agent }: RouteContext, scope: ReadScope): readonly string[] {
  const { knownLeader, lastContactMs } = agent.fleet.freshness(scope);
  return knownLeader && lastContactMs < behindMs
    ? []
    : [
        'The latest changes may be missing: this server has not heard from every owner lately. See `grapevine status`.',
      ];
}

const own = {
  common: 'none',
  state: 'differs',
  note: "Grapevine's own: see [incidents.md](incidents.md).",
} as const satisfies Partial<Route>;

export const incidentRoutes: readonly Route[] = [
  {
    path: '/v1/grapevine/history/kv/',
    methods: { GET: historyRoute, DELETE: purgeRoute },
    sameOriginOnly: true,
    ...own,
  },
  { path: '/v1/grapevine/why/service/', methods: { GET: checksRoute('service') }, ...own },
  { path: '/v1/grapevine/why/node/', methods: { GET: checksRoute('node') }, ...own },
  { path: '/v1/grapevine/top', methods: { GET: topRoute }, guard: needsOperator, ...own },
  { path: '/v1/grapevine/users', methods: { GET: usersRoute }, guard: needsOperator, ...own },
];
