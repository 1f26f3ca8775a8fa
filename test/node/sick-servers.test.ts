import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { noteLostRows } from '../../src/node/startup/damage.ts';
import { Kind } from '../../src/state/kinds.ts';
import { epochUs } from '../sim/lib/clock.ts';
import { GroupFleet, groupId, textAt } from './group-fleet.ts';
import { put } from './machine.ts';

test.each([-2, 2])(
  "a leader's clock that is wrong by %i days gets into no index and no expiry, and is named",
  async (days) => {
    const { quiet, leader, standbys } = await GroupFleet.start(3);
    const standby = must(standbys[0]);
    leader.clock.step(days * 86_400e6);
    await quiet.pass(8000);
    expect(await quiet.do(standby, put('k', 'v'))).toMatchObject({ applied: true });
    const offsetUs = must(standby.store.get(Kind.kv, 'k')).modifyIndex - epochUs - quiet.fleet.nowMs * 1000;
    expect(Math.abs(offsetUs)).toBeLessThan(1e6);
    // By this time tokens expire.
    expect(Math.abs(leader.process.port.clock.fleetMs() - epochUs / 1000 - quiet.fleet.nowMs)).toBeLessThan(
      1000,
    );
    expect(standby.process.port.wrongClocks().map(({ name }) => name)).toEqual([leader.name]);
  },
);

test('a leader whose disk hangs makes way within two seconds, and no longer calls its reads current', async () => {
  const fleet = await GroupFleet.start(3);
  const { quiet, leader } = fleet;
  quiet.fleet.slowDown(leader, 1e6, 60_000);
  void quiet.send(leader, put('k', 'v'));
  expect(await fleet.elected(leader)).toBeLessThan(2000);
  expect(leader.process.port.freshness({ kind: 'key', key: 'k' }).knownLeader).toBe(false);
});

test('a leader whose disk hangs makes way although it hears only one of its standbys', async () => {
  const fleet = await GroupFleet.start(3);
  const { quiet, leader, standbys } = fleet;
  quiet.cut(leader, must(standbys[0]));
  await quiet.pass(1000);
  quiet.fleet.slowDown(leader, 1e6, 60_000);
  void quiet.send(leader, put('k', 'v'));
  expect(await fleet.elected(leader)).toBeLessThan(4000);
});

test('with flushes of 1.6 s at all servers the leader stays, and each server takes writes and serves default reads', async () => {
  const fleet = await GroupFleet.start(4);
  const { quiet, leader, standbys } = fleet;
  const other = quiet.at(3);
  await quiet.do(other, { kind: 'zone-delegate', prefix: 'far/', toNodeId: other.nodeId });
  await quiet.pass(100);
  for (const { store } of [...standbys, leader])
    store.device = { ...must(store.device), flushLater: (end) => quiet.fleet.queue.after(1600, end) };
  const results: Promise<{ readonly kind: string }>[] = [];
  for (let n = 0; n < 40; n++) {
    // The writes of another owner keep all disks busy.
    for (const gateway of quiet.fleet.up)
      results.push(quiet.send(gateway, put(`${gateway === other ? 'far' : gateway.name}/${n}`, 'v')));
    for (const standby of standbys) results.push(fleet.confirm(standby, { kind: 'leader', id: groupId }));
    await quiet.pass(250);
  }
  const all = await quiet.result(Promise.all(results));
  expect(all.filter(({ kind }) => kind !== 'kv' && kind !== 'confirmed')).toEqual([]);
  expect(fleet.leader).toBe(leader);
});

test('a server that has lost a row is incomplete until it has the row from a peer', async () => {
  const { quiet, standbys } = await GroupFleet.start(3);
  const standby = must(standbys[0]);
  for (const key of ['k', 'later']) await quiet.do(standby, put(key, 'v'));
  await quiet.pass(4000);
  standby.crash('its disk is damaged');
  const { store } = standby;
  store.transact(() => {
    noteLostRows(store, [must(store.get(Kind.kv, 'k'))], '');
    store.remove(Kind.kv, 'k');
  });
  quiet.fleet.restart(standby);
  expect(standby.process.port.isComplete).toBe(false);
  await quiet.until(() => standby.process.port.isComplete, 10_000);
  expect(quiet.fleet.up.map((each) => textAt(each, 'k'))).toEqual(['v', 'v', 'v']);
});

test('a spare replaces a failed server, and the group grows and shrinks by command', async () => {
  const fleet = await GroupFleet.start(6);
  const { quiet, leader } = fleet;
  const dead = must(fleet.standbys[0]);
  dead.crash('for ever');
  await quiet.until(() => leader.process.machine.swim.memberById(dead.nodeId)?.state === 'left', 40_000);
  expect([fleet.servers.length, fleet.servers.includes(dead.name)]).toEqual([3, false]);
  for (const size of [5, 3]) {
    expect(await quiet.result(must(fleet.standbys[0]).process.port.groups.resize('main', size))).toEqual({
      kind: 'done',
    });
    await quiet.pass(2000);
    expect(fleet.servers).toHaveLength(size);
  }
});

test('a spare replaces a failed leader although the next leader has flushes of 30 ms', async () => {
  const fleet = await GroupFleet.start(4);
  const { quiet, leader, standbys } = fleet;
  for (const { store } of standbys)
    store.device = { ...must(store.device), flushLater: (end) => quiet.fleet.queue.after(30, end) };
  leader.crash('for ever');
  await fleet.elected(leader);
  for (let n = 0; n < 60; n++) {
    await quiet.do(fleet.leader, put('k', String(n)));
    await quiet.pass(250);
  }
  expect(fleet.servers).toContain('g3');
});

test('a default read at a spare waits for the last write of the group, and is refused if the leader is cut off', async () => {
  const { quiet, leader } = await GroupFleet.start(4);
  const spare = quiet.at(3);
  const read = async (): Promise<string | undefined> => {
    await spare.process.port.catchUp([{ kind: 'key', key: 'k' }]);
    return textAt(spare, 'k');
  };
  expect(await quiet.result(quiet.send(leader, put('k', 'v')).then(read))).toBe('v');
  quiet.cut(spare, leader);
  const verdict = spare.process.port.catchUp([{ kind: 'key', key: 'k' }]);
  expect(await quiet.result(must(verdict))).toMatchObject({ kind: 'unconfirmed' });
});

test('a group tolerates no failure while a server that has lost its slot waits for a new seat', async () => {
  const { quiet, leader, standbys } = await GroupFleet.start(3, '1', { multiplier: 5 });
  const { store, process } = must(standbys[0]);
  const tolerates = (): number | undefined => leader.process.machine.groups.status()[0]?.tolerates;
  store.transact(() => process.machine.groups.abandonSeats('its slot is damaged'));
  await quiet.pass(1500);
  expect(tolerates()).toBe(0);
  await quiet.pass(5000);
  expect(tolerates()).toBe(1);
});

test('a resize to another size than 3 or 5, beyond the servers of the region, or of an unknown group is refused', async () => {
  const { leader } = await GroupFleet.start(4);
  const { groups } = leader.process.port;
  const outcomes = await Promise.all([
    groups.resize('main', 4),
    groups.resize('main', 5),
    groups.resize('other', 3),
  ]);
  expect(outcomes).toMatchObject([{ status: 400 }, { status: 409 }, { status: 404 }]);
});

test.each([
  ['with cleanup_dead_servers = false', { replacesFailed: false }, [true, true]],
  ['until a spare has responded for server_stabilization_time', { stableMs: 30_000 }, [true, false]],
])('a failed server keeps its seat %s', async (_, settings, seated) => {
  const fleet = await GroupFleet.start(4, '1', settings);
  const dead = must(fleet.standbys[0]);
  dead.crash('for ever');
  const isSeatedAfter = (ms: number): Promise<boolean> =>
    fleet.quiet.pass(ms).then(() => fleet.servers.includes(dead.name));
  expect([await isSeatedAfter(28_000), await isSeatedAfter(7000)]).toEqual(seated);
});

test('a failed server that owns a zone alone loses its seat, and stays a member', async () => {
  const fleet = await GroupFleet.start(4);
  const { quiet, leader } = fleet;
  const dead = must(fleet.standbys[0]);
  await quiet.do(leader, { kind: 'zone-delegate', prefix: 'own/', toNodeId: dead.nodeId });
  await quiet.pass(500);
  dead.crash('for ever');
  await quiet.until(() => !fleet.servers.includes(dead.name), 40_000);
  await quiet.pass(2000);
  expect(leader.process.machine.swim.memberById(dead.nodeId)?.state).toBe('failed');
});

test('after a power cut a server serves nothing until it has again the write that it had shown', async () => {
  const { quiet, leader } = await GroupFleet.start(3);
  await quiet.pass(4000);
  await quiet.do(leader, put('k', 'v'));
  for (const server of quiet.fleet.up) server.crash('the power is cut');
  expect(textAt(leader, 'k')).toBeUndefined();
  for (const server of quiet.fleet.gateways) quiet.fleet.restart(server);
  await quiet.until(() => leader.process.port.isComplete, 4000);
  expect(textAt(leader, 'k')).toBe('v');
});

test('the locks of a session with large values are released in small batches', async () => {
  const { quiet, leader } = await GroupFleet.start(3);
  const id = '00000000-0000-4000-8000-000000000001';
  const terms = { lockDelayNs: 0, behavior: 'release', ttl: '', nodeChecks: [], serviceChecks: [] } as const;
  await quiet.do(leader, { kind: 'session-create', session: { id, name: '', node: leader.name, ...terms } });
  const keys = Array.from({ length: 12 }, (_, i) => `job/${i}`);
  for (const key of keys)
    await quiet.do(leader, put(key, 'x'.repeat(500_000), { kind: 'acquire', session: id }));
  expect(leader.store.keysByIndex(Kind.kv, id)).toHaveLength(12);
  await quiet.do(leader, { kind: 'session-destroy', id });
  await quiet.pass(200);
  expect(quiet.fleet.up.flatMap(({ store }) => store.keysByIndex(Kind.kv, id))).toEqual([]);
  expect(new Set(keys.map((key) => leader.store.get(Kind.kv, key)?.stamp)).size).toBe(4);
});

test("a leader that gets no packets takes a standby's write that follows one in the standby's own log", async () => {
  const { quiet, standbys } = await GroupFleet.start(3);
  const standby = must(standbys[0]);
  await quiet.do(standby, { kind: 'zone-delegate', prefix: 'own/', toNodeId: standby.nodeId });
  await quiet.pass(500);
  for (const each of standbys) quiet.fleet.network.withoutPackets.add(each);
  await quiet.do(standby, put('own/k', 'v'));
  const write = quiet.send(standby, put('k', 'v'));
  await quiet.until(() => textAt(standby, 'k') === 'v', 200);
  expect(await quiet.result(write)).toMatchObject({ applied: true });
});

test('a standby with a slower disk that has restarted catches up while the leader writes without a pause', async () => {
  const { quiet, leader, standbys } = await GroupFleet.start(3);
  const standby = must(standbys[0]);
  let last = 0;
  /** Writes four keys every millisecond. Returns how often the standby was 100 ms behind. */
  const write = async (ms: number): Promise<number> => {
    let late = 0;
    for (const endMs = quiet.fleet.nowMs + ms; quiet.fleet.nowMs < endMs;) {
      for (let n = 0; n < 4; n++) void quiet.send(leader, put(`k${++last}`, 'v'));
      await quiet.pass(1);
      if (textAt(standby, `k${last - 400}`) === undefined) late += 1;
    }
    return late;
  };
  standby.crash('a restart');
  await write(500);
  quiet.fleet.restart(standby);
  const { store } = standby;
  store.device = { ...must(store.device), flushLater: (end) => quiet.fleet.queue.after(10, end) };
  await write(300);
  expect(await write(300)).toBe(0);
});
