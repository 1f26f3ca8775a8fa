import { afterEach, describe, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getKv } from '../../../src/state/kv/kv.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { possibleLocks } from '../../../src/state/sessions/intents.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../../src/state/values.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { QuietFleet } from '../lib/quiet-fleet.ts';
import { ap, creating, eu, ThreeRegions, us, withhold } from '../lib/three-regions.ts';

const id = '00000000-0000-4000-8000-000000000001';
const rival = '00000000-0000-4000-8000-000000000002';
const sessionRecord = `"kind":2,"key":"${id}"`;
const granted = { applied: true };
const lone = [false, false, false];

let world: ThreeRegions;
let quiet: QuietFleet;

async function start(hasGroup?: readonly boolean[]): Promise<void> {
  world = await ThreeRegions.start(hasGroup);
  ({ quiet } = world);
  await attach(eu);
  await quiet.pass(500);
}
afterEach(() => world.close());

const attach = (region: number, home = region, status?: string): Promise<CommandOutcome> =>
  quiet.do(quiet.at(region), world.attaching('host', home, status));
const acquiring = (key: string, session = id): Command => put(key, 'v', { kind: 'acquire', session });
const holder = ({ store }: SimGateway, key: string): string | null | undefined => getKv(store, key)?.ix;
const regionAt = (gateway: SimGateway): number | undefined => world.regionAt(gateway, id);
const renew = (gateway: SimGateway): Promise<unknown> => quiet.result(world.renewing(gateway, id));
const arrival = (region: number): Promise<number> =>
  quiet.until(() => quiet.fleet.up.every((each) => regionAt(each) === region), 5000);

/** A session of eu, whose host is still there. */
async function create(keys: readonly string[] = [], fields: Partial<SessionValue> = {}): Promise<void> {
  expect(await quiet.do(quiet.at(0), creating(id, 'host', fields))).toMatchObject({ kind: 'session' });
  for (const key of keys) expect(await quiet.do(quiet.at(0), acquiring(key))).toMatchObject(granted);
  await quiet.pass(500);
}

/** The session's region after enough time for a move. */
async function regionLater(): Promise<number | undefined> {
  await quiet.pass(7000);
  return regionAt(quiet.at(0));
}

/** Calls `work` once, when the leader of eu has drafted the move and the batch is still open. */
function whileMoveIsOpen(work: () => void): void {
  const leadership = must(world.actor(eu).process.machine.groups.leadership(must(world.owners[eu])));
  const draft = leadership.draft.bind(leadership);
  leadership.draft = (next, previous) => {
    const batch = draft(next, previous);
    if (!batch.entries.flat().some(({ key }) => key === id)) return batch;
    leadership.draft = draft;
    work();
    return batch;
  };
}

describe.each([
  ['a group to a group', [true, true, true]],
  ['a gateway to a group', [false, true, false]],
  ['a group to a gateway', [true, false, false]],
  ['a gateway to a gateway', lone],
])('a session that moves from %s', (_, hasGroup) => {
  test('waits for its lock, keeps it through a cut of two minutes, and expires', async () => {
    await start(hasGroup);
    await create(['app/leader']);
    await attach(us);
    expect(await regionLater()).toBe(eu);
    await world.delegate('app/', us);
    await arrival(us);
    const repair = world.cutOff(eu);
    for (let round = 0; round < 30; round++) {
      if (round === 24) repair();
      expect(await renew(must(world.of(us)[round % 3]))).toBe(true);
      await quiet.pass(5000);
    }
    expect(new Set(quiet.fleet.up.map((each) => holder(each, 'app/leader')))).toEqual(new Set([id]));
    await quiet.pass(14_000);
    await quiet.until(() => holder(quiet.at(0), 'app/leader') === null, 2000);
  });

  test('is renewed at every gateway during the move, within two seconds', async () => {
    await start(hasGroup);
    await create();
    await attach(us);
    const renewals: Promise<unknown>[] = [];
    for (let after = 0; after < 60; after += regionAt(quiet.at(0)) === us ? 1 : 0) {
      const [gateway, sentMs] = [quiet.at(renewals.length % 9), quiet.fleet.nowMs];
      renewals.push(world.renewing(gateway, id).then((is) => quiet.fleet.nowMs - sentMs < 2000 && is));
      await quiet.pass(10);
      expect(renewals.length).toBeLessThan(600);
    }
    expect(new Set(await quiet.result(Promise.all(renewals)))).toEqual(new Set([true]));
  });

  test.each([
    ['its own gateway', ap],
    ['one that knows of the move', us],
  ])(
    'has its new owner know of a lock in a region that has missed the move, taken at %s',
    async (_at, asked) => {
      await start(hasGroup);
      await create();
      withhold(world.of(ap), sessionRecord);
      withhold(world.of(us), '"key":"ap/lock"');
      await attach(us);
      await quiet.until(() => world.of(us).every((each) => regionAt(each) === us), 5000);
      void quiet.send(must(world.of(asked)[1]), acquiring('ap/lock'));
      await quiet.until(() => holder(world.actor(ap), 'ap/lock') === id, 7000);
      const known = possibleLocks(world.actor(us).store, id);
      expect([regionAt(world.actor(ap)), known]).toEqual([eu, ['ap/lock']]);
    },
  );

  test('is not renewed once a region that has missed the move counts the earlier owner as failed', async () => {
    await start(hasGroup);
    await create();
    withhold(world.of(ap), sessionRecord);
    await attach(us);
    await quiet.until(() => regionAt(world.actor(us)) === us, 5000);
    expect(await quiet.do(world.actor(ap), acquiring('ap/lock'))).toMatchObject(granted);
    world.cutOff(eu);
    let renewedMs = 0;
    for (let round = 0; holder(world.actor(ap), 'ap/lock') === id; round++) {
      expect(round).toBeLessThan(100);
      const sentMs = quiet.fleet.nowMs;
      void world.renewing(world.actor(us), id).then((is) => is === true && (renewedMs = sentMs));
      await quiet.pass(2000);
    }
    expect(renewedMs).toBeGreaterThan(0);
    expect(quiet.fleet.nowMs - renewedMs).toBeGreaterThan(20_000);
  });
});

describe('a session stays', () => {
  test('while its host has taken refuge, and follows its home', async () => {
    await start();
    await create();
    await attach(us, eu);
    expect(await regionLater()).toBe(eu);
    await attach(us);
    await arrival(us);
  });

  test('while its host is not attached in its home', async () => {
    await start();
    await create();
    await attach(ap, us);
    expect(await regionLater()).toBe(eu);
  });

  test('while its host is critical', async () => {
    await start();
    await create();
    await attach(us, us, 'critical');
    expect(await regionLater()).toBe(eu);
  });

  test('while it holds locks of two owners', async () => {
    await start(lone);
    await create(['us/a', 'b']);
    await attach(us);
    expect(await regionLater()).toBe(eu);
    await quiet.do(quiet.at(0), put('b', 'v', { kind: 'release', session: id }));
    await arrival(us);
  });

  test('for as long as an acquisition may be open', async () => {
    await start();
    await create(['us/a'], { ttl: '100s' });
    await attach(us);
    await quiet.pass(40_000);
    expect(await regionLater()).toBe(eu);
    await quiet.pass(12_000);
    await arrival(us);
  });

  test.each([{ paired: true }, { ttlStoppedBy: 'g0' }] as const)('with %j', async (fields) => {
    await start(lone);
    await create([], fields);
    await attach(us);
    expect(await regionLater()).toBe(eu);
  });

  test('while the owner of any zone is down, since it may hold a lock there', async () => {
    await start(lone);
    await create([], { ttl: '100s' });
    quiet.at(ap).crash('killed');
    await attach(us);
    await quiet.pass(20_000);
    expect(await regionLater()).toBe(eu);
    world.restart(quiet.at(ap));
    await quiet.pass(5000);
    await arrival(us);
  });
});

test('a standby that keeps trying a held lock in its home region moves, and then gets the lock', async () => {
  await start();
  await create();
  await quiet.do(quiet.at(us), creating(rival, 'g1'));
  expect(await quiet.do(quiet.at(us), acquiring('us/leader', rival))).toMatchObject(granted);
  await attach(us);
  for (let round = 0; round < 10; round++) {
    expect(await quiet.do(quiet.at(us), acquiring('us/leader'))).toMatchObject({ applied: false });
    await quiet.pass(500);
  }
  expect(regionAt(quiet.at(us))).toBe(us);
  world.cutOff(eu);
  await quiet.do(quiet.at(us), { kind: 'session-destroy', id: rival });
  expect(await quiet.do(quiet.at(us), acquiring('us/leader'))).toMatchObject(granted);
});

test("a session that a migration has put on a gateway's node follows its node at Consul", async () => {
  await start();
  await create([], { node: 'g0', sourceNode: 'Host' });
  await attach(us);
  expect(await regionLater()).toBe(us);
});

test("a session on a gateway's node goes to that gateway's region", async () => {
  await start();
  await create([], { node: 'g4' });
  expect(await regionLater()).toBe(us);
});

test('all 300 sessions of a host move, also if their owner has restarted since the host moved', async () => {
  await start(lone);
  const ids = Array.from({ length: 300 }, (_, i) => `${rival.slice(0, -4)}${1000 + i}`);
  await quiet.result(Promise.all(ids.map((each) => quiet.send(quiet.at(0), creating(each, 'host')))));
  await attach(us);
  await quiet.pass(300);
  expect(world.regionAt(quiet.at(0), must(ids[0]))).toBe(eu);
  quiet.at(0).crash('killed');
  world.restart(quiet.at(0));
  await quiet.pass(10_000);
  expect(new Set(ids.map((each) => world.regionAt(quiet.at(ap), each)))).toEqual(new Set([us]));
});

test('a gateway logs a session that it was given, as its own', async () => {
  await start(lone);
  await create();
  await attach(us);
  await arrival(us);
  await quiet.pass(3000);
  const row = must(getSession(quiet.at(0).store, id));
  const { replica } = quiet.at(0).process.machine;
  expect([replica.writer(row.origin)?.nodeId, sessionValue(row).groupId]).toEqual([
    world.owners[us],
    undefined,
  ]);
});

test('a lock that is decided right after the move is told to the new owner', async () => {
  await start();
  await create();
  const leader = world.actor(eu);
  let outcome: Promise<CommandOutcome> | undefined;
  withhold(world.of(us), '"key":"lock"');
  whileMoveIsOpen(() => void (outcome = quiet.send(leader, acquiring('lock'))));
  await attach(us);
  await quiet.until(() => outcome !== undefined, 5000);
  expect(await quiet.result(outcome)).toMatchObject(granted);
  await quiet.pass(500);
  expect(possibleLocks(world.actor(us).store, id)).toEqual(['lock']);
});

test('a timer that runs out during the move ends nothing', async () => {
  await start();
  await create();
  const leader = world.actor(eu);
  whileMoveIsOpen(() => {
    for (const standby of world.of(eu)) if (standby !== leader) quiet.fleet.slowDown(standby, Infinity, 4000);
  });
  await quiet.pass(16_000);
  await attach(us);
  await quiet.pass(9000);
  expect(regionAt(quiet.at(0))).toBe(us);
});

test('a session has one owner after the death of the leader that has offered the move', async () => {
  await start();
  await create([], { ttl: '30s' });
  const leader = world.actor(eu);
  whileMoveIsOpen(() => quiet.fleet.queue.after(0.01, () => leader.crash('killed')));
  await attach(us);
  await quiet.pass(15_000);
  expect(leader.isUp).toBe(false);
  await arrival(us);
  const timers = quiet.fleet.up.map(({ process: { machine } }) => machine.groupSessions.size);
  expect(timers.filter((size) => size > 0)).toEqual([1]);
  expect(await renew(must(world.of(eu)[0]))).toBe(true);
});

test('a region that hears of the move after the loss of the new owner waits the whole time, and frees the lock', async () => {
  await start();
  await create();
  const deliver = withhold(world.of(ap), sessionRecord);
  await attach(us);
  await quiet.until(() => regionAt(world.actor(us)) === us, 5000);
  expect(await quiet.do(world.actor(ap), acquiring('ap/lock'))).toMatchObject(granted);
  world.cutOff(us);
  await quiet.pass(120_000);
  expect([regionAt(world.actor(ap)), holder(world.actor(ap), 'ap/lock')]).toEqual([eu, id]);
  deliver();
  await quiet.until(() => regionAt(world.actor(ap)) === us);
  await quiet.pass(29_900);
  expect(holder(world.actor(ap), 'ap/lock')).toBe(id);
  await quiet.until(() => holder(world.actor(ap), 'ap/lock') === null, 2000);
});

test('a moved session ends everywhere once a takeover of its zone has freed its lock', async () => {
  await start();
  await create(['app/leader']);
  await attach(us);
  await world.delegate('app/', us);
  await arrival(us);
  const repair = world.cutOff(us);
  await quiet.pass(15_000);
  const takeover = { kind: 'zone-takeover', prefix: 'app/', reason: 'us is lost' } as Command;
  expect(await quiet.do(quiet.at(0), takeover)).toMatchObject({ kind: 'zone' });
  for (let round = 0; round < 12; round++) {
    expect(await renew(quiet.at(us))).toBe(true);
    await quiet.pass(5000);
  }
  expect(holder(quiet.at(0), 'app/leader')).toBeNull();
  repair();
  for (let round = 0; (await renew(quiet.at(us))) !== false; round++) {
    expect(round).toBeLessThan(30);
    await quiet.pass(2000);
  }
  expect(getSession(quiet.at(us).store, id)).toBeUndefined();
});

describe('a handover to the group of the same region', () => {
  /** g0 keeps a session itself, until the returned function is called. */
  async function withOwnSession(fields: Partial<SessionValue> = {}): Promise<() => void> {
    await start();
    const { machine, loop } = quiet.at(0).process;
    const { forSessions } = machine.groups;
    const set = (to: typeof forSessions): void => {
      machine.groups.forSessions = to;
      machine.groups.fleetChanged();
      loop.input({ kind: 'tick' });
    };
    set(() => undefined);
    await quiet.pass(10);
    await create([], fields);
    return () => set(forSessions);
  }

  /** g0 hands over a session with a lock in ap, which the other servers of eu have not heard of. */
  async function withUnheardLock(): Promise<() => void> {
    const allow = await withOwnSession({ ttl: '30s' });
    const deliver = withhold(world.of(eu).slice(1), '"key":"ap/lock"');
    expect(await quiet.do(quiet.at(0), acquiring('ap/lock'))).toMatchObject(granted);
    await quiet.pass(500);
    allow();
    for (let round = 0; world.ownerAt(quiet.at(ap), id) !== world.owners[eu]; round++) {
      expect([round < 20, await renew(quiet.at(0))]).toEqual([true, true]);
      await quiet.pass(4000);
    }
    return deliver;
  }

  test('leaves no second holder of a lock that only the gateway knew, after its crash and a cut', async () => {
    await withUnheardLock();
    quiet.at(0).crash('killed');
    world.cutOff(eu);
    let renewedMs = quiet.fleet.nowMs;
    for (let round = 0; holder(world.actor(ap), 'ap/lock') === id; round++) {
      expect(round).toBeLessThan(100);
      const sentMs = quiet.fleet.nowMs;
      void world.renewing(must(world.of(eu)[1]), id).then((is) => is === true && (renewedMs = sentMs));
      await quiet.pass(2000);
    }
    expect(quiet.fleet.nowMs - renewedMs).toBeGreaterThan(60_000);
  });

  test('leaves no intent once the group has heard of the lock', async () => {
    (await withUnheardLock())();
    for (let round = 0; [...world.actor(eu).store.live(Kind.groupLockIntent)].length > 0; round++) {
      expect([round < 20, await renew(quiet.at(0))]).toEqual([true, true]);
      await quiet.pass(5000);
    }
    expect(possibleLocks(world.actor(eu).store, id)).toEqual(['ap/lock']);
  });

  test('fails no renewal while it is flushed', async () => {
    (await withOwnSession())();
    const renewals = [];
    for (let step = 0; step < 100; step++) {
      renewals.push(world.renewing(quiet.at(0), id));
      await quiet.pass(0.1);
    }
    expect(new Set(await quiet.result(Promise.all(renewals)))).toEqual(new Set([true]));
  });

  test.each([us, ap])(
    "lets no lock be granted without an intent if the lock's owner has missed it: asked in region %i",
    async (asked) => {
      const allow = await withOwnSession();
      await quiet.pass(2000);
      withhold(world.of(ap), sessionRecord);
      withhold(world.of(eu), '"key":"ap/lock"');
      allow();
      await quiet.until(() => world.ownerAt(quiet.at(us), id) === world.owners[eu], 4000);
      expect(await quiet.do(quiet.at(asked), acquiring('ap/lock'))).toMatchObject(granted);
      expect(possibleLocks(world.actor(eu).store, id)).toEqual(['ap/lock']);
    },
  );
});

describe("the session's gateway learns of a lock", () => {
  test.each([
    ['its own gateway', 0],
    ['another one', 4],
  ])('that is taken again at %s, which has missed the release', async (_, asked) => {
    await start(lone);
    await create(['ap/lock']);
    const deliver = withhold([quiet.at(asked)], '"key":"ap/lock"');
    await quiet.do(quiet.at(ap), put('ap/lock', 'v', { kind: 'release', session: id }));
    await quiet.pass(500);
    void quiet.send(quiet.at(asked), acquiring('ap/lock'));
    await quiet.pass(5);
    deliver();
    await quiet.until(() => holder(quiet.at(ap), 'ap/lock') === id, 7000);
    const intents = [...quiet.at(0).store.live(Kind.lockIntent)].map(({ key }) => key);
    expect(intents).toEqual([`${id}ap/lock`]);
  });

  test('as the heir of a group, although the asking gateway has missed the dissolution', async () => {
    await start([true, false, false]);
    await create();
    const [groupId, heir] = [must(world.owners[eu]), quiet.at(3)];
    withhold(world.of(us), `"key":"${groupId}"`);
    withhold([heir], '"key":"ap/lock"');
    await quiet.do(quiet.at(0), { kind: 'group-dissolve', id: groupId, toNodeId: heir.nodeId });
    await quiet.until(() => world.ownerAt(quiet.at(ap), id) === heir.nodeId, 4000);
    expect(await quiet.do(quiet.at(us), acquiring('ap/lock'))).toMatchObject(granted);
    expect([world.ownerAt(quiet.at(us), id), possibleLocks(heir.store, id)]).toEqual([groupId, ['ap/lock']]);
  });
});

test('the heir of a group removes its intent once no lock can come of it, and the session then moves', async () => {
  await start([true, false, false]);
  await create(['us/lock']);
  const heir = quiet.at(3);
  await quiet.do(quiet.at(0), { kind: 'group-dissolve', id: must(world.owners[eu]), toNodeId: heir.nodeId });
  await attach(us);
  const intents = (): number => [...heir.store.live(Kind.groupLockIntent)].length;
  const after = async (rounds: number): Promise<readonly unknown[]> => {
    for (let round = 0; round < rounds; round++) {
      await quiet.pass(5000);
      expect(await renew(quiet.at(us))).toBe(true);
    }
    return [intents(), regionAt(heir), holder(heir, 'us/lock')];
  };
  expect(await after(8)).toEqual([1, eu, id]);
  expect(await after(8)).toEqual([0, us, id]);
});

test('a transaction with the session of a failed group is refused with the index of its operation', async () => {
  await start();
  await create();
  world.cutOff(eu);
  await quiet.pass(40_000);
  const op = {
    kind: 'kv',
    key: 'us/lock',
    value: new Uint8Array(),
    flags: 0n,
    index: 0n,
    session: id,
  } as const;
  const ops = [{ ...op, verb: 'set' } as const, { ...op, verb: 'lock' } as const];
  expect(await quiet.do(quiet.at(us), { kind: 'txn', ops })).toMatchObject({
    errors: [{ opIndex: 1, what: `invalid session "${id}"` }],
  });
});
