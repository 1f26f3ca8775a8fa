import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { AnsweredRequest } from '../../../compat/http/interceptor.ts';
import { Router } from '../../../compat/http/router.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Read, RouteResult } from '../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { must } from '../../../src/kernel/assert.ts';
import { inPieces } from '../../support/pieces.ts';
import { apiRequest } from '../../support/state.ts';
import { get, HttpFixture } from './http-fixture.ts';

const nodes = 1000;
const router = new Router(routeTable);
let observer: ((answered: AnsweredRequest) => void) | undefined;
const interceptor = {
  isIdle: true,
  responses: () => undefined,
  intercept: () => undefined,
  observerOf: () => observer,
};
const fixture = new HttpFixture({ routes: routeTable, dispatcher: { interceptor } });
const { store } = fixture.machine;
let registrations = 0;

function handle(method: Method, url: string, body?: unknown): RouteResult {
  const request = apiRequest(method, url, body);
  const { route, rest } = must(router.match(request.path));
  return must(route.methods[method])({ ...request, rest }, fixture.context);
}

function write(url: string, body: object): void {
  const result = handle('PUT', url, body);
  if (result.kind !== 'write') throw new Error(`${url}: ${JSON.stringify(result)}`);
  fixture.live.touch(fixture.machine.step(result.command).touched);
}

/** Writes a node and all that it has anew, with other values. */
function register(nth: number): void {
  const [Node, mark] = [`n${nth}`, `r${++registrations}`];
  write('/v1/catalog/deregister', { Node });
  write('/v1/catalog/register', {
    Node,
    Address: mark,
    NodeMeta: { half: String(nth % 2) },
    Service: { Service: `s${nth}`, Tags: [mark] },
    Check: { CheckID: 'serfHealth', Name: mark, Status: 'passing' },
  });
  write('/v1/session/create', { Node });
  const Vec = [registrations / 1000, 0, 0, 0, 0, 0, 0, 0];
  write('/v1/coordinate/update', { Node, Coord: { Vec, Error: 1, Adjustment: 0, Height: 0.001 } });
}

const atOnce = (url: string) => wholeAnswer((handle('GET', url) as Read).evaluate(store, new Set()));

beforeAll(async () => {
  await fixture.open();
  for (let nth = 0; nth < nodes; nth++) register(nth);
}, 60_000);

afterAll(() => fixture.close());

test.each([
  ['/v1/catalog/nodes?', nodes],
  ['/v1/catalog/nodes?filter=Node==none', 0],
  ['/v1/catalog/services?', nodes],
  ['/v1/catalog/services?node-meta=half:0', nodes / 2],
  ['/v1/health/state/any?', nodes],
  ['/v1/health/state/passing?node-meta=half:1', nodes / 2],
  ['/v1/internal/ui/nodes?', nodes],
  ['/v1/internal/ui/services?', nodes],
  ['/v1/internal/ui/services?filter=Node.Meta.half==1', nodes / 2],
  ['/v1/coordinate/nodes?', nodes],
  ['/v1/session/list?', nodes],
])('%s is read a page or two at a time, and shows one moment', (url, items) => {
  const { body, index } = atOnce(url);
  const expected = JSON.parse(String(body)) as object;
  expect(Object.keys(expected)).toHaveLength(items);
  const answer = (handle('GET', `${url}&pretty`) as Read).evaluate(store, new Set());
  const range = jest.spyOn(store, 'range');
  const { pieces, head } = inPieces(answer, (nth) => {
    const pages = range.mock.calls.filter(
      ([kind, from]) => [...store.range(kind, from, undefined)].length > 0,
    );
    expect(pages.reduce((rows, [, , , limit = Infinity]) => rows + limit, 0)).toBeLessThanOrEqual(500);
    register(nodes - 1 - nth);
    range.mockClear();
  });
  range.mockRestore();
  expect(pieces.join('')).toBe(`${JSON.stringify(expected, null, 4)}\n`);
  expect(head.index).toBe(index);
});

test('a long list of nodes is sorted by distance', async () => {
  const { text } = await fixture.request('/v1/catalog/nodes?near=n0');
  const marks = (JSON.parse(text) as { Address: string }[]).map(({ Address }) => Number(Address.slice(1)));
  expect(marks).toHaveLength(nodes);
  expect(marks).toEqual(marks.toSorted((a, b) => a - b));
});

test.each(['catalog/nodes', 'catalog/%6eodes', 'catalog/services', 'health/state/any', 'session/list'])(
  'a plain request that waits for the long %s gets it with the change',
  async (path) => {
    const url = `/v1/${decodeURI(path)}`;
    const client = await fixture.raw();
    client.write(get(`/v1/${path}?index=${atOnce(url).index}`));
    await fixture.untilWaiting(1);
    write('/v1/catalog/deregister', { Node: 'n7' });
    const { body } = atOnce(url);
    await client.until((text) => text.endsWith(String(body)));
    expect(fixture.defects).toEqual([]);
    register(7);
  },
);

test('shadow reads get the body of an answer that was made in steps', async () => {
  const observed = new Promise<AnsweredRequest>((resolve) => (observer = resolve));
  const { text } = await fixture.request('/v1/catalog/services');
  expect(String((await observed).body)).toBe(text);
});
