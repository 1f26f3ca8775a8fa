import { afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { callerWith, unrestricted, type Caller } from '../../../../compat/acl/access-control.ts';
import { authorizerOf, type DefaultPolicy } from '../../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../../compat/acl/rules.ts';
import { Router } from '../../../../compat/http/router.ts';
import { routeTable } from '../../../../compat/routes/table.ts';
import type { Method, Read, RouteResult, Write } from '../../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../../compat/wire/take-answer.ts';
import { SqliteStore } from '../../../../src/io/store/sqlite/store.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { atOnce } from '../../../../src/kernel/steps.ts';
import { checkValue, getCheck } from '../../../../src/state/catalog/catalog.ts';
import { IndexMax, instancesOf, nonPassingChecks, withChecks } from '../../../../src/state/catalog/reads.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import type { RowView } from '../../../../src/state/store.ts';
import { encodeValue } from '../../../../src/state/values.ts';
import { waitAbove } from '../../../support/live-queries.ts';
import { countRows } from '../../../support/rows-read.ts';
import { apiRequest } from '../../../support/state.ts';
import { HttpFixture } from '../../http/http-fixture.ts';

const router = new Router(routeTable);
const fixture = new HttpFixture({ routes: routeTable });
const { store } = fixture.machine;
let marks = 0;

function handle(method: Method, path: string, body?: object, caller = unrestricted): RouteResult {
  const request = apiRequest(method, `/v1/${path}`, body);
  const { route, rest } = must(router.match(request.path));
  return must(route.methods[method])({ ...request, rest, caller }, fixture.context);
}

const read = (path: string, caller?: Caller) => handle('GET', path, undefined, caller) as Read;
const answer = (path: string, caller?: Caller) => wholeAnswer(read(path, caller).evaluate(store, new Set()));

function write(verb: 'register' | 'deregister', body: object): void {
  fixture.live.touch(fixture.machine.step((handle('PUT', `catalog/${verb}`, body) as Write).command).touched);
}

/** Changes a node, its instance and their checks. Returns the instance's new tag. */
function register(Node: string, Status = 'passing', Service = 'web'): string {
  const mark = `mark${++marks}`;
  write('register', {
    Node,
    Address: mark,
    NodeMeta: { rack: Node },
    Service: { ID: 'one', Service, Port: 80, Tags: [mark], Connect: { Native: true } },
    Checks: [
      { CheckID: 'http', ServiceID: 'one', Name: mark, Status },
      { CheckID: 'serfHealth', Name: mark, Status: 'passing' },
    ],
  });
  return mark;
}

beforeAll(() => {
  for (let nth = 0; nth < 320; nth++) register(`n${nth}`);
  register('a', 'critical', 'db');
  register('b', 'critical', 'DB');
}, 60_000);
afterEach(() => void jest.restoreAllMocks());

// It takes 256 rows to find that a service is large.
test.each([
  ['health/state/critical', 10],
  ['health/state/critical?node-meta=rack:n1', 10],
  ['health/state/any', 10],
  ['catalog/nodes', 10],
  ['catalog/nodes?filter=Node==n1', 10],
  ['catalog/services', 10],
  ['catalog/services?node-meta=rack:n1', 10],
  ['internal/ui/services', 10],
  ['health/service/web', 270],
  ['health/connect/web', 270],
  ['health/checks/web', 270],
  ['catalog/service/web', 270],
])('after one change, %s shows it and reads fewer than %d rows', (path, rowsMax) => {
  answer(path);
  const mark = register('n1', 'critical');
  const rowsRead = countRows(store);
  expect(String(answer(path).body)).toContain(mark);
  expect(rowsRead()).toBeLessThan(rowsMax);
});

test.each([
  ['health/state/unknown?node-meta=x:1', Kind.check, { Check: { Name: 'new', Status: 'passing' } }],
  ['catalog/services?node-meta=x:1', Kind.service, { Service: { Service: 'new' } }],
])('%s has the index of its table, though its response stays empty', async (path, kind, change) => {
  const indexNow = () =>
    new Promise<number | bigint>((resolve) =>
      waitAbove(fixture.live, read(path), -1, (shared) => resolve(shared.answer.index)),
    );
  const index = await indexNow();
  write('register', { Node: 'n2', SkipNodeUpdate: true, ...change });
  const rowsRead = countRows(store);
  expect(store.tableIndex(kind)).toBeGreaterThan(index);
  expect(await indexNow()).toBe(store.tableIndex(kind));
  expect(rowsRead()).toBeLessThan(10);
});

test.each([
  ['catalog/nodes', 'Node'],
  ['health/state/any', 'Node'],
  ['health/service/web', 'Node.Node'],
])('a further filter on %s parses only the rows that have changed', (path, field) => {
  answer(`${path}?filter=${field}==n1`);
  const mark = register('n2');
  const parse = jest.spyOn(JSON, 'parse');
  expect(String(answer(`${path}?filter=${field}==n2`).body)).toContain(mark);
  expect(parse.mock.calls.length).toBeLessThan(20);
});

test('the list of all checks follows a check whose output becomes long, changes, and becomes short again', () => {
  const outputs = (): unknown =>
    (JSON.parse(String(answer('health/state/any').body)) as { CheckID: string; Output: string }[]).flatMap(
      ({ CheckID, Output }) => (CheckID === 'talks' ? Output : []),
    );
  for (const Output of ['short', 'a'.repeat(2000), 'b'.repeat(2000), 'short again']) {
    write('register', { Node: 'n3', SkipNodeUpdate: true, Check: { Name: 'talks', Output } });
    expect(outputs()).toEqual([Output]);
  }
  write('deregister', { Node: 'n3', CheckID: 'talks' });
  expect(outputs()).toEqual([]);
});

test('an unchanged instance of a large service shows a check that is added, changed and removed', () => {
  const shown = () => /disk-\w+/.exec(String(answer('health/service/web').body))?.[0];
  expect(shown()).toBeUndefined();
  for (const Name of ['disk-new', 'disk-changed']) {
    write('register', { Node: 'n9', SkipNodeUpdate: true, Check: { CheckID: 'z', ServiceID: 'one', Name } });
    expect(shown()).toBe(Name);
  }
  write('deregister', { Node: 'n9', CheckID: 'z' });
  expect(shown()).toBeUndefined();
});

function webIn(view: RowView): string {
  const [index, topics] = [new IndexMax(), new Set<string>()];
  const all = atOnce(withChecks(view, index, atOnce(instancesOf(view, topics, index, 'web'))));
  return JSON.stringify([index.orTableIndex(view), [...topics], all], (name, value: unknown) =>
    name === 'row' ? undefined : value,
  );
}

test('a large service has the same instances, checks, topics and index from projections as from rows', () => {
  const check = { ...checkValue(must(getCheck(store, 'n8', 'serfHealth'))), status: 'critical' };
  for (const change of [
    () => register('n3', 'warning'),
    () => register('n3', 'passing', 'renamed'),
    () => write('deregister', { Node: 'n4' }),
    () => write('deregister', { Node: 'n5', CheckID: 'serfHealth' }),
    () => write('deregister', { Node: 'n6', CheckID: 'http' }),
    () =>
      write('register', {
        Node: 'n7',
        SkipNodeUpdate: true,
        Service: { Service: 'x' },
        Check: { CheckID: 'serfHealth', ServiceID: 'x' },
      }),
    () => fixture.machine.step({ kind: 'member-health', node: 'n8', check }),
  ]) {
    change();
    const snapshot = store.snapshot();
    expect(webIn(snapshot)).toBe(webIn(store));
    snapshot.close();
  }
});

test('SQLite lists checks by their status and type, whatever their tags say, and a snapshot by the earlier one', () => {
  const sqlite = new SqliteStore({ file: ':memory:' });
  const row = must(getCheck(store, 'n0', 'http'));
  const put = (key: string, status: string | null, ...serviceTags: string[]): void => {
    const value = status === null ? null : encodeValue({ ...checkValue(row), status, serviceTags });
    sqlite.transact(() => sqlite.put({ ...row, key, value }));
  };
  put('a', 'passing');
  put('b', 'critical', 'status', 'passing');
  put('c', 'passing', 'status');
  put('d', 'passing!');
  put('e', null);
  sqlite.transact(() =>
    sqlite.put({
      ...row,
      key: 'f',
      value: encodeValue({ ...checkValue(row), status: 'passing', type: 'session' }),
    }),
  );
  const before = sqlite.snapshot();
  put('a', 'warning');
  put('d', 'passing');
  const lists = [nonPassingChecks(before), nonPassingChecks(sqlite), sqlite.suspectChecks()];
  expect(lists.map((rows) => Array.from(rows, ({ key }) => key).join(''))).toEqual(['bd', 'ab', 'abcf']);
  sqlite.close();
});

function holderOf(rules: readonly string[], accessorId = 'id', otherwise: DefaultPolicy = 'deny'): Caller {
  const parsed = parseRules(rules.map((rule) => rule.replace(/\w+$/, '{ policy = "$&" }')).join('\n'));
  if (!parsed.ok) throw new Error(parsed.error);
  return callerWith(authorizerOf([parsed.value], otherwise), accessorId);
}

const [nodes, services] = ['node_prefix "" read', 'service_prefix "" read'];

test.each([
  ['health/service/db', services, 1],
  ['health/service/db', 'service "db" read', 1],
  ['catalog/services', services, 1],
  ['catalog/services', 'service "db" read', 2],
  ['health/state/critical', services, 1],
  ['internal/ui/nodes', services, 1],
  ['grapevine/locks', services, 2],
])('%s is evaluated for two teams with %s %d times', (path, rule, times) => {
  const teams = ['x', 'y'].map((team) =>
    holderOf([nodes, rule, `service "${team}" write`, `key "${team}" read`]),
  );
  expect(new Set(teams.map((team) => read(path, team).key)).size).toBe(times);
});

test.each(['health/service/db', 'catalog/service/DB', 'health/state/critical', 'catalog/node/a'])(
  'callers share %s only if each would get the same response alone',
  (path) => {
    const ofServices = [
      [],
      [services],
      ['service "db" read'],
      ['service "DB" write'],
      ['service_prefix "d" read'],
      [services, 'service_prefix "D" deny'],
      [services, 'service "one" deny'],
    ];
    const callers = [[], [nodes], ['node "a" read'], [nodes, 'node "a" deny']]
      .flatMap((ofNodes) => ofServices.map((rules) => [...ofNodes, ...rules]))
      .flatMap((rules) => [holderOf(rules), holderOf(rules, ''), holderOf(rules, 'id', 'allow')]);
    const shared = new Map(callers.map((caller) => [read(path, caller).key, answer(path, caller)]));
    for (const caller of callers) expect(shared.get(read(path, caller).key)).toEqual(answer(path, caller));
  },
);
