import { describe, expect, test } from '@jest/globals';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { SimGateway } from './lib/gateway.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';

// g0 owns all keys. g1 creates the session. g2 is a third gateway behind the same load balancer.

const id = '00000000-0000-4000-8000-000000000001';
const unknown = '00000000-0000-4000-8000-000000000002';
const value = new Uint8Array();

const acquire = (session: string, key = 'lock'): Command => ({
  kind: 'kv-put',
  key,
  flags: 0n,
  value,
  mode: { kind: 'acquire', session },
});
const lockInTxn = (session: string): Command => ({
  kind: 'txn',
  ops: [{ kind: 'kv', verb: 'lock', key: 'lock', value, flags: 0n, index: 0n, session }],
});
const create = ({ name }: SimGateway, ttl = '10m'): Command => ({
  kind: 'session-create',
  session: {
    id,
    name: '',
    node: name,
    lockDelayNs: 0,
    behavior: 'release',
    ttl,
    nodeChecks: [],
    serviceChecks: [],
  },
});
const holder = ({ store }: SimGateway): string | undefined => store.get(Kind.kv, 'lock')?.ix ?? undefined;

async function withSession(ttl?: string): Promise<QuietFleet> {
  const world = await QuietFleet.start(3, 3);
  await world.do(world.at(1), create(world.at(1), ttl));
  await world.pass(1000);
  return world;
}

test('a session expires two TTLs after its last renewal or the restart of its gateway', async () => {
  const world = await QuietFleet.start(2, 1);
  const [owner, creator] = [world.at(0), world.at(1)];
  await world.do(creator, create(creator, '2s'));
  await world.do(creator, acquire(id));
  await world.pass(3000);
  expect(await world.result(world.renewals(creator).renew(id))).toBe(true);
  await world.pass(3000);
  creator.crash('killed');
  world.fleet.restart(creator);
  await world.pass(3000);
  expect(holder(owner)).toBe(id);
  await world.pass(2000);
  expect(holder(owner)).toBeUndefined();
});

describe('a session whose gateway is cut off at the moment when the owner grants it a lock', () => {
  const cases = [0, 1, 2].flatMap((asked) => [
    ['?acquire', asked, acquire(id), false] as const,
    ['a transaction', asked, lockInTxn(id), false] as const,
    ['?acquire and a restart', asked, acquire(id), true] as const,
  ]);

  test.each(cases)('is not renewed: %s through g%i', async (_, asked, command, restarts) => {
    const world = await withSession();
    const [owner, creator] = [world.at(0), world.at(1)];
    // What the owner sends from now on does not reach the creator, by any way.
    const { step } = owner.process.machine.replica;
    owner.process.machine.replica.step = function (decided, now) {
      const done = step.call(this, decided, now);
      if (holder(owner) === id) world.cut(creator, owner, world.at(2));
      return done;
    };
    void world.send(world.at(asked), command);
    await world.until(() => holder(owner) === id);
    await world.pass(20_000);
    if (restarts) {
      creator.crash('restarted');
      world.fleet.restart(creator);
      await world.pass(60_000);
    }
    expect(holder(creator)).toBeUndefined();
    expect(await world.result(world.renewals(creator).renew(id))).toEqual({
      problem: expect.stringMatching(/^No cluster leader: zone "" is owned by g0/),
    });
  });
});

describe('a session that holds no lock is renewed without the owner', () => {
  test.each([
    ['at once after an attempt through its own gateway', 1, 0],
    ['a minute after an attempt through another one', 2, 60_000],
  ])('%s', async (_, asked, waitMs) => {
    const world = await withSession();
    await world.do(world.at(asked), acquire(id));
    await world.do(world.at(asked), { kind: 'kv-delete', key: 'lock' });
    await world.pass(waitMs);
    world.at(0).crash('killed');
    expect(await world.result(world.renewals(world.at(1)).renew(id))).toBe(true);
  });

  test('after an attempt that was refused since the owner had failed', async () => {
    const world = await withSession();
    world.at(0).crash('killed');
    await world.pass(20_000);
    for (const asked of [1, 2])
      expect(await world.do(world.at(asked), acquire(id))).toMatchObject({ kind: 'not-owned' });
    expect(await world.result(world.renewals(world.at(1)).renew(id))).toBe(true);
  });
});

test.each([0, 2])('the session of a failed gateway is invalid for a lock at g%i', async (asked) => {
  const world = await withSession();
  world.at(1).crash('killed');
  await world.pass(20_000);
  expect(await world.do(world.at(asked), acquire(id))).toMatchObject({
    kind: 'refused',
    message: `invalid session "${id}"`,
  });
});

describe('a session that another gateway has just created', () => {
  test.each([
    ['?acquire', 0, acquire(id), { applied: true }],
    ['?acquire', 2, acquire(id), { applied: true }],
    ['a transaction', 0, lockInTxn(id), { errors: [] }],
    ['a transaction', 2, lockInTxn(id), { errors: [] }],
  ])('takes a lock by %s at g%i', async (_, asked, command, outcome) => {
    const world = await QuietFleet.start(3, 3);
    await world.do(world.at(1), create(world.at(1)));
    expect(world.at(asked).store.get(Kind.session, id)).toBeUndefined();
    expect(await world.do(world.at(asked), command)).toMatchObject(outcome);
  });

  test('is found, also while a third gateway does not answer', async () => {
    const world = await QuietFleet.start(3, 3);
    world.at(2).crash('killed');
    await world.do(world.at(1), create(world.at(1)));
    expect(world.at(0).store.get(Kind.session, id)).toBeUndefined();
    expect(await world.result(world.renewals(world.at(0)).find(id))).toBeUndefined();
    expect(world.at(0).store.get(Kind.session, id)).toBeDefined();
  });
});

test('a session is known not to exist only while all gateways answer, or by its tombstone', async () => {
  const world = await withSession();
  const find = (session: string): Promise<unknown> => world.result(world.renewals(world.at(0)).find(session));
  await world.do(world.at(0), { kind: 'session-destroy', id });
  expect(await find(unknown)).toBeUndefined();
  world.at(1).crash('killed');
  const undecided = {
    problem: expect.stringMatching(/^No cluster leader: it is not known whether the session exists/),
  };
  expect(await find(unknown)).toEqual(undecided);
  await world.pass(20_000);
  expect([await find(unknown), await find(id)]).toEqual([undecided, undefined]);
  await world.result(world.at(0).process.port.forceLeave('g1', false));
  expect(await find(unknown)).toBeUndefined();
});

describe('the lock of a failed gateway is released 10 s and two TTLs later', () => {
  test.each([
    ['while other zones are created', (n: number) => [`other${n}/`, 0] as const],
    ['while other zones go to another gateway', (n: number) => [`other${n}/`, 2] as const],
    ['while its owner splits its zone', (n: number) => ['lock'.slice(0, n + 1), 0] as const],
  ])('%s', async (_, grant) => {
    const world = await withSession('10s');
    await world.do(world.at(1), acquire(id));
    world.at(1).crash('killed');
    await world.until(() => !world.at(0).process.machine.isReachable(world.at(1).nodeId));
    for (let n = 0; n < 4; n++) {
      await world.pass(7000);
      const [prefix, to] = grant(n);
      await world.do(world.at(0), { kind: 'zone-delegate', prefix, toNodeId: world.at(to).nodeId });
    }
    expect(holder(world.at(0))).toBe(id);
    await world.pass(3000);
    expect(holder(world.at(0))).toBeUndefined();
  });
});
