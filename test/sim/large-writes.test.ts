import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { Message } from '../../src/node/message.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { kvOp, register } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';
import { creating, eu, ThreeRegions, us, withhold } from './lib/three-regions.ts';

// The group of eu changes 2,000 keys with one command, which takes it several batches.

const count = 2000;
const session = '00000000-0000-4000-8000-000000000001';
const other = '00000000-0000-4000-8000-000000000002';
let world: ThreeRegions;

beforeEach(async () => {
  world = await ThreeRegions.start([true, false, false]);
  const { quiet } = world;
  await quiet.do(world.actor(eu), register('n1'));
  await quiet.do(world.actor(eu), creating(session, 'n1', { ttl: '', behavior: 'delete' }));
  for (let from = 0; from < count; from += 100) {
    const ops = Array.from({ length: 100 }, (_, n) => ({
      ...kvOp('lock', `routes/old${from + n}`),
      session,
    }));
    await quiet.do(world.actor(eu), { kind: 'txn', ops });
  }
  await quiet.pass(2000);
});
afterEach(() => world.close());

const countOf = (text: string): number => (text === '' ? 0 : (JSON.parse(text) as unknown[]).length);
const left = ({ store }: SimGateway): number => [...store.live(Kind.kv)].length;

/** Collects the numbers of keys that a watcher and a polling reader get at a gateway, until `isOver`. */
function observe(gateway: SimGateway, mode: string, isOver: () => boolean): Set<number> {
  const http = world.httpAt(gateway);
  const seen = new Set<number>();
  const read = (index: string, isWatch: boolean): void =>
    void http('GET', `/v1/kv/routes/?keys&${mode}&wait=1s&index=${index}`).then(
      ({ status, text, headers }) => {
        if (status !== 500) seen.add(countOf(text));
        const shown = isWatch ? (headers['x-consul-index'] ?? '0') : '0';
        if (!isOver()) world.quiet.fleet.queue.after(2, () => read(shown, isWatch));
      },
    );
  read('0', true);
  read('0', false);
  return seen;
}

/** The log entry with this key reaches the gateway later than the others. */
function delayEntry(gateway: SimGateway, key: string, ms: number): void {
  const receive = gateway.receive.bind(gateway);
  gateway.receive = (from, payload) => {
    const parcel = payload as { readonly messages: readonly Message[] };
    const messages = parcel.messages.flatMap((message): Message[] => {
      if (message.family !== 'replication' || message.body.kind !== 'dots') return [message];
      const { body } = message;
      const dots = body.dots.filter(({ records }) => records.every((each) => each.key !== key));
      if (dots.length === body.dots.length) return [message];
      world.quiet.fleet.queue.after(ms, () => receive(from, { ...parcel, messages: [message] }));
      return dots.length === 0 ? [] : [{ ...message, body: { ...body, dots } }];
    });
    receive(from, { ...parcel, messages });
  };
}

const replacement: Command = {
  kind: 'txn',
  ops: [kvOp('delete-tree', 'routes/'), kvOp('set', 'routes/new')],
};

test.each<[string, Command, number]>([
  ['a transaction that replaces a tree', replacement, 1],
  ['the deletion of a tree', { kind: 'kv-delete-tree', prefix: 'routes/' }, 0],
  ['the end of a session', { kind: 'session-destroy', id: session }, 0],
])('readers in the region see the state before or after %s, and none between', async (_, command, after) => {
  let isOver = false;
  const seen = world.of(eu).map((gateway, at) => observe(gateway, at === 1 ? 'stale' : '', () => isOver));
  await world.quiet.pass(20);
  await world.quiet.do(world.actor(eu), command);
  await world.quiet.until(() => seen.every((each) => each.has(after)));
  isOver = true;
  expect(seen).toEqual(seen.map(() => new Set([count, after])));
});

test('so do readers in another region', async () => {
  let isOver = false;
  const seen = observe(must(world.of(us)[0]), '', () => isOver);
  await world.quiet.pass(20);
  await world.quiet.do(world.actor(eu), replacement);
  await world.quiet.until(() => seen.has(1));
  isOver = true;
  expect(seen).toEqual(new Set([count, 1]));
});

test.each<[string, Command]>([
  ['a tree of 300 keys', { kind: 'kv-delete-tree', prefix: 'few/' }],
  ['300 keys by a transaction', { kind: 'txn', ops: [kvOp('delete-tree', 'few/')] }],
  ['the 300 locks of a session', { kind: 'session-destroy', id: other }],
  [
    'the 300 locks of a deregistered node',
    { kind: 'catalog-deregister', node: 'n2', serviceId: '', checkId: '' },
  ],
])('a gateway outside the group waits for the last entry of the deletion of %s', async (_, command) => {
  const { quiet } = world;
  await quiet.do(world.actor(eu), register('n2'));
  await quiet.do(world.actor(eu), creating(other, 'n2', { ttl: '', behavior: 'delete' }));
  for (let from = 100; from < 400; from += 100) {
    const ops = Array.from({ length: 100 }, (__, n) => ({
      ...kvOp('lock', `few/${from + n}`),
      session: other,
    }));
    await quiet.do(world.actor(eu), { kind: 'txn', ops });
  }
  await quiet.pass(2000);
  const far = must(world.of(us)[0]);
  const http = world.httpAt(far);
  delayEntry(far, 'few/399', 1000);
  await quiet.do(world.actor(eu), command);
  await quiet.pass(300);
  const isPartial = left(far) > count && left(far) < count + 300;
  const { status } = await quiet.result(http('GET', '/v1/kv/few/?keys'));
  expect([isPartial, status]).toEqual([true, 404]);
});

test.each([0, 200])('it also waits if a second large deletion follows %i ms later', async (afterMs) => {
  const { quiet } = world;
  for (const folder of ['few', 'more'])
    for (let from = 100; from < 400; from += 100) {
      const ops = Array.from({ length: 100 }, (__, n) => kvOp('set', `${folder}/${from + n}`));
      await quiet.do(world.actor(eu), { kind: 'txn', ops });
    }
  await quiet.pass(2000);
  const far = must(world.of(us)[0]);
  const http = world.httpAt(far);
  delayEntry(far, 'few/399', 1000);
  void quiet.send(world.actor(eu), { kind: 'kv-delete-tree', prefix: 'few/' });
  if (afterMs > 0) await quiet.pass(afterMs);
  await quiet.do(world.actor(eu), { kind: 'kv-delete-tree', prefix: 'more/' });
  await quiet.pass(300);
  const few = [...far.store.live(Kind.kv)].filter(({ key }) => key.startsWith('few/')).length;
  const isPartial = few > 0 && few < 300;
  const { status } = await quiet.result(http('GET', '/v1/kv/few/?keys'));
  expect([isPartial, status]).toEqual([true, 404]);
});

test('a failover in the middle shows no part either', async () => {
  const leader = world.actor(eu);
  const standby = must(world.of(eu).find((each) => each !== leader));
  let isOver = false;
  const seen = observe(standby, 'stale', () => isOver);
  await world.quiet.pass(20);
  void world.quiet.send(leader, replacement);
  while (left(standby) === count) await world.quiet.pass(1);
  leader.crash('killed');
  expect(left(standby)).toBeGreaterThan(1);
  await world.quiet.until(() => seen.has(1));
  isOver = true;
  expect(seen).toEqual(new Set([count, 1]));
});

test('other keys do not wait meanwhile, and a part that never arrives stops no read in another region', async () => {
  const far = must(world.of(us)[0]);
  const http = world.httpAt(far);
  withhold([far], 'routes/old999');
  await world.quiet.do(world.actor(eu), replacement);
  await world.quiet.pass(100);
  const served: string[] = [];
  for (const path of ['routes/?keys', 'other'])
    void http('GET', `/v1/kv/${path}`).then(() => served.push(path));
  await world.quiet.until(() => served.length === 2);
  expect([served, left(far) > 1 && left(far) < count]).toEqual([['other', 'routes/?keys'], true]);
});

test('a query that waits when the group fails in the middle is refused', async () => {
  const leader = world.actor(eu);
  const survivor = must(world.of(eu).find((each) => each !== leader));
  const http = world.httpAt(survivor);
  const { headers } = await world.quiet.result(http('GET', '/v1/kv/routes/?keys&stale'));
  const statuses: number[] = [];
  const path = `/v1/kv/routes/?keys&stale&wait=20s&index=${headers['x-consul-index']}`;
  void http('GET', path).then(({ status }) => statuses.push(status));
  await world.quiet.pass(20);
  void world.quiet.send(leader, replacement);
  while (left(survivor) === count) await world.quiet.pass(1);
  for (const each of world.of(eu)) if (each !== survivor) each.crash('killed');
  await world.quiet.pass(22_000);
  expect(statuses).toEqual([500]);
});

test('if the group fails in the middle, reads of its keys are refused, and served again after a takeover', async () => {
  const leader = world.actor(eu);
  const survivor = must(world.of(eu).find((each) => each !== leader));
  const http = world.httpAt(survivor);
  const statuses: number[] = [];
  const read = async (): Promise<void> => {
    void http('GET', '/v1/kv/routes/?keys&stale').then(({ status }) => statuses.push(status));
    await world.quiet.pass(15_000);
  };
  void world.quiet.send(leader, replacement);
  while (left(survivor) === count) await world.quiet.pass(1);
  for (const each of world.of(eu)) if (each !== survivor) each.crash('killed');
  await read();
  await world.quiet.do(must(world.of(us)[0]), { kind: 'zone-takeover', prefix: '', reason: 'test' });
  await world.quiet.pass(2000);
  await read();
  expect(statuses).toEqual([500, 200]);
});
