import {
  blocksUntilChange,
  del,
  get,
  put,
  request,
  scenario,
  type RequestStep,
  type StepOptions,
  type Area,
} from '../scenario.ts';

const create = (body: object | string, options: StepOptions = {}): RequestStep =>
  request('POST', '/v1/query', body, { capture: { id: '$.ID' }, ...options });

const refused = (body: object | string, text: string | RegExp, status = 500): RequestStep =>
  request('POST', '/v1/query', body, { expect: { status, body: text } });

/** An instance of `redis` on a node of its own. */
const redis = (node: string, fields: object = {}, more: object = {}): RequestStep =>
  put('/v1/catalog/register', {
    Node: node,
    Address: '10.0.0.1',
    ...more,
    Service: { Service: 'redis', Port: 8000, ...fields },
  });

const check = (node: string, id: string, status: string): RequestStep =>
  put('/v1/catalog/register', {
    Node: node,
    Address: '10.0.0.1',
    Check: { CheckID: id, Name: id, Status: status, ServiceID: 'redis' },
  });

const remove = (...nodes: readonly string[]): readonly RequestStep[] =>
  nodes.map((Node) => put('/v1/catalog/deregister', { Node }));

/** Executes a query. Instances have no defined order, so their texts are not compared, only their values. */
const execute = (path: string, options: StepOptions = {}): RequestStep =>
  get(`/v1/query/${path}`, { sorted: ['$.Nodes'], ignore: [], ...options });

const coordinate = (Node: string, seconds: number): RequestStep =>
  put('/v1/coordinate/update', {
    Node,
    Coord: { Vec: [seconds, 0, 0, 0, 0, 0, 0, 0], Error: 1, Adjustment: 0, Height: 0.00001 },
  });

const name = 'name_prefix_match';

export const preparedQueries: Area = {
  name: 'Prepared queries',
  scenarios: [
    scenario(
      'a query is created, read, listed, replaced and deleted',
      get('/v1/query', { expect: { status: 200, body: '[]' } }),
      create({ Name: 'web', Service: { Service: 'redis' } }, { expect: { status: 200 } }),
      get('/v1/query/<<id>>', { expect: { status: 200, body: '"Name":"web"' } }),
      get('/v1/query'),
      put('/v1/query/<<id>>', {
        Name: 'Other',
        Token: 'secret',
        DNS: { TTL: '10s' },
        Service: {
          Service: 'redis',
          OnlyPassing: true,
          Near: '_agent',
          Tags: ['a', '!b'],
          IgnoreCheckIDs: ['x'],
          NodeMeta: { k: 'v', a: '1' },
          ServiceMeta: {},
          Failover: { NearestN: 2, Datacenters: ['dc2'] },
        },
      }),
      get('/v1/query/<<id>>?pretty', { expect: { status: 200, body: '"OnlyPassing": true' } }),
      put('/v1/query/<<id>>', { Name: 'other', Service: { Service: 'redis', Tags: [], NodeMeta: {} } }),
      get('/v1/query', { expect: { body: '"Tags":[]' } }),
      del('/v1/query/<<id>>', { expect: { status: 200, body: '' } }),
      get('/v1/query/<<id>>', { expect: { status: 404, body: 'Query not found' } }),
      get('/v1/query'),
    ),
    scenario(
      'an id is found in any spelling, and an unknown one is refused',
      get('/v1/query/11111111-2222-3333-4444-555555555555', { expect: { status: 404 } }),
      get('/v1/query/web', { expect: { status: 500, body: 'UUID must be 36 characters' } }),
      put('/v1/query/web', { Name: 'a', Service: { Service: 'redis' } }, { expect: { status: 500 } }),
      put(
        '/v1/query/11111111-2222-3333-4444-555555555555',
        { Name: 'a', Service: { Service: 'redis' } },
        { expect: { status: 500, body: 'Cannot modify non-existent prepared query' } },
      ),
      put('/v1/query/11111111-2222-3333-4444-555555555555', { Name: 'a' }, { expect: { status: 500 } }),
      del('/v1/query/11111111-2222-3333-4444-555555555555', { expect: { status: 500 } }),
      del('/v1/query/web', { expect: { status: 500 } }),
      create({ Name: 'a', Service: { Service: 'redis' } }),
      put('/v1/query/<<id>>', undefined, { expect: { status: 500, body: 'Must be bound to a session' } }),
      put(
        '/v1/query/<<id>>',
        { Name: 'a' },
        { expect: { status: 500, body: 'Must provide a Service name' } },
      ),
      put('/v1/query/<<id>>/execute', undefined, { expect: { status: 405 } }),
      del('/v1/query/<<id>>'),
    ),
    scenario(
      'a name belongs to one query, whatever its letter case, and is no id of another one',
      create({ Name: 'web', Service: { Service: 'redis' } }),
      refused({ Name: 'WEB', Service: { Service: 'redis' } }, "name 'WEB' aliases an existing query name"),
      refused({ Name: '<<id>>', Service: { Service: 'redis' } }, 'aliases an existing query ID'),
      put('/v1/query/<<id>>', { Name: 'Web', Service: { Service: 'redis' } }, { expect: { status: 200 } }),
      create({ Name: 'two', Service: { Service: 'redis' } }, { capture: { two: '$.ID' } }),
      put('/v1/query/<<two>>', { Name: 'web', Service: { Service: 'redis' } }, { expect: { status: 500 } }),
      del('/v1/query/<<id>>'),
      put('/v1/query/<<two>>', { Name: 'web', Service: { Service: 'redis' } }, { expect: { status: 200 } }),
      del('/v1/query/<<two>>'),
    ),
    scenario(
      'an invalid query is refused with a reason',
      refused({ Service: { Service: 'redis' } }, 'Invalid prepared query: Must be bound to a session'),
      refused({ ID: 'x', Name: 'a', Service: { Service: 'redis' } }, 'ID must be empty'),
      refused({ Name: 'a' }, 'Must provide a Service name to query'),
      refused({ Name: 'a', Token: '<hidden>', Service: { Service: 'x' } }, "Bad Token '<hidden>'"),
      refused({ Name: 'a', Service: { Service: 'x', Failover: { NearestN: -1 } } }, "Bad NearestN '-1'"),
      refused({ Name: 'a', Service: { Service: 'x', NodeMeta: { 'a b': 'c' } } }, 'Key contains invalid'),
      refused({ Name: 'a', Service: { Service: 'x' }, DNS: { TTL: 'x' } }, "Bad DNS TTL 'x'"),
      refused({ Name: 'a', Service: { Service: 'x' }, DNS: { TTL: '-1s' } }, "DNS TTL '-1000000000'"),
      refused({ Name: 'a', Session: 'x', Service: { Service: 'x' } }, 'invalid session "x"'),
      refused(
        { Name: 'a', Session: '11111111-2222-3333-4444-555555555555', Service: { Service: 'x' } },
        'invalid session "11111111-2222-3333-4444-555555555555"',
      ),
      refused('', 'Request decode failed: EOF', 400),
      refused('x', 'Request decode failed: invalid character', 400),
      request(
        'POST',
        '/v1/query',
        { Name: 1 },
        {
          expect: { status: 400 },
        },
      ),
    ),
    scenario(
      'a query finds the instances that it describes',
      redis('a', { Tags: ['Primary', 'v1'], Meta: { version: '4' } }, { NodeMeta: { rack: '1' } }),
      redis('b', { Tags: ['v1'] }, { NodeMeta: { rack: '2' } }),
      redis('c', { Tags: ['v2'], Meta: { version: '5' } }),
      check('b', 'slow', 'warning'),
      check('c', 'dead', 'critical'),
      ...[
        {},
        { OnlyPassing: true },
        { IgnoreCheckIDs: ['dead'] },
        { OnlyPassing: true, IgnoreCheckIDs: ['dead', 'slow'] },
        { Tags: ['V1'] },
        { Tags: ['v1', '!primary'] },
        { Tags: ['none'] },
        { NodeMeta: { rack: '1' } },
        { ServiceMeta: { version: '4' } },
        { ServiceMeta: { version: '4' }, NodeMeta: { rack: '2' } },
      ].flatMap((fields) => [
        create({ Name: 'q', Service: { Service: 'redis', ...fields } }),
        execute('q/execute', { expect: { status: 200, body: '"Service":"redis"' } }),
        del('/v1/query/<<id>>'),
      ]),
      ...remove('a', 'b', 'c'),
    ),
    scenario(
      'a query is executed by its name in any letter case or by its id, with a limit',
      redis('a'),
      redis('b'),
      create({ Name: 'Web', Service: { Service: 'redis' }, DNS: { TTL: '5s' } }),
      execute('web/execute'),
      execute('<<id>>/execute'),
      execute('web/execute?limit=5&pretty'),
      execute('web/execute?limit=-1'),
      execute('web/execute?limit=1', { only: ['$.Service', '$.DNS', '$.Failovers'] }),
      execute('web/execute?limit=x', { expect: { status: 500, body: 'Bad limit: strconv.Atoi' } }),
      execute('web/execute?stale', { expect: { body: '"ConsistencyLevel":"stale"' } }),
      execute('web/execute?consistent', { expect: { body: '"ConsistencyLevel":"consistent"' } }),
      execute('web/execute?stale&consistent', { expect: { status: 400 } }),
      execute('web/execute?dc=nowhere', { expect: { status: 500, body: 'No path to datacenter' } }),
      execute('none/execute', { expect: { status: 404, body: 'Query not found' } }),
      get('/v1/query/web/explain'),
      get('/v1/query/none/explain', { expect: { status: 404 } }),
      del('/v1/query/<<id>>'),
      ...remove('a', 'b'),
    ),
    scenario(
      'instances are sorted by their distance from a node',
      ...['near', 'far', 'middle'].map((node) => redis(node, {}, { Address: `10.0.0.${node.length}` })),
      coordinate('near', 0.001),
      coordinate('middle', 0.01),
      coordinate('far', 0.1),
      get('/v1/coordinate/nodes', {
        // Consul gathers coordinates for some seconds before it shows them.
        until: /"far"[^]*"middle"[^]*"near"/,
        ignore: ['$'],
      }),
      create({ Name: 'q', Service: { Service: 'redis', Near: 'far' } }),
      get('/v1/query/q/execute', { expect: { body: /"Node":"far"[^]*"Node":"middle"[^]*"Node":"near"/ } }),
      get('/v1/query/q/execute?near=near', {
        expect: { body: /"Node":"near"[^]*"Node":"middle"[^]*"Node":"far"/ },
      }),
      get('/v1/query/q/execute?near=_ip', {
        headers: { 'X-Forwarded-For': '10.0.0.6' },
        expect: { body: /"Node":"middle"[^]*"Node":"near"[^]*"Node":"far"/ },
      }),
      execute('q/execute?near=_ip', { headers: { 'X-Forwarded-For': '10.9.9.9' } }),
      del('/v1/query/<<id>>'),
      ...remove('near', 'middle', 'far'),
    ),
    scenario(
      'a template answers all names with its prefix, the longest one first',
      redis('a', { Tags: ['v1'] }),
      create({
        Name: 'geo-',
        Template: { Type: name, Regexp: String.raw`^geo-(.*?)-([^\-]+)$` },
        Service: { Service: '${match(1)}', Tags: ['${match(2)}'], Near: '${name.suffix}' },
      }),
      get('/v1/query/geo-redis-v1/explain', { expect: { body: '"Tags":["v1"]' } }),
      execute('geo-redis-v1/execute', { expect: { body: '"Node":"a"' } }),
      execute('geo-redis-v2/execute'),
      execute('GEO-redis-v1/execute'),
      get('/v1/query/GEO-x/explain'),
      execute('<<id>>/execute', { expect: { status: 500, body: 'can only be resolved up by name' } }),
      create(
        { Template: { Type: name }, Service: { Service: '${name.full}' } },
        { capture: { all: '$.ID' } },
      ),
      refused({ Template: { Type: name }, Service: { Service: 'x' } }, 'with an empty name already exists'),
      execute('redis/execute', { expect: { body: '"Node":"a"' } }),
      get('/v1/query/ge/explain'),
      create({ Name: 'geo-redis', Service: { Service: 'other' } }, { capture: { exact: '$.ID' } }),
      get('/v1/query/geo-redis/explain', { expect: { body: '"Service":"other"' } }),
      get('/v1/query/geo-redis-v1/explain'),
      del('/v1/query/<<id>>'),
      get('/v1/query/geo-redis-v1/explain', { expect: { body: '"Service":"geo-redis-v1"' } }),
      del('/v1/query/<<all>>'),
      del('/v1/query/<<exact>>'),
      ...remove('a'),
    ),
    scenario(
      'the texts of a template have expressions',
      ...[
        { Tags: ['a${name.prefix}b', '${name.suffix}', '$${x}', '$$', '$x', '${ name.full }'] },
        { Tags: ['${match(0)}', '${match(1)}', '${match(9)}', '${match(0 - 1)}'] },
        { Tags: ['${1 + 2 + 3}', '${(1 + 2) * 3}', '${7 / 2}', '${7 % 4}', '${1.5 + 1}', '${-3}'] },
        { Tags: ['${"quoted ${name.full} \\"x\\""}', '${agent.segment}', 'ü${name.suffix}é'] },
        { NodeMeta: { k: '${name.suffix}' }, ServiceMeta: { k: '${match(1)}' }, Near: '${name.full}' },
        { Failover: { Datacenters: ['${name.suffix}'] }, IgnoreCheckIDs: ['${match(1)}'] },
      ].flatMap((fields) => [
        create({
          Name: 'q',
          Template: { Type: name, Regexp: '^q(.)' },
          Service: { Service: 'x', ...fields },
        }),
        get('/v1/query/qab/explain', { expect: { status: 200 } }),
        del('/v1/query/<<id>>'),
      ]),
      create({
        Name: 'q',
        Template: { Type: name, RemoveEmptyTags: true },
        Service: { Service: 'x', Tags: ['', '${match(1)}', 'a'] },
      }),
      get('/v1/query/q/explain', { expect: { body: '"Tags":["a"]' } }),
      del('/v1/query/<<id>>'),
    ),
    scenario(
      'a template with a mistake is refused',
      refused({ Name: 'a', Template: { Type: 'x' }, Service: { Service: 'x' } }, "Bad Template.Type 'x'"),
      refused(
        { Name: 'a', Template: { Type: name, Regexp: '(' }, Service: { Service: 'x' } },
        'missing closing )',
      ),
      refused(
        { Name: 'a', Template: { Type: name }, Service: { Service: '${nope}' } },
        'unknown variable accessed: nope',
      ),
      refused(
        { Name: 'a', Template: { Type: name }, Service: { Service: 'x', Tags: ['${match()}'] } },
        'expected 1 arguments, got 0',
      ),
    ),
    scenario(
      'what depends on the service mesh is refused, and an equal update changes nothing',
      create({ Name: 'q', Service: { Service: 'redis' } }),
      put('/v1/query/<<id>>', { Name: 'q', Service: { Service: 'redis' } }, { expect: { status: 200 } }),
      get('/v1/query/<<id>>', { differs: { id: 'same-prepared-query', at: ['body $[0].ModifyIndex'] } }),
      get('/v1/query/q/execute?connect=true', {
        differs: {
          id: 'prepared-query-connect',
          at: ['status', 'body', 'header'],
          gateway: { status: 501, body: 'connect needs the service mesh' },
        },
      }),
      del('/v1/query/<<id>>'),
      request(
        'POST',
        '/v1/query',
        { Name: 'mesh', Service: { Service: 'redis', Connect: true } },
        {
          differs: {
            id: 'prepared-query-connect',
            at: ['status', 'body', 'header'],
            gateway: { status: 500, body: 'Connect needs the service mesh' },
          },
        },
      ),
      get('/v1/query/mesh/explain', {
        capture: { mesh: '$.Query.ID' },
        captureElse: 'none',
        differs: { id: 'prepared-query-connect', at: ['status', 'body', 'header'], gateway: { status: 404 } },
      }),
      del('/v1/query/<<mesh>>', {
        differs: { id: 'prepared-query-connect', at: ['status', 'body', 'header'] },
      }),
    ),
    scenario(
      'a query ends with its session',
      put('/v1/session/create', {}, { capture: { session: '$.ID' } }),
      create({ Session: '<<session>>', Service: { Service: 'redis' } }),
      create(
        { Name: 'q', Session: '<<session>>', Service: { Service: 'redis' } },
        { capture: { named: '$.ID' } },
      ),
      get('/v1/query/<<id>>', { expect: { status: 200 } }),
      execute('<<id>>/execute'),
      put('/v1/session/destroy/<<session>>'),
      get('/v1/query/<<id>>', { expect: { status: 404 } }),
      get('/v1/query', { expect: { body: '[]' } }),
    ),
    scenario(
      'a blocking query waits for a change of the prepared queries',
      create({ Name: 'q', Service: { Service: 'redis' } }),
      get('/v1/query', { capture: { index: 'header X-Consul-Index' } }),
      blocksUntilChange('/v1/query?index=<<index>>', [
        put('/v1/query/<<id>>', { Name: 'q', Service: { Service: 'web' } }),
      ]),
      get('/v1/query/<<id>>', { capture: { index: 'header X-Consul-Index' } }),
      blocksUntilChange('/v1/query/<<id>>?index=<<index>>', [
        put('/v1/query/<<id>>', { Name: 'q', Service: { Service: 'db' } }),
      ]),
      del('/v1/query/<<id>>'),
    ),
  ],
};
