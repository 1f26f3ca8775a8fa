import {
  failure,
  json,
  withQuery,
  type ApiRequest,
  type DeferredReply,
  type Reply,
  type RouteResult,
} from '../../wire/http.ts';
import type { RouteContext } from '../context.ts';
import type {
  AskOtherDatacenter,
  MigrationAnswer,
  MigrationCommand,
  MigrationQuestion,
} from './migration-port.ts';
import { lacks, needsAclWrite, needsOperator, type Guard } from '../../acl/permissions.ts';
import type { Handler, Route } from '../route.ts';

const commandBytesMax = 64 * 1024 * 1024;

const none = failure(404, 'no migration runs in this gateway');

/** A handler for GET. Passes the parameters of the query on. */
function question(what: MigrationQuestion): Handler {
  return (request, { migration, sharing }) => {
    if (migration === undefined) return none;
    const askOtherDatacenter: AskOtherDatacenter | undefined =
      sharing && request.query.has('datacenters')
        ? (datacenter, path) =>
            sharing.ask(datacenter, { ...withQuery(request, 'datacenters', undefined), path })
        : undefined;
    return later(request, migration.ask(what, parameters(request), request.caller, askOtherDatacenter));
  };
}

/** A handler for PUT with a JSON object. It responds when the command was carried out or has failed. */
function command(what: MigrationCommand): Handler {
  return (request, { migration }: RouteContext): RouteResult => {
    if (migration === undefined) return none;
    const body = parsed(request.body);
    if (body === undefined) return failure(400, 'Request decode failed: the body must be a JSON object');
    return later(request, migration.execute(what, body, request.caller));
  };
}

function parsed(body: Uint8Array): unknown {
  if (body.length === 0) return {};
  try {
    const value: unknown = JSON.parse(Buffer.from(body).toString('utf8'));
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

function parameters({ query }: ApiRequest): Readonly<Record<string, string>> {
  const names = ['prefix', 'kind', 'gateway', 'samples', 'after', 'limit', 'export'];
  names.push('since', 'from', 'to', 'evidence', 'settle', 'reveal', 'value', 'progress');
  return Object.fromEntries(names.filter((name) => query.has(name)).map((name) => [name, query.get(name)]));
}

function later({ query }: ApiRequest, answer: Promise<MigrationAnswer>): DeferredReply {
  const reply = async (): Promise<Reply> => {
    const { status, body, isPassing } = await answer;
    if (typeof body === 'string')
      return {
        ...failure(status, body),
        ...(isPassing !== undefined && {
          headers: { 'X-Grapevine-Problem': isPassing ? 'passing' : 'lasting' },
        }),
      };
    return { ...json(body, query.has('pretty')), status };
  };
  return { kind: 'deferred', reply: reply() };
}

/** A host asks about itself with its agent token. */
const needsHost: Guard = ({ caller, body }) => {
  const { node } = (parsed(body) ?? {}) as { readonly node?: unknown };
  return lacks(caller, 'node', 'write', typeof node === 'string' ? node : '');
};

const own = {
  common: 'none',
  guard: needsOperator,
  state: 'differs',
  sameOriginOnly: true,
} as const satisfies Partial<Route>;
const note = "Grapevine's own, not Consul's: migrating a running Consul, see migration.md.";
const base = '/v1/grapevine/migration';

export const migrationRoutes: readonly Route[] = [
  { path: `${base}/status`, methods: { GET: question('status') }, ...own, note },
  { path: `${base}/gates`, methods: { GET: question('gates') }, ...own, note },
  { path: `${base}/plan`, methods: { GET: question('plan') }, ...own, note },
  { path: `${base}/report`, methods: { GET: question('report') }, ...own, note },
  { path: `${base}/report/restart`, methods: { PUT: command('report-restart') }, ...own, note },
  { path: `${base}/report/probe`, methods: { PUT: command('report-probe') }, ...own, note },
  { path: `${base}/usage`, methods: { GET: question('usage') }, ...own, note },
  { path: `${base}/samples`, methods: { GET: question('samples') }, ...own, note },
  { path: `${base}/acl-check`, methods: { GET: question('acl-check') }, ...own, guard: needsAclWrite, note },
  { path: `${base}/acl-pause`, methods: { PUT: command('acl-pause') }, ...own, guard: needsAclWrite, note },
  { path: `${base}/quarantine`, methods: { GET: question('quarantine') }, ...own, note },
  { path: `${base}/quarantine/drop`, methods: { PUT: command('quarantine-drop') }, ...own, note },
  { path: `${base}/accept-source`, methods: { PUT: command('accept-source') }, ...own, note },
  { path: `${base}/step`, methods: { PUT: command('step') }, ...own, note },
  { path: `${base}/pause`, methods: { PUT: command('pause') }, takesRecoveryToken: true, ...own, note },
  { path: `${base}/resume`, methods: { PUT: command('resume') }, ...own, note },
  { path: `${base}/breaker`, methods: { PUT: command('breaker') }, ...own, note },
  { path: `${base}/panic`, methods: { PUT: command('panic') }, takesRecoveryToken: true, ...own, note },
  { path: `${base}/verify`, methods: { PUT: command('verify') }, ...own, note },
  {
    path: `${base}/repair`,
    methods: { PUT: command('repair') },
    bodyBytesMax: () => commandBytesMax,
    ...own,
    note,
  },
  { path: `${base}/host`, methods: { PUT: command('host') }, ...own, guard: needsHost, note },
  { path: `${base}/rehearse`, methods: { PUT: command('rehearse') }, ...own, note },
];
