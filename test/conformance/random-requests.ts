import * as fc from 'fast-check';
import { type Step, del, get, put, request, blocksUntilChange } from './scenario.ts';

/**
 * The steps of a random sequence of requests. They use few names, so that the requests affect each other. `ns` is a
 * prefix of all names that separates each run from the others. `adapt` changes the steps of each action.
 */
export function stepsOf(
  ns: string,
  actions: readonly Action[],
  adapt: (steps: readonly Step[], place: number) => readonly Step[] = (steps) => steps,
): readonly Step[] {
  return [...prologue, ...actions.flatMap((action, i) => adapt(expand(ns, action), i)), ...epilogue(ns)];
}

const keys = ['a', 'a/', 'a/b', 'a/c', 'ab', 'b'] as const;
const prefixes = ['', 'a', 'a/', 'b', 'none'] as const;
const values = ['', 'x', 'y'] as const;
const sessions = ['s0', 's1'] as const;
const nodes = ['n0', 'n1'] as const;
const services = ['web', 'db'] as const;
const statuses = ['passing', 'warning', 'critical'] as const;
const kvVerbs = [
  'set',
  'get',
  'get-tree',
  'delete',
  'delete-tree',
  'check-not-exists',
  'cas',
  'delete-cas',
  'check-index',
  'lock',
  'unlock',
  'check-session',
] as const;

const key = fc.constantFrom(...keys);
const prefix = fc.constantFrom(...prefixes);
const value = fc.constantFrom(...values);
const flags = fc.constantFrom(0, 0, 1, 2);
const session = fc.constantFrom(...sessions);
const node = fc.constantFrom(...nodes);
const service = fc.constantFrom(...services);
const status = fc.constantFrom(...statuses);
// The index of a compare-and-set: the last one that was read (of this or another key), 0, or 1, which is always
// outdated.
const index = fc.constantFrom('read', 'read', 'zero', 'one');

const kvOp = fc.record({ verb: fc.constantFrom(...kvVerbs), key, value, flags, index, session });
type KvOp = typeof kvOp extends fc.Arbitrary<infer T> ? T : never;

/** Stands for a query that was not created yet. */
const unknownQuery = '11111111-2222-3333-4444-555555555555';
/** Prepared queries, each with a name, and the second with a template. */
const queries = ['q0', 'q1'] as const;
const queryNames = ['q0', 'q1', 'q1-web', 'q1-db', 'Q1-none'] as const;
const serviceQuery = fc.record({
  service,
  OnlyPassing: fc.boolean(),
  IgnoreCheckIDs: fc.constantFrom(null, ['check-web'], ['check-node', 'check-db']),
  Tags: fc.constantFrom(null, [], ['t'], ['!t']),
  NodeMeta: fc.constantFrom(null, { port: '1' }),
  session: fc.option(session, { freq: 1 }),
});

const weighted = <T>(
  weight: number,
  arbitrary: fc.Arbitrary<T>,
): { weight: number; arbitrary: fc.Arbitrary<T> } => ({
  weight,
  arbitrary,
});

export const action = fc.oneof(
  weighted(6, fc.record({ do: fc.constant('put' as const), key, value, flags })),
  weighted(3, fc.record({ do: fc.constant('cas' as const), key, value, index })),
  weighted(3, fc.record({ do: fc.constant('delete' as const), key })),
  weighted(2, fc.record({ do: fc.constant('delete-cas' as const), key, index })),
  weighted(1, fc.record({ do: fc.constant('delete-tree' as const), prefix })),
  weighted(4, fc.record({ do: fc.constant('get' as const), key })),
  weighted(3, fc.record({ do: fc.constant('recurse' as const), prefix })),
  weighted(
    3,
    fc.record({ do: fc.constant('keys' as const), prefix, separator: fc.constantFrom('', '/', 'b') }),
  ),
  weighted(4, fc.record({ do: fc.constant('acquire' as const), key, value, session })),
  weighted(2, fc.record({ do: fc.constant('release' as const), key, value, session })),
  weighted(1, fc.record({ do: fc.constant('session' as const), session, remove: fc.boolean() })),
  weighted(1, fc.record({ do: fc.constant('destroy' as const), session })),
  weighted(
    4,
    fc.record({ do: fc.constant('txn' as const), ops: fc.array(kvOp, { minLength: 1, maxLength: 4 }) }),
  ),
  weighted(
    2,
    fc.record({ do: fc.constant('watch' as const), key, flags, tree: fc.boolean(), remove: fc.boolean() }),
  ),
  weighted(2, fc.record({ do: fc.constant('register-node' as const), node, port: fc.constantFrom(1, 2) })),
  weighted(
    3,
    fc.record({ do: fc.constant('register-service' as const), node, service, port: fc.constantFrom(1, 2) }),
  ),
  weighted(
    3,
    fc.record({ do: fc.constant('register-check' as const), node, service: fc.option(service), status }),
  ),
  weighted(1, fc.record({ do: fc.constant('deregister-node' as const), node })),
  weighted(2, fc.record({ do: fc.constant('deregister-service' as const), node, service })),
  weighted(1, fc.record({ do: fc.constant('deregister-check' as const), node, service: fc.option(service) })),
  weighted(2, fc.record({ do: fc.constant('service' as const), service })),
  weighted(3, fc.record({ do: fc.constant('health' as const), service, passing: fc.boolean() })),
  weighted(2, fc.record({ do: fc.constant('checks' as const), node })),
  weighted(2, fc.record({ do: fc.constant('watch-service' as const), node, service })),
  weighted(
    3,
    fc.record({
      do: fc.constant('query' as const),
      query: fc.constantFrom(...queries),
      fields: serviceQuery,
    }),
  ),
  weighted(3, fc.record({ do: fc.constant('execute' as const), name: fc.constantFrom(...queryNames) })),
  weighted(1, fc.record({ do: fc.constant('delete-query' as const), query: fc.constantFrom(...queries) })),
);
export type Action = typeof action extends fc.Arbitrary<infer T> ? T : never;

const createSession = (name: string, remove: boolean): Step =>
  put(
    '/v1/session/create',
    { LockDelay: '0s', Behavior: remove ? 'delete' : 'release' },
    { capture: { [name]: '$.ID' } },
  );

const prologue: readonly Step[] = [
  ...sessions.map((name) => createSession(name, false)),
  ...queries.map((name) => get('/v1/query', { capture: { [name]: '$.none' }, captureElse: unknownQuery })),
];

function epilogue(ns: string): readonly Step[] {
  return [
    get(`/v1/kv/${ns}/?recurse`),
    ...sessions.map((name) => put(`/v1/session/destroy/<<${name}>>`)),
    get(`/v1/kv/${ns}/?recurse`),
    del(`/v1/kv/${ns}/?recurse`),
    ...nodes.map((name) => put('/v1/catalog/deregister', { Node: `${ns}-${name}` })),
    // Sessions end above, and with them their queries.
    ...queries.map((name) => get(`/v1/query/${ns}-${name}/explain`, { ignore: ['$.Query.ModifyIndex'] })),
    ...queries.map((name) => del(`/v1/query/<<${name}>>`)),
  ];
}

/** Reads the index of a key into `<<read>>`. It is 0 for a missing key. */
const readIndex = (path: string): Step =>
  get(path, { capture: { read: '$[0].ModifyIndex' }, captureElse: '0' });
const indexText = { read: '<<read>>', zero: '0', one: '1' } as const;

// There are many kinds of requests, each of them short: one table is easier to read than many functions.
function expand(ns: string, a: Action): readonly Step[] {
  const kv = (name: string, query = ''): string => `/v1/kv/${ns}/${name}${query}`;
  const nodeName = 'node' in a ? `${ns}-${a.node}` : '';
  const nodeBody = { Node: nodeName, Address: '10.0.0.1' };
  switch (a.do) {
    case 'put':
      return [put(kv(a.key, `?flags=${a.flags}`), a.value)];
    case 'cas':
      return [readIndex(kv(a.key)), put(kv(a.key, `?cas=${indexText[a.index as 'read']}`), a.value)];
    case 'delete':
      return [del(kv(a.key))];
    case 'delete-cas':
      return [readIndex(kv(a.key)), del(kv(a.key, `?cas=${indexText[a.index as 'read']}`))];
    case 'delete-tree':
      return [del(kv(a.prefix, '?recurse'))];
    case 'get':
      return [get(kv(a.key)), get(kv(a.key, '?raw'))];
    case 'recurse':
      return [get(kv(a.prefix, '?recurse'))];
    case 'keys':
      return [get(kv(a.prefix, `?keys&separator=${a.separator}`))];
    case 'acquire':
    case 'release':
      return [put(kv(a.key, `?${a.do}=<<${a.session}>>`), a.value)];
    case 'session':
      return [createSession(a.session, a.remove), get(`/v1/session/info/<<${a.session}>>`)];
    case 'destroy':
      return [put(`/v1/session/destroy/<<${a.session}>>`), get(`/v1/session/info/<<${a.session}>>`)];
    case 'txn':
      return [
        readIndex(kv(a.ops[0]?.key ?? 'a')),
        put('/v1/txn', `[${a.ops.map((op) => kvOpText(ns, op)).join(',')}]`),
      ];
    case 'watch':
      return [
        put(kv(a.key), 'before'),
        get(kv(a.key, a.tree ? '?recurse' : ''), { capture: { index: 'header X-Consul-Index' } }),
        blocksUntilChange(kv(a.key, a.tree ? '?recurse&index=<<index>>' : '?index=<<index>>'), [
          a.remove ? del(kv(a.key)) : put(kv(a.key, `?flags=${a.flags}`), 'after'),
        ]),
      ];
    case 'register-node':
      return [
        put('/v1/catalog/register', { ...nodeBody, NodeMeta: { port: String(a.port) } }),
        get(`/v1/catalog/node/${nodeName}`),
      ];
    case 'register-service':
      return [
        put('/v1/catalog/register', {
          ...nodeBody,
          Service: { Service: `${ns}-${a.service}`, Port: a.port },
        }),
      ];
    case 'register-check':
      return [
        put('/v1/catalog/register', { ...nodeBody, Check: checkBody(ns, nodeName, a.service, a.status) }),
      ];
    case 'deregister-node':
      return [put('/v1/catalog/deregister', { Node: nodeName })];
    case 'deregister-service':
      return [put('/v1/catalog/deregister', { Node: nodeName, ServiceID: `${ns}-${a.service}` })];
    case 'deregister-check':
      return [put('/v1/catalog/deregister', { Node: nodeName, CheckID: `check-${a.service ?? 'node'}` })];
    case 'service':
      return [get(`/v1/catalog/service/${ns}-${a.service}`)];
    case 'health':
      return [
        get(`/v1/health/service/${ns}-${a.service}${a.passing ? '?passing' : ''}`),
        get(`/v1/health/checks/${ns}-${a.service}`),
      ];
    case 'checks':
      return [get(`/v1/health/node/${nodeName}`)];
    case 'query': {
      const { service: found, session: bound, ...fields } = a.fields;
      const isTemplate = a.query === 'q1';
      const body = {
        Name: `${ns}-${a.query}`,
        ...(bound === null ? {} : { Session: `<<${bound}>>` }),
        ...(isTemplate ? { Template: { Type: 'name_prefix_match', Regexp: '-([a-z]+)$' } } : {}),
        Service: { ...fields, Service: isTemplate ? `${ns}-\${match(1)}` : `${ns}-${found}` },
      };
      const known = {
        capture: { [a.query]: '$.Query.ID' },
        captureElse: unknownQuery,
        ignore: ['$.Query.ModifyIndex'],
      };
      // The first is refused where the query exists.
      return [
        request('POST', '/v1/query', body),
        get(`/v1/query/${ns}-${a.query}/explain`, known),
        put(`/v1/query/<<${a.query}>>`, { ...body, DNS: { TTL: '5s' } }),
      ];
    }
    case 'delete-query':
      return [del(`/v1/query/<<${a.query}>>`)];
    case 'execute':
      return [
        get(`/v1/query/${ns}-${a.name}/execute`, { sorted: ['$.Nodes'], ignore: [] }),
        get(`/v1/query/${ns}-${a.name}/explain`, { ignore: ['$.Query.ModifyIndex'] }),
      ];
    case 'watch-service':
      return [
        put('/v1/catalog/register', { ...nodeBody, Service: { Service: `${ns}-${a.service}`, Port: 8 } }),
        get(`/v1/health/service/${ns}-${a.service}`, { capture: { index: 'header X-Consul-Index' } }),
        blocksUntilChange(`/v1/health/service/${ns}-${a.service}?index=<<index>>`, [
          put('/v1/catalog/register', { ...nodeBody, Service: { Service: `${ns}-${a.service}`, Port: 9 } }),
        ]),
      ];
  }
}

function checkBody(ns: string, Node: string, serviceName: string | null, Status: string): object {
  const id = `check-${serviceName ?? 'node'}`;
  return {
    Node,
    CheckID: id,
    Name: id,
    Status,
    ...(serviceName === null ? {} : { ServiceID: `${ns}-${serviceName}` }),
  };
}

function kvOpText(ns: string, op: KvOp): string {
  const fields = {
    Verb: op.verb,
    Key: `${ns}/${op.key}`,
    Value: Buffer.from(op.value).toString('base64'),
    Flags: op.flags,
    Session: `<<${op.session}>>`,
  };
  // The index must be a JSON number, so its placeholder stands outside of the quotes.
  return `{"KV":${JSON.stringify(fields).slice(0, -1)},"Index":${indexText[op.index as 'read']}}}`;
}
