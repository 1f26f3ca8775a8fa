import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { text as readText } from 'node:stream/consumers';
import { Router } from '../../../compat/http/router.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Read, RouteResult, StoredBody } from '../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { must } from '../../../src/kernel/assert.ts';
import { waitAbove } from '../../support/live-queries.ts';
import { inPieces } from '../../support/pieces.ts';
import { countRows } from '../../support/rows-read.ts';
import { apiRequest } from '../../support/state.ts';
import { get, HttpFixture } from './http-fixture.ts';

const size = 700;
const health = '/v1/health/service/web';
const router = new Router(routeTable);
const fixture = new HttpFixture({ routes: routeTable });
const { store } = fixture.machine;
const sessions: string[] = [];
let marks = 0;

function handle(method: Method, url: string, body?: unknown): RouteResult {
  const request = apiRequest(method, url, body);
  const { route, rest } = must(router.match(request.path));
  return must(route.methods[method])({ ...request, rest }, fixture.context);
}

function write(url: string, body?: object): string {
  const result = handle('PUT', url, body);
  if (result.kind !== 'write') throw new Error(`${url}: ${JSON.stringify(result)}`);
  const { outcome, touched } = fixture.machine.step(result.command);
  fixture.live.touch(touched);
  return String(result.reply(outcome).body);
}

/** Gives new values to an instance of `web` with a node of its own, and to a service, a session and a lock of the node `hub`. */
function register(nth: number): void {
  const mark = `m${++marks}`;
  for (const [Node, Service] of [
    [`n${nth}`, 'web'],
    ['hub', `s${nth}`],
  ]) {
    write('/v1/catalog/register', {
      Node,
      Address: mark,
      Service: { Service, Port: 80, Tags: [mark], Connect: { Native: true } },
      Check: { CheckID: Service, ServiceID: Service, Name: mark, Status: nth % 2 ? 'passing' : 'warning' },
    });
  }
  if (nth in sessions) write(`/v1/session/destroy/${sessions[nth]}`);
  sessions[nth] = (JSON.parse(write('/v1/session/create', { Node: 'hub', Checks: [] })) as { ID: string }).ID;
  write(`/v1/kv/${mark}?acquire=${sessions[nth]}`);
}

/** Changes the node alone, and answers its new address. `n99` is the last one of `web`. */
function moveNode(Node = 'n99'): string {
  const Address = `moved${++marks}`;
  write('/v1/catalog/register', { Node, Address });
  return Address;
}

const read = (url: string) => handle('GET', url) as Read;
const atOnce = (url: string) => wholeAnswer(read(url).evaluate(store, new Set()));
function textOf(stored: StoredBody): Promise<string> {
  stored.retain();
  return readText(stored.chunks()).finally(() => stored.release());
}
const whenMade = (index: number | bigint = -1): Promise<string> =>
  new Promise((resolve) =>
    waitAbove(fixture.live, read(health), index, ({ answer, stored }) =>
      resolve(stored === undefined ? String(answer.body) : textOf(stored)),
    ),
  );

beforeAll(async () => {
  await fixture.open();
  for (let nth = 0; nth < size; nth++) register(nth);
}, 60_000);
afterEach(() => void jest.restoreAllMocks());
afterAll(() => fixture.close());

test.each([
  ['health/service/web?', '"Checks"', size],
  ['health/service/web?passing', '"Checks"', size / 2],
  ['health/connect/web?', '"Checks"', size],
  ['health/checks/web?', '"CheckID"', size],
  ['health/service/s99?', '"CheckID"', 1],
  ['health/node/hub?', '"CheckID"', size],
  ['catalog/service/web?', '"ServiceID"', size],
  ['catalog/connect/s99?', '"ServiceID"', 1],
  ['catalog/node/hub?', '"Tags"', size],
  ['catalog/node/abcd?', 'null', 1],
  ['catalog/node-services/hub?', '"Tags"', size],
  ['internal/ui/node/hub?', '"CheckID"', size],
  ['session/node/hub?', '"ID"', size],
  ['grapevine/locks?', '"Keys":["m', size],
  ['operator/usage?', `"BillableServiceInstances":${2 * size},"Nodes":${size + 1}`, 1],
])('/v1/%s is read some hundred rows at a time, and shows one moment', (path, part, times) => {
  const { body, index } = atOnce(`/v1/${path}`);
  expect(String(body).split(part)).toHaveLength(times + 1);
  const rowsRead = countRows(store);
  const answer = read(`/v1/${path}&pretty`).evaluate(store, new Set());
  const { pieces, head } = inPieces(answer, (nth) => {
    expect(rowsRead()).toBeLessThan(600);
    if (nth < 10) register(99 - nth);
    rowsRead();
  });
  expect(pieces.join('')).toBe(`${JSON.stringify(JSON.parse(String(body)), null, 4)}\n`);
  expect(head.index).toBe(index);
});

test('a plain request that waits for a large service is woken by its last node', async () => {
  const client = await fixture.raw();
  await fixture.request(health);
  client.write(get(`${health}?index=${atOnce(health).index}`));
  await fixture.untilWaiting(1);
  moveNode();
  const { body } = atOnce(health);
  await client.until((text) => text.endsWith(String(body)));
  expect(fixture.defects).toEqual([]);
});

test('a node that changes before the answer has reached it is shown to those who wait, and to those who ask later', async () => {
  moveNode();
  const [early, waiting] = [whenMade(), whenMade(atOnce(health).index)];
  const address = moveNode();
  const answers = await Promise.all([early, waiting, whenMade()]);
  expect(answers.map((text) => text.includes(address))).toEqual([false, true, true]);
});

test('the answer is kept although other nodes change while it is made, and afterwards', async () => {
  moveNode();
  const made = whenMade();
  moveNode('hub');
  await made;
  moveNode('hub');
  expect(fixture.live.hasResult(read(health))).toBe(true);
});

test('a wait ends although new coordinates outdate each answer while it is made', async () => {
  const url = `${health}?near=n0`;
  const Coord = { Vec: [0, 0, 0, 0, 0, 0, 0, 0], Error: 1, Adjustment: 0 };
  const move = (): void => {
    write('/v1/coordinate/update', { Node: 'n0', Coord: { ...Coord, Height: ++marks / 1e6 } });
    next = setImmediate(move);
  };
  let next = setImmediate(move);
  const { status } = await fixture
    .request(`${url}&wait=50ms&index=${atOnce(url).index}`)
    .finally(() => clearImmediate(next));
  expect(status).toBe(200);
}, 30_000);
