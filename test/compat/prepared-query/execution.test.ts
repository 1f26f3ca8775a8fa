import { expect, test } from '@jest/globals';
import { instanceOf } from '../../../compat/prepared-query/instances.ts';
import { must } from '../../../src/kernel/assert.ts';
import { callerWith, unrestricted, type Caller } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import { decodeDefinition } from '../../../compat/prepared-query/definition.ts';
import { PreparedQueries, type ExecutionPorts } from '../../../compat/prepared-query/execution.ts';
import { catalogRoutes } from '../../../compat/routes/catalog/catalog.ts';
import { preparedQueryRoutes } from '../../../compat/routes/query/prepared-query.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { GoFields } from '../../../compat/wire/go-json.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';
import { apiRequest, StateFixture } from '../../support/state.ts';

function callerMay(rules: string): Caller {
  const parsed = parseRules(rules);
  if (!parsed.ok) throw new Error(parsed.error);
  return callerWith(authorizerOf([parsed.value], 'deny'), 'an-accessor');
}

/** A gateway with `redis` on node `a`, and what its queries ask of others. */
function gatewayWith(ports: Partial<ExecutionPorts> = {}) {
  const state = new StateFixture();
  const queries = new PreparedQueries({
    scheduler: countingScheduler(),
    view: state.store,
    gateway: { nodeName: 'gateway', datacenter: 'dc1' },
    callerOf: () => unrestricted,
    otherDatacenters: () => [],
    translateWanAddrs: false,
    askOther: () => Promise.reject(new Error('no other datacenter')),
    random: () => 0,
    after: () => () => {},
    ...ports,
  });
  const routes = [...preparedQueryRoutes, ...catalogRoutes];
  state.request(routes, 'PUT', '/v1/catalog/register', {
    Node: 'a',
    Address: '10.0.0.1',
    Service: { Service: 'redis', Port: 1 },
  });
  const create = (query: object): string => {
    const { status, body } = state.request(routes, 'POST', '/v1/query', query);
    if (status !== 200) throw new Error(body);
    return (JSON.parse(body) as { ID: string }).ID;
  };
  const ask = async (path: string, caller = unrestricted): Promise<{ status: number; body: string }> => {
    const request = { ...apiRequest('GET', path), caller, token: 'of-the-caller' };
    const rest = request.path.slice('/v1/query/'.length);
    const handler = preparedQueryRoutes.find((route) => route.path === '/v1/query/')?.methods.GET;
    const context: RouteContext = { ...state.context, preparedQueries: queries };
    // The dispatcher makes the freshness check, and tells the route what the client has asked for.
    const asked = request.query.has('stale') ? 'stale' : 'default';
    const result = handler?.({ ...request, rest }, context, {
      ...context.freshness.unasked([{ kind: 'catalog' }]),
      asked,
    });
    if (result?.kind === 'read') {
      const { status, body } = wholeAnswer(result.evaluate(state.store, new Set()));
      return { status, body: String(body) };
    }
    if (result?.kind !== 'deferred') throw new Error('another result was expected');
    const { status, body } = await result.reply;
    return { status, body: String(body) };
  };
  const nodesOf = async (path: string, caller = unrestricted): Promise<readonly string[]> => {
    const { Nodes } = JSON.parse((await ask(path, caller)).body) as { Nodes: { Node: { Node: string } }[] };
    return Nodes.map(({ Node }) => Node.Node);
  };
  return { state, routes, create, ask, nodesOf };
}

test('a query for the service mesh, which only a Consul can have made, is refused with the reason', async () => {
  const { state, ask } = gatewayWith();
  const id = 'aaaaaaaa-0000-0000-0000-000000000001';
  const service = { Service: 'redis', Connect: true };
  const query = decodeDefinition(new GoFields({ Name: 'mesh', Service: service }, 'PreparedQuery'), id);
  state.step({ kind: 'prepared-query-put', query, isNew: true });
  expect(await ask('/v1/query/mesh/execute')).toEqual({
    status: 500,
    body: "prepared query 'mesh' is for the service mesh, which gateways do not have",
  });
});

test('a query finds what its own token may read, or else what its caller may read', async () => {
  const reads = callerMay('service "redis" { policy = "read" } node "a" { policy = "read" }');
  const { create, nodesOf } = gatewayWith({
    callerOf: (token) => (token === 'able' ? reads : callerMay('')),
  });
  create({ Name: 'plain', Service: { Service: 'redis' } });
  create({ Name: 'able', Token: 'able', Service: { Service: 'redis' } });
  create({ Name: 'unable', Token: 'unable', Service: { Service: 'redis' } });
  const nobody = callerMay('');
  expect(await nodesOf('/v1/query/plain/execute', nobody)).toEqual([]);
  expect(await nodesOf('/v1/query/plain/execute', reads)).toEqual(['a']);
  expect(await nodesOf('/v1/query/able/execute', nobody)).toEqual(['a']);
  expect(await nodesOf('/v1/query/unable/execute', reads)).toEqual([]);
});

test('lists show the queries that a caller may read, and tokens only to those who may change tokens', async () => {
  const { state, create, ask } = gatewayWith();
  const id = create({ Name: 'web', Token: 'secret', Service: { Service: 'redis' } });
  create({ Name: 'other', Service: { Service: 'redis' } });
  const list = preparedQueryRoutes[0]?.methods.GET;
  const listed = (caller: Caller): readonly string[] => {
    const result = list?.({ ...apiRequest('GET', '/v1/query'), caller }, state.context);
    if (result?.kind !== 'read') throw new Error('a read was expected');
    const queries = JSON.parse(String(wholeAnswer(result.evaluate(state.store, new Set())).body)) as Record<
      string,
      string
    >[];
    return queries.map(({ Name, Token }) => `${Name} ${Token}`).toSorted();
  };
  const reader = callerMay('query "web" { policy = "read" }');
  expect(listed(callerMay(''))).toEqual([]);
  expect(listed(reader)).toEqual(['web <hidden>']);
  expect(listed(callerMay('query_prefix "" { policy = "read" } acl = "write"'))).toEqual([
    'other ',
    'web secret',
  ]);
  expect((await ask(`/v1/query/${id}`, reader)).body).toContain(String.raw`"Token":"\u003chidden\u003e"`);
  expect(await ask(`/v1/query/${id}`, callerMay(''))).toMatchObject({
    status: 403,
    body: 'Permission denied',
  });
  expect(await ask('/v1/query/web/explain', callerMay(''))).toMatchObject({
    status: 403,
    body: 'Permission denied',
  });
});

test('where this datacenter has no healthy instance the next one is asked, with the permissions of the query', async () => {
  const asked: string[] = [];
  const entry = {
    Node: { Node: 'b', Address: '10.0.0.2', Datacenter: 'dc3' },
    Service: { ID: 'db', Service: 'db', Tags: ['v2'], Port: 2 },
    Checks: [{ Node: 'b', CheckID: 'c', Name: 'c', Status: 'warning', ServiceID: 'db' }],
  };
  const sick = { ...entry, Checks: [{ ...entry.Checks[0], Status: 'critical' }] };
  const { create, ask } = gatewayWith({
    otherDatacenters: () => ['dc2', 'dc3'],
    askOther: async (datacenter, path, token) => {
      asked.push(`${datacenter} ${path} ${token}`);
      return { status: 200, body: JSON.stringify(datacenter === 'dc2' ? [sick] : [sick, entry]) };
    },
  });
  create({ Name: 'db', Service: { Service: 'db', Tags: ['v2'], Failover: { NearestN: 3 } } });
  create({
    Name: 'own',
    Token: 'own',
    Service: { Service: 'db', Failover: { Datacenters: ['dc3', 'dc9'] } },
  });
  const { status, body } = await ask('/v1/query/db/execute?stale');
  expect({ status, ...(JSON.parse(body) as object) }).toMatchObject({
    status: 200,
    Datacenter: 'dc3',
    Failovers: 2,
    Nodes: [entry],
  });
  expect(JSON.parse((await ask('/v1/query/own/execute')).body)).toMatchObject({ Failovers: 1 });
  expect(asked).toEqual([
    'dc2 /v1/health/service/db?stale of-the-caller',
    'dc3 /v1/health/service/db?stale of-the-caller',
    'dc3 /v1/health/service/db own',
  ]);
});

test('a failover does not ask a home that is known to be silent, and prefers a live datacenter to its copy', async () => {
  const entry = {
    Node: { Node: 'b', Address: '10.0.0.2' },
    Service: { ID: 'db', Service: 'db' },
    Checks: [],
  };
  const asked: string[] = [];
  const { create, ask } = gatewayWith({
    otherDatacenters: () => ['dc2', 'dc3'],
    copyOf: (datacenter) =>
      datacenter === 'dc2'
        ? { ageMs: 4000, isHomeSilent: true, instances: () => [must(instanceOf(entry))] }
        : undefined,
    askOther: async (datacenter) => {
      asked.push(datacenter);
      return { status: 200, body: JSON.stringify([entry]) };
    },
  });
  for (const [Name, NearestN, Datacenter] of [
    ['one', 1, 'dc2'],
    ['two', 2, 'dc3'],
  ] as const) {
    create({ Name, Service: { Service: 'db', Failover: { NearestN } } });
    expect(JSON.parse((await ask(`/v1/query/${Name}/execute`)).body)).toMatchObject({
      Datacenter,
      Nodes: [entry],
    });
  }
  expect(asked).toEqual(['dc3']);
});

test('instances of other datacenters have their wan addresses where the configuration wants them', async () => {
  const Service = {
    ID: 'db',
    Service: 'db',
    Address: '10.0.0.3',
    Port: 2,
    TaggedAddresses: { wan: { Address: '192.0.2.3', Port: 20 } },
  };
  const Node = { Node: 'b', Address: '10.0.0.2', TaggedAddresses: { lan: '10.0.0.2', wan: '192.0.2.2' } };
  const { create, ask } = gatewayWith({
    translateWanAddrs: true,
    otherDatacenters: () => ['dc2'],
    askOther: async () => ({ status: 200, body: JSON.stringify([{ Node, Service, Checks: [] }]) }),
  });
  create({ Name: 'db', Service: { Service: 'db', Failover: { NearestN: 1 } } });
  const { body } = await ask('/v1/query/db/execute');
  const translated = { ...Service, Address: '192.0.2.3', Port: 20 };
  expect(JSON.parse(body)).toMatchObject({
    Nodes: [{ Node: { ...Node, Address: '192.0.2.2' }, Service: translated, Checks: [] }],
  });
});

test('a failover target that is a peer is refused, and one that is a datacenter is not', async () => {
  const { state, routes, create } = gatewayWith();
  const query = (target: object): object => ({
    Name: 'q',
    Service: { Service: 'db', Failover: { Targets: [target] } },
  });
  const createRoute = preparedQueryRoutes[0]?.methods.POST;
  const refused = createRoute?.(apiRequest('POST', '/v1/query', query({ Peer: 'far' })), state.context);
  expect(refused?.kind === 'deferred' && (await refused.reply)).toMatchObject({
    status: 500,
    body: expect.stringContaining("the failover target 'far' is a peer"),
  });
  create(query({ Datacenter: 'dc2' }));
  expect(state.request(routes, 'GET', '/v1/query').body).toContain(
    '"Targets":[{"Peer":"","Datacenter":"dc2"}]',
  );
});
