import { describe, expect, it } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { isFreshIndex } from '../../src/kernel/stamp.ts';
import type { Command } from '../../src/state/command.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import { GroupFleet, groupId, textAt } from './group-fleet.ts';
import { kvOp, put } from './machine.ts';

const applied = expect.objectContaining({ kind: 'kv', applied: true });
const create = { kind: 'cas', index: 0n } as const;

describe('a group', () => {
  it('takes writes through its leader, its standbys and other gateways, which then read them', async () => {
    const { quiet } = await GroupFleet.start();
    for (const gateway of quiet.fleet.up) {
      expect(await quiet.do(gateway, put('k', gateway.name))).toEqual(applied);
      expect(textAt(gateway, 'k')).toBe(gateway.name);
    }
    await quiet.until(() => quiet.fleet.up.every((gateway) => textAt(gateway, 'k') === 'g3'), 100);
  });

  it('keeps an acknowledged write whose leader died before it told anybody that it was chosen', async () => {
    const fleet = await GroupFleet.start();
    const { quiet, leader } = fleet;
    const written = quiet.send(leader, put('k', 'kept'));
    expect(await quiet.result(written.finally(() => leader.crash('killed')))).toEqual(applied);
    const other = quiet.at(3);
    expect(await quiet.result(fleet.confirm(other, { kind: 'key', key: 'k' }))).toEqual({
      kind: 'confirmed',
    });
    expect(textAt(other, 'k')).toBe('kept');
  });

  it('carries out a forwarded write exactly once, at whatever moment its leader dies', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    for (let step = 0; step < 12; step++) {
      const { leader } = fleet;
      const asked = step % 2 === 0 ? quiet.at(3) : must(fleet.standbys[0]);
      const written = quiet.send(asked, put(`k${step}`, 'once', create));
      await quiet.pass(step * 0.3);
      leader.crash('killed');
      expect(await quiet.result(written)).toEqual(applied);
      expect(textAt(asked, `k${step}`)).toBe('once');
      quiet.fleet.restart(leader);
      await quiet.pass(2000);
    }
  });

  it('shows no write and confirms no read at a leader that is cut off', async () => {
    const fleet = await GroupFleet.start();
    const { quiet, leader } = fleet;
    const heal = quiet.cut(leader, ...quiet.fleet.up);
    const [write, read] = [
      quiet.send(leader, put('k', 'lost')),
      fleet.confirm(leader, { kind: 'key', key: 'k' }),
    ];
    expect((await quiet.result(write)).kind).toBe('not-owned');
    expect((await quiet.result(read)).kind).toBe('unconfirmed');
    expect(textAt(leader, 'k')).toBeUndefined();
    expect(await quiet.do(quiet.at(3), put('k', 'won', create))).toEqual(applied);
    heal();
    await quiet.until(() => textAt(leader, 'k') === 'won');
  });

  it('lets a standby that has missed a write wait for it before a default read', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet, leader } = fleet;
    const standby = must(fleet.standbys[0]);
    const scopes = [{ kind: 'key', key: 'k' }] as const;
    standby.pausedUntilMs = quiet.fleet.nowMs + 100;
    await quiet.do(leader, put('k', 'new'));
    expect(textAt(standby, 'k')).toBeUndefined();
    const read = must(standby.process.port.catchUp(scopes)).then((result) => [result, textAt(standby, 'k')]);
    expect(await quiet.result(read)).toEqual(['all-confirmed', 'new']);
    expect(leader.process.port.catchUp(scopes)).toBeUndefined();
  });

  it('has a standby refuse default reads once most servers have failed, and tells stale ones so', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet, leader, standbys } = fleet;
    const { port } = must(standbys[0]).process;
    for (const server of [leader, must(standbys[1])]) server.crash('killed');
    const scope = { kind: 'key', key: 'k' } as const;
    await quiet.pass(2000);
    expect(await quiet.result(port.catchUp([scope]))).toMatchObject({ kind: 'unconfirmed' });
    expect(port.freshness(scope).knownLeader).toBe(false);
  });

  it.each([
    ['is cut from its peers', 'leader'],
    ['has a hung disk', 'disk'],
  ])('refuses default reads of keys, sessions and the catalog at a server that %s', async (_, cause) => {
    const fleet = await GroupFleet.start(4);
    const { quiet, leader, standbys } = fleet;
    if (cause === 'disk') quiet.fleet.slowDown(leader, 1e6, 60_000);
    else quiet.cut(leader, ...standbys);
    void quiet.send(leader, put('other', 'v'));
    await fleet.elected(leader);
    const { port } = leader.process;
    const words = [{ kind: 'key', key: 'k' }, { kind: 'sessions' }, { kind: 'catalog' }] as const;
    const refusal = {
      kind: 'unconfirmed',
      zone: '',
      owner: 'group main',
      reason: expect.stringContaining(cause),
    };
    const asked = Promise.all(words.map((scope) => must(port.catchUp([scope]))));
    expect(await quiet.result(asked)).toEqual([refusal, refusal, refusal]);
  });

  it('delays a default read through seconds without a leader, and then has the newest write', async () => {
    const { quiet, leader, standbys } = await GroupFleet.start(4);
    const standby = must(standbys[0]);
    standby.pausedUntilMs = quiet.fleet.nowMs + 100;
    await quiet.do(leader, put('k', 'new'));
    for (const other of [leader, must(standbys[1])]) other.pausedUntilMs = quiet.fleet.nowMs + 3500;
    const read = standby.process.port.catchUp([{ kind: 'key', key: 'k' }]);
    expect([await quiet.result(read), textAt(standby, 'k')]).toEqual(['all-confirmed', 'new']);
  });

  it('is named in the refusal of a write, as is a gateway', async () => {
    const { quiet, leader, standbys } = await GroupFleet.start(5);
    const [asked, other] = [quiet.at(3), quiet.at(4)];
    await quiet.do(leader, { kind: 'zone-delegate', prefix: 'far/', toNodeId: other.nodeId });
    await quiet.pass(500);
    for (const each of [leader, ...standbys, other]) each.crash('killed');
    const refusals = ['k', 'far/k'].map(
      (key) => new Promise((resolve) => asked.process.port.propose(put(key, 'v'), resolve)),
    );
    expect(await quiet.result(Promise.all(refusals))).toMatchObject([
      { owner: 'group main' },
      { owner: 'g4' },
    ]);
  });

  it.each(['the group', 'a server of the group', 'a gateway outside the group'] as const)(
    'takes the index that one server has shown for a key of %s at every other one, until the key changes',
    async (owner) => {
      const fleet = await GroupFleet.start();
      const { quiet, leader, standbys } = fleet;
      const [shows, other] = [must(standbys[0]), must(standbys[1])];
      const writer = { 'the group': leader, 'a server of the group': other }[owner as string] ?? quiet.at(3);
      await quiet.do(leader, { kind: 'zone-delegate', prefix: 'own/', toNodeId: shows.nodeId });
      if (owner !== 'the group')
        await quiet.do(leader, { kind: 'zone-delegate', prefix: 'k', toNodeId: writer.nodeId });
      await quiet.pass(500);
      const conditions = [
        (value: string, index: bigint): Command => put('k', value, { kind: 'cas', index }),
        (value: string, index: bigint): Command => ({
          kind: 'txn',
          ops: [{ ...kvOp('cas', 'k', value), index } as TxnOp],
        }),
        (_: string, index: bigint): Command => ({ kind: 'kv-delete', key: 'k', cas: index }),
      ];
      for (const asked of [other, leader]) {
        for (const conditional of conditions) {
          // A key of its own between the write and the merge makes the stamp too low to be shown there.
          const heal = quiet.cut(shows, ...quiet.fleet.up);
          await quiet.do(writer, put('k', 'shown'));
          await quiet.do(shows, put('own/k', String(quiet.fleet.nowMs)));
          heal();
          // TCP sends again what the cut has lost, and later messages wait for that.
          await quiet.pass(13_000);
          expect(textAt(shows, 'k')).toBe('shown');
          const index = BigInt(must(getKv(shows.store, 'k')).modifyIndex);
          expect(isFreshIndex(index)).toBe(true);
          await quiet.do(asked, conditional('first', index));
          expect(textAt(asked, 'k')).not.toBe('shown');

          await quiet.do(writer, put('k', 'unseen'));
          await quiet.do(asked, conditional('second', index));
          await quiet.pass(500);
          expect(quiet.fleet.up.map((each) => textAt(each, 'k'))).toEqual(Array(4).fill('unseen'));
        }
      }
    },
  );

  it('keeps all tombstones while it has no leader, and proves the freshness of its log while it has one', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    const other = quiet.at(3);
    const stableStamp = (): number => other.machine?.stableStamp(other.now) ?? 0;
    const startUs = other.now.wallUs;
    while (stableStamp() < startUs) await quiet.pass(1000);
    expect(other.machine?.ageMs(groupId, other.now)).toBeLessThan(5000);
    // The servers still reach the other gateway, and so all members hear of each other.
    const servers = quiet.fleet.up.slice(0, 3);
    for (const server of servers) quiet.cut(server, ...servers);
    const cutUs = other.now.wallUs;
    await quiet.pass(20_000);
    expect(stableStamp()).toBeLessThanOrEqual(cutUs);
  });

  it('confirms a read of the catalog that had asked a server before that was found dead', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet, leader } = fleet;
    const dead = must(fleet.standbys[0]);
    dead.crash('killed');
    await quiet.until(() => leader.machine?.swim.memberById(dead.nodeId)?.state === 'suspect');
    expect(await quiet.result(fleet.confirm(leader, { kind: 'catalog' }))).toEqual({ kind: 'confirmed' });
  });

  it('is given longer for the deletion of a tree than for other writes, while its leader stays', async () => {
    const { quiet, leader } = await GroupFleet.start();
    const asked = quiet.at(3);
    // The answers are retransmitted after a backoff that is longer than a request waits.
    const heal = quiet.fleet.network.cut((from, to) => from === leader && to === asked);
    const answers = [put('k', '1'), { kind: 'kv-delete-tree', prefix: 'tree/' } as const].map((command) =>
      quiet.send(asked, command),
    );
    await quiet.pass(20);
    heal();
    await quiet.pass(15_000);
    expect(await quiet.result(Promise.all(answers))).toMatchObject([
      { kind: 'not-owned' },
      { applied: true },
    ]);
  });

  it('delegates a part of its zone to a gateway, and takes it back', async () => {
    const { quiet } = await GroupFleet.start();
    const other = quiet.at(3);
    for (const toNodeId of [other.nodeId, groupId]) {
      const moved = quiet.send(quiet.at(1), { kind: 'zone-delegate', prefix: 'z/', toNodeId });
      const written = quiet.fleet.up.map((at) => quiet.send(at, put(`z/${toNodeId}${at.name}`, '1', create)));
      expect((await quiet.result(moved)).kind).toBe('zone');
      expect(await quiet.result(Promise.all(written))).toEqual(written.map(() => applied));
      await quiet.do(quiet.at(2), put('z/k', toNodeId));
      const { replica } = quiet.at(2).process.machine;
      expect(replica.writerOf(must(getKv(replica.view, 'z/k')))).toBe(toNodeId);
    }
  });

  it('is taken over after the loss of its majority, and the survivor lists its unmerged slot as conflicts', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet, leader, standbys } = fleet;
    const survivor = must(standbys[0]);
    must(standbys[1]).crash('killed');
    await quiet.do(leader, put('merged', '1'));
    await quiet.pass(50);
    quiet.fleet.network.cut((from) => from === survivor);
    void quiet.send(leader, put('in-doubt', '1'));
    await quiet.pass(50);
    leader.crash('killed');
    await quiet.pass(1500);
    const takeover = await quiet.do(survivor, {
      kind: 'zone-takeover',
      prefix: '',
      reason: 'two disks are lost',
    });
    expect(takeover.kind).toBe('zone');
    expect(await quiet.do(survivor, put('k', '1'))).toEqual(applied);
    expect([textAt(survivor, 'merged'), textAt(survivor, 'in-doubt')]).toEqual(['1', undefined]);
    expect(survivor.store.setAside('conflicts', 0, 10).map(({ key }) => key)).toEqual(['in-doubt']);
  });

  it('lists no conflict for a slot that was never chosen, when a later leader has delegated its zone', async () => {
    const fleet = await GroupFleet.start();
    const { quiet, leader: deposed, standbys } = fleet;
    const other = quiet.at(3);
    quiet.cut(deposed, ...standbys);
    // More entries than the next leader logs.
    const leadership = must(deposed.process.machine.groups.leadership(groupId));
    for (let n = 0; n < 20; n++) deposed.process.loop.proposeAs(leadership, put(`z/${n}`, '1'), () => {});
    await fleet.elected(deposed);
    await quiet.pass(2000);
    await quiet.do(other, { kind: 'zone-delegate', prefix: 'z/', toNodeId: other.nodeId });
    await quiet.until(() => deposed.process.machine.replica.zones.length === 2);
    await quiet.pass(1000);
    expect(deposed.store.setAside('conflicts', 0, 10)).toEqual([]);
  });

  it('gives its zones to one gateway when it is dissolved, which takes the writes that were under way', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    const heir = quiet.at(3);
    await quiet.do(heir, put('k', 'before'));
    const dissolved = quiet.send(quiet.at(1), {
      kind: 'group-dissolve',
      id: groupId,
      toNodeId: heir.nodeId,
    });
    const written = [];
    for (let step = 0; step < 20; step++) {
      written.push(quiet.send(quiet.at(step % 4), put(`k${step}`, '1', create)));
      await quiet.pass(0.3);
    }
    expect(await quiet.result(dissolved)).toEqual({ kind: 'catalog' });
    expect(await quiet.result(Promise.all(written))).toEqual(written.map(() => applied));
    expect(await quiet.do(quiet.at(0), put('k', 'after'))).toEqual(applied);
    for (const index of [0, 1, 2]) quiet.at(index).crash('no longer needed');
    expect(await quiet.do(heir, put('k', 'alone'))).toEqual(applied);
  });
});
