import { afterEach, describe, expect, jest, test } from '@jest/globals';
import type { SessionRenewals } from '../../compat/fleet/session-renewals.ts';
import { must } from '../../src/kernel/assert.ts';
import type { Message } from '../../src/node/message.ts';
import type { CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { possibleLocks } from '../../src/state/sessions/intents.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../src/state/values.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import type { QuietFleet } from '../sim/lib/quiet-fleet.ts';
import { Rng } from '../sim/lib/rng.ts';
import { VirtualTime } from '../sim/lib/virtual-time.ts';
import { GroupFleet, groupId } from './group-fleet.ts';
import { check, put, register } from './machine.ts';

// g0, g1 and g2 are the group, which owns the root zone. g3 is in no group. Sessions expire after 20 s.

const id = '00000000-0000-4000-8000-000000000001';
const rival = '00000000-0000-4000-8000-000000000002';
const [granted, denied] = [{ applied: true }, { applied: false }];
const refusal = { problem: expect.any(String) };

let fleet: GroupFleet;
let quiet: QuietFleet;
let outsider: SimGateway;
let time: VirtualTime;
let restoreTime: () => void;

async function start(): Promise<void> {
  fleet = await GroupFleet.start();
  ({ quiet } = fleet);
  outsider = quiet.at(3);
  time = new VirtualTime(quiet.fleet.queue);
  restoreTime = time.install();
  for (const gateway of quiet.fleet.up)
    gateway.process.services.renewSession = (session) =>
      inProcess(gateway, (its) => its.renewForPeer(session));
}
afterEach(() => restoreTime());

/** Runs the real renewals of a gateway on its clock. */
function inProcess<T>(gateway: SimGateway, work: (renewals: SessionRenewals) => T | Promise<T>): Promise<T> {
  const life = { gateway, run: gateway.run, rng: new Rng('') };
  return new Promise((resolve) => time.run(life, () => resolve(work(quiet.renewals(gateway)))));
}

function renew(gateway: SimGateway): Promise<unknown> {
  return quiet.result(inProcess(gateway, async (its) => (await its.find(id)) ?? its.renew(id)));
}

async function create(gateway: SimGateway, fields: Partial<SessionValue> = {}): Promise<void> {
  const defaults = { id, name: '', node: gateway.name, ttl: '10s', nodeChecks: [], serviceChecks: [] };
  const session = { ...defaults, lockDelayNs: 0, behavior: 'release', ...fields } as const;
  expect(await quiet.do(gateway, { kind: 'session-create', session })).toMatchObject({ kind: 'session' });
}

const acquire = (gateway: SimGateway, key: string, session = id): Promise<CommandOutcome> =>
  quiet.do(gateway, put(key, 'v', { kind: 'acquire', session }));
const holder = ({ store }: SimGateway, key: string): string | null | undefined => getKv(store, key)?.ix;
const exists = ({ store }: SimGateway): boolean => getSession(store, id) !== undefined;
const liveRows = ({ store }: SimGateway, kind: Kind): number =>
  [...store.range(kind, '', undefined)].filter(({ value }) => value !== null).length;
const others = (gateway: SimGateway): readonly SimGateway[] =>
  quiet.fleet.up.filter((each) => each !== gateway);
const delegate = (prefix: string, toNodeId: string): Promise<CommandOutcome> =>
  quiet.do(outsider, { kind: 'zone-delegate', prefix, toNodeId });

async function killLeader(): Promise<void> {
  fleet.leader.crash('killed');
  await fleet.elected();
}

describe('a session of a group', () => {
  test('is renewed at every gateway as soon as it is created', async () => {
    await start();
    await create(must(fleet.standbys[0]));
    expect(await Promise.all(quiet.fleet.up.map(renew))).toEqual([true, true, true, true]);
  });

  test('keeps its lock after the death of the leader that created it, and a renewal waits for the election', async () => {
    await start();
    await create(fleet.leader);
    await acquire(fleet.leader, 'lock');
    fleet.leader.crash('killed');
    for (let round = 0; round < 6; round++) {
      expect(await renew(must(quiet.fleet.up[round % 3]))).toBe(true);
      await quiet.pass(9000);
    }
    expect(quiet.fleet.up.map((gateway) => holder(gateway, 'lock'))).toEqual([id, id, id]);
  });

  test('is renewed at once, under the same leader, while writes wait for slow disks at all servers', async () => {
    await start();
    await create(fleet.leader);
    await quiet.pass(100);
    const { leader, standbys } = fleet;
    for (const server of [leader, ...standbys]) quiet.fleet.slowDown(server, 1e6, 60_000);
    for (const server of [leader, ...standbys]) void quiet.send(server, put(server.name, 'v'));
    await quiet.pass(1500);
    const beganMs = quiet.fleet.nowMs;
    expect(await Promise.all([leader, ...standbys].map(renew))).toEqual([true, true, true]);
    expect([quiet.fleet.nowMs - beganMs < 300, fleet.leader.name]).toEqual([true, leader.name]);
  });

  test('gets its whole time from a new leader, and then expires', async () => {
    await start();
    await create(outsider, { behavior: 'delete' });
    await acquire(outsider, 'lock');
    await quiet.pass(15_000);
    await killLeader();
    await quiet.pass(19_900);
    expect(exists(fleet.leader)).toBe(true);
    await quiet.pass(300);
    expect([await renew(outsider), holder(outsider, 'lock')]).toEqual([false, undefined]);
  });

  test('is not renewed by a leader that is cut off', async () => {
    await start();
    const { leader } = fleet;
    await create(leader);
    quiet.cut(leader, ...others(leader));
    expect(await renew(leader)).toEqual(refusal);
  });

  test('is not ended by the timer of a frozen leader, after its successor has renewed it', async () => {
    await start();
    const { leader } = fleet;
    await create(outsider);
    leader.pausedUntilMs = quiet.fleet.nowMs + 25_000;
    for (let round = 0; round < 6; round++) {
      await quiet.pass(5000);
      expect(await renew(outsider)).toBe(true);
    }
    expect(exists(leader)).toBe(true);
  });

  test('ends with the node that it depends on', async () => {
    await start();
    await create(outsider, { ttl: '', nodeChecks: ['serfHealth'] });
    outsider.crash('killed');
    await quiet.until(() => !exists(fleet.leader));
    expect(await renew(fleet.leader)).toBe(false);
  });

  test('ends with a check that turned critical while the group had no leader', async () => {
    await start();
    const withCheck = (status: string): Promise<CommandOutcome> =>
      quiet.do(outsider, register('g3', [check('g3', 'disk', status)]));
    await withCheck('passing');
    await create(outsider, { ttl: '', nodeChecks: ['disk'] });
    fleet.leader.crash('killed');
    await withCheck('critical');
    await quiet.until(() => !exists(outsider), 5000);
    expect(await renew(outsider)).toBe(false);
  });

  test('is renewed by the heir once the group is dissolved', async () => {
    await start();
    await create(fleet.leader);
    await quiet.do(outsider, { kind: 'group-dissolve', id: groupId, toNodeId: outsider.nodeId });
    expect(await Promise.all(quiet.fleet.up.map(renew))).toEqual([true, true, true, true]);
  });
});

test('a gateway keeps a new session itself while its group has no majority', async () => {
  await start();
  for (const standby of fleet.standbys) standby.crash('killed');
  await quiet.until(() => !outsider.process.machine.groups.hasMajority(groupId));
  await create(outsider);
  expect(await renew(outsider)).toBe(true);
});

describe('a session that a gateway has created for itself', () => {
  const ownerAt = ({ process, store }: SimGateway): string | undefined =>
    process.machine.replica.writerOf(must(getSession(store, id)));

  /** Returns a function after which the gateway may give it to the group. */
  async function withOwnSession(fields: Partial<SessionValue> = {}): Promise<() => void> {
    await start();
    const { groups } = outsider.process.machine;
    const { forSessions } = groups;
    const set = (to: typeof forSessions): void => {
      groups.forSessions = to;
      groups.fleetChanged();
      outsider.process.loop.input({ kind: 'tick' });
    };
    set(() => undefined);
    await quiet.pass(10);
    await create(outsider, fields);
    await quiet.until(() => quiet.fleet.up.every(exists));
    return () => set(forSessions);
  }

  /** The gateway gets no log entry that contains the text. */
  function withhold(gateway: SimGateway, text: string): void {
    const receive = gateway.receive.bind(gateway);
    gateway.receive = (from, payload) => {
      const parcel = payload as { readonly messages: readonly Message[] };
      const isLost = ({ family, body }: Message): boolean =>
        family === 'replication' && JSON.stringify(body).includes(text);
      receive(from, { ...parcel, messages: parcel.messages.filter((each) => !isLost(each)) });
    };
  }

  test("goes to the group, and keeps its lock after that gateway's death", async () => {
    const allow = await withOwnSession();
    await acquire(outsider, 'lock');
    allow();
    await quiet.pass(100);
    outsider.crash('killed');
    for (let round = 0; round < 8; round++) {
      expect(await renew(must(quiet.fleet.up[round % 3]))).toBe(true);
      await quiet.pass(9000);
    }
    expect(holder(fleet.leader, 'lock')).toBe(id);
    await quiet.until(() => holder(fleet.leader, 'lock') === null, 12_000);
  });

  test('is renewed at every gateway in each millisecond of that', async () => {
    const allow = await withOwnSession();
    await acquire(outsider, 'lock');
    const renewals = [];
    for (let ms = 0; ms < 12; ms++) {
      if (ms === 3) allow();
      renewals.push(...quiet.fleet.up.map((gateway) => inProcess(gateway, (its) => its.renew(id))));
      await quiet.pass(0.5);
    }
    expect(new Set(await quiet.result(Promise.all(renewals)))).toEqual(new Set([true]));
    expect(ownerAt(fleet.leader)).toBe(groupId);
  });

  test('is not ended by the late timer of that gateway', async () => {
    (await withOwnSession())();
    await quiet.until(() => ownerAt(outsider) === groupId);
    await quiet.do(outsider, { kind: 'session-destroy', id, isExpiry: true });
    await quiet.pass(100);
    expect(quiet.fleet.up.map(exists)).toEqual([true, true, true, true]);
  });

  test('ends with a check whose failure only the group has seen', async () => {
    await start();
    await quiet.do(outsider, register('db', [check('db', 'disk', 'passing')]));
    outsider.process.machine.groups.forSessions = () => undefined;
    const repair = quiet.cut(outsider, ...others(outsider));
    await create(outsider, { node: 'db', nodeChecks: ['disk'] });
    await quiet.do(fleet.leader, register('db', [check('db', 'disk', 'critical')]));
    repair();
    await quiet.pass(10_000);
    expect(fleet.leader.store.get(Kind.session, id)?.value).toBeNull();
  });

  test('stays a twin for as long as Consul has it', async () => {
    (await withOwnSession({ paired: true }))();
    await quiet.pass(3000);
    expect(ownerAt(outsider)).toBe(outsider.nodeId);
  });

  describe('and that takes a lock in the zone of a server', () => {
    async function withZoneOfServer(): Promise<{ allow: () => void; owner: SimGateway }> {
      const allow = await withOwnSession();
      const owner = must(fleet.standbys[0]);
      await delegate('z/', owner.nodeId);
      await quiet.pass(100);
      return { allow, owner };
    }

    test('stays with its gateway until the outcome is known', async () => {
      const { allow, owner } = await withZoneOfServer();
      withhold(outsider, 'z/lock');
      expect(await acquire(owner, 'z/lock')).toMatchObject(granted);
      allow();
      await quiet.pass(3000);
      expect(ownerAt(outsider)).toBe(outsider.nodeId);
    });

    test('has the group know of the lock, although its owner has not heard of the handover', async () => {
      const { allow, owner } = await withZoneOfServer();
      withhold(owner, id);
      withhold(fleet.leader, '"key":"z/lock"');
      allow();
      await quiet.until(() => ownerAt(fleet.leader) === groupId);
      expect(await acquire(owner, 'z/lock')).toMatchObject(granted);
      expect(holder(fleet.leader, 'z/lock')).toBeUndefined();
      expect(possibleLocks(fleet.leader.store, id)).toEqual(['z/lock']);
    });

    test('is not renewed while that owner takes it for the session of a failed gateway', async () => {
      const { allow, owner } = await withZoneOfServer();
      await acquire(outsider, 'z/lock');
      await quiet.pass(100);
      withhold(owner, id);
      allow();
      await quiet.until(() => ownerAt(fleet.leader) === groupId);
      outsider.crash('killed');
      await quiet.until(() => !owner.process.machine.isReachable(outsider.nodeId));
      expect(await renew(fleet.leader)).toEqual(refusal);
    });
  });
});

describe('a lock-delay', () => {
  async function withDelay(key: string): Promise<void> {
    await create(outsider, { lockDelayNs: 5e9 });
    await create(outsider, { id: rival, ttl: '' });
    expect(await acquire(outsider, key)).toMatchObject(granted);
    await quiet.do(outsider, { kind: 'session-destroy', id });
    await quiet.until(() => holder(outsider, key) === null);
  }

  test('runs in full under a new leader, which then deletes it', async () => {
    await start();
    await withDelay('lock');
    await quiet.pass(3000);
    await killLeader();
    await quiet.pass(4500);
    expect(await acquire(outsider, 'lock', rival)).toMatchObject(denied);
    await quiet.until(() => liveRows(outsider, Kind.groupLockDelay) === 0, 1000);
    expect(await acquire(outsider, 'lock', rival)).toMatchObject(granted);
  });

  test.each(['to', 'from'])('goes with a zone that is delegated %s a group', async (direction) => {
    await start();
    if (direction === 'to') await delegate('z/', outsider.nodeId);
    await withDelay('z/lock');
    await delegate('z/', direction === 'to' ? groupId : outsider.nodeId);
    await killLeader();
    expect(await acquire(outsider, 'z/lock', rival)).toMatchObject(denied);
    await quiet.pass(5000);
    expect(await acquire(outsider, 'z/lock', rival)).toMatchObject(granted);
  });
});

describe("a lock of a group's session in the zone of another owner", () => {
  async function withForeignZone(): Promise<void> {
    await start();
    await delegate('z/', outsider.nodeId);
    await create(fleet.leader);
  }

  test('stops the renewals of a new leader that never heard of it, and is released only after they have stopped', async () => {
    await withForeignZone();
    const { replica } = outsider.process.machine;
    const step = replica.step.bind(replica);
    replica.step = (command, now) => {
      const done = step(command, now);
      if (holder(outsider, 'z/lock') === id) quiet.cut(outsider, ...others(outsider));
      return done;
    };
    expect(await acquire(outsider, 'z/lock')).toMatchObject(granted);
    await killLeader();
    expect(holder(fleet.leader, 'z/lock')).toBeUndefined();
    expect(await renew(fleet.leader)).toEqual(refusal);
    await quiet.until(() => !outsider.process.machine.groups.hasMajority(groupId));
    expect(await quiet.until(() => holder(outsider, 'z/lock') === null)).toBeGreaterThanOrEqual(29_999);
  });

  test('stays through a failover, and its intent goes once the group has heard of it', async () => {
    await withForeignZone();
    await acquire(must(fleet.standbys[0]), 'z/lock');
    await killLeader();
    for (let round = 0; round < 8; round++) {
      expect(await renew(outsider)).toBe(true);
      await quiet.pass(9000);
    }
    expect([holder(outsider, 'z/lock'), possibleLocks(fleet.leader.store, id)]).toEqual([id, ['z/lock']]);
  });
});

test("a new leader waits the whole time again before it releases the lock of a failed gateway's session", async () => {
  await start();
  outsider.process.machine.groups.forSessions = () => undefined;
  outsider.process.machine.groups.fleetChanged();
  await quiet.pass(1000);
  await create(outsider, { behavior: 'delete' });
  await acquire(outsider, 'lock');
  outsider.crash('killed');
  await quiet.until(() => !fleet.leader.process.machine.isReachable(outsider.nodeId));
  await quiet.pass(20_000);
  await killLeader();
  expect(await quiet.until(() => holder(fleet.leader, 'lock') === undefined)).toBeGreaterThan(29_900);
});

test('an election scans no ended sessions, lock-delays or intents', async () => {
  await start();
  const { leader, standbys } = fleet;
  const scans = standbys.map(({ store }) => jest.spyOn(store, 'range'));
  leader.crash('for an election');
  await fleet.elected();
  await quiet.pass(100);
  const kinds = new Set(scans.flatMap(({ mock }) => mock.calls.map(([kind]) => kind)));
  expect([Kind.session, Kind.groupLockDelay, Kind.groupLockIntent].filter((kind) => kinds.has(kind))).toEqual(
    [],
  );
});
