import { afterEach, describe, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getKv } from '../../../src/state/kv/kv.ts';
import { hasIntents } from '../../../src/state/sessions/intents.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { put, register } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { lose } from '../lib/lose.ts';
import { ap, creating, eu, ThreeRegions, us, withhold } from '../lib/three-regions.ts';

// A session in us holds a lock in eu. Its gateway or group is away for a minute, so eu gives the lock to a rival.

const [holder, rival] = ['00000000-0000-4000-8000-000000000001', '00000000-0000-4000-8000-000000000002'];
const key = 'eu/leader';
const acquire = (session: string, name = key) => put(name, '', { kind: 'acquire', session });
let world: ThreeRegions;
afterEach(() => world.close());

async function holding(hasGroup: readonly boolean[], ttl = '10s'): Promise<void> {
  world = await ThreeRegions.start(hasGroup);
  const { quiet } = world;
  await world.delegate('eu/', eu);
  await quiet.do(world.actor(eu), register('n1'));
  await quiet.pass(1000);
  await quiet.do(world.actor(us), creating(holder, 'n1', { ttl }));
  await quiet.do(world.actor(us), acquire(holder));
  await quiet.pass(1000);
  expect(holders()).toEqual([holder]);
}

/** Kills the session's gateway, or all servers of its group. Returns a function that starts them again. */
function killKeepers(): () => void {
  const keepers = world.owners[us] === world.actor(us).nodeId ? [world.actor(us)] : world.of(us);
  for (const each of keepers) each.crash('killed');
  return () => {
    for (const each of keepers) world.restart(each);
  };
}

async function rivalTakesLock(): Promise<void> {
  await world.quiet.pass(60_000);
  await world.quiet.do(world.actor(eu), creating(rival, 'n1', { ttl: '' }));
  expect(await world.quiet.do(world.actor(eu), acquire(rival))).toMatchObject({ applied: true });
}

function everywhere<T>(read: (gateway: SimGateway) => T): T[] {
  return [...new Set(world.quiet.fleet.up.map(read))];
}

const holders = (name = key) => everywhere(({ store }) => getKv(store, name)?.ix);
const exists = () => everywhere(({ store }) => getSession(store, holder) !== undefined);
const records = () => everywhere(({ store }) => [...store.live(Kind.lostLock)].length);

/** For about a minute, the intent of an acquisition would make renewals ask the lock's owner in any case. */
async function untilIntentIsGone(): Promise<void> {
  while (hasIntents(world.actor(us).store, holder)) {
    expect(await world.quiet.result(world.renewing(world.actor(us), holder))).toBe(true);
    await world.quiet.pass(5000);
  }
}

/** Renews the session at each gateway of us, ten times a second. */
async function renewalsFor(ms: number): Promise<unknown[]> {
  const results: unknown[] = [];
  for (const endMs = world.quiet.fleet.nowMs + ms; world.quiet.fleet.nowMs < endMs;) {
    for (const at of world.of(us)) void world.renewing(at, holder).then((result) => results.push(result));
    await world.quiet.pass(100);
  }
  return results;
}

describe.each([
  ['a gateway', 'a gateway', [false, false, false]],
  ['a gateway', 'a group', [true, false, false]],
  ['a group', 'a gateway', [false, true, true]],
  ['a group', 'a group', [true, true, true]],
])('a session of %s whose lock %s has given to a rival', (_keeper, _owner, hasGroup) => {
  test.each(['10s', ''])('is never renewed again, and ends: TTL %j', async (ttl) => {
    await holding(hasGroup, ttl);
    const restart = killKeepers();
    await rivalTakesLock();
    restart();
    const results = await renewalsFor(15_000);
    expect(results).not.toContain(true);
    expect(results.at(-1)).toBe(false);
    expect([holders(), exists(), records()]).toEqual([[rival], [false], [0]]);
  });

  test("is not renewed if the rival's write overtakes the record of the loss", async () => {
    await holding(hasGroup);
    await untilIntentIsGone();
    const keepers = world.of(us);
    const restart = killKeepers();
    const deliver = withhold(keepers, `"kind":${Kind.lostLock},"key"`);
    await rivalTakesLock();
    restart();
    await world.quiet.pass(3000);
    await world.quiet.do(world.actor(eu), put(key, 'later', { kind: 'acquire', session: rival }));
    const results = await renewalsFor(12_000);
    expect([holders(), exists()]).toEqual([[rival], [true]]);
    deliver();
    expect([...results, ...(await renewalsFor(15_000))]).not.toContain(true);
    expect([exists(), records()]).toEqual([[false], [0]]);
  });
});

test('a session that has lost one lock gives up its locks in other zones', async () => {
  await holding([true, true, true]);
  await world.quiet.do(world.actor(us), acquire(holder, 'us/leader'));
  const restart = killKeepers();
  await rivalTakesLock();
  restart();
  await world.quiet.pass(10_000);
  expect([holders('us/leader'), exists()]).toEqual([[null], [false]]);
});

test.each([
  ['a third region', ap],
  ["the session's region", us],
])(
  'a session is not renewed if the zone has moved to %s, and the record of the loss is late',
  async (_, region) => {
    await holding([true, true, true]);
    await untilIntentIsGone();
    const keepers = world.of(us);
    const restart = killKeepers();
    const deliver = withhold(keepers, `"kind":${Kind.lostLock},"key"`);
    await rivalTakesLock();
    restart();
    await world.quiet.pass(3000);
    await world.delegate('eu/', region);
    void world.quiet.send(world.actor(ap), put(key, 'later', { kind: 'acquire', session: rival }));
    const results = await renewalsFor(15_000);
    deliver();
    expect([...results, ...(await renewalsFor(15_000))]).not.toContain(true);
    expect([holders(), exists(), records()]).toEqual([[rival], [false], [0]]);
  },
);

test("a session that has released its lock while the owner's log lagged is renewed through a cut", async () => {
  await holding([true, true, true]);
  await untilIntentIsGone();
  const { quiet } = world;
  withhold(world.of(us), 'eu/backlog');
  await quiet.do(world.actor(eu), put('eu/backlog', ''));
  await quiet.do(world.actor(eu), put(key, '', { kind: 'release', session: holder }));
  await quiet.pass(3000);
  expect(holders()).toEqual([null]);
  expect(getKv(world.actor(us).store, 'eu/backlog')).toBeUndefined();
  world.cutOff(eu);
  expect(new Set(await renewalsFor(5000))).toEqual(new Set([true]));
});

test('a session is not renewed while a group is still agreeing to free its lock', async () => {
  await holding([true, false, false]);
  const { quiet } = world;
  const [owner, keeper] = [world.actor(eu), world.actor(us)];
  const restart = killKeepers();
  await quiet.until(() => !owner.process.machine.isReachable(keeper.nodeId), 30_000);
  await quiet.pass(29_800);
  const endMs = quiet.fleet.nowMs + 3000;
  lose(world.of(eu), ({ body }) => quiet.fleet.nowMs < endMs && body.kind === 'offer' && body.slot !== null);
  await quiet.pass(400);
  expect(holders()).toEqual([holder]);
  restart();
  expect(await renewalsFor(15_000)).not.toContain(true);
  expect([holders(), exists()]).toEqual([[null], [false]]);
});

test('a session with more locks than fit into a batch ends, and leaves no record', async () => {
  await holding([true, true, true], '');
  const { quiet } = world;
  const keys = Array.from({ length: 600 }, (_, i) => `eu/more/${i}`);
  await quiet.result(Promise.all(keys.map((each) => quiet.send(world.actor(eu), acquire(holder, each)))));
  const restart = killKeepers();
  await rivalTakesLock();
  expect(records()).toEqual([601]);
  restart();
  await quiet.pass(15_000);
  expect([...new Set(keys.flatMap((each) => holders(each))), exists(), records()]).toEqual([
    null,
    [false],
    [0],
  ]);
});

test('a release that came early needs its owner no more once the log before it has come from a neighbour', async () => {
  await holding([true, true, true]);
  await untilIntentIsGone();
  const { quiet } = world;
  const standby = must(world.of(us).find((each) => each !== world.actor(us)));
  quiet.fleet.network.cut((a, b) => a === standby && b.region === eu);
  const deliver = withhold([standby], 'eu/backlog');
  await quiet.do(world.actor(eu), put('eu/backlog', ''));
  await quiet.do(world.actor(eu), put(key, '', { kind: 'release', session: holder }));
  await quiet.until(() => hasIntents(standby.store, holder), 3000);
  await quiet.until(() => getKv(world.actor(us).store, 'eu/backlog') !== undefined, 10_000);
  world.cutOff(eu);
  deliver();
  await renewalsFor(10_000);
  expect([exists(), hasIntents(standby.store, holder)]).toEqual([[true], false]);
});

test('a session that has released its lock itself is renewed after a long absence of its group', async () => {
  await holding([true, true, true]);
  const restart = killKeepers();
  await world.quiet.do(world.actor(eu), put(key, '', { kind: 'release', session: holder }));
  await rivalTakesLock();
  restart();
  expect((await renewalsFor(15_000)).at(-1)).toBe(true);
});

test.each(['eu/', 'eu/lead'])(
  'a session stays if an owner frees its lock after %s was taken from that owner',
  async (prefix) => {
    await holding([true, true, true], '');
    const { quiet } = world;
    const heal = world.cutOff(eu);
    await quiet.pass(60_000);
    expect([...world.actor(eu).store.live(Kind.lostLock)]).toHaveLength(1);
    const takeover = { kind: 'zone-takeover', prefix, reason: 'eu is lost' } as const;
    expect(await quiet.do(world.actor(ap), takeover)).toMatchObject({ kind: 'zone' });
    await quiet.pass(3000);
    heal();
    await quiet.pass(60_000);
    expect([holders(), exists()]).toEqual([[holder], [true]]);
    for (const kind of ['acquire', 'release', 'acquire'] as const)
      expect(await quiet.do(world.actor(us), put(key, kind, { kind, session: holder }))).toMatchObject({
        applied: true,
      });
    await quiet.do(world.actor(us), { kind: 'session-destroy', id: holder });
    await quiet.pass(3000);
    expect(records()).toEqual([0]);
  },
);
