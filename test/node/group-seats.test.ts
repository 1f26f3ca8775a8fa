import { describe, expect, it } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { planGroup, type GroupWish } from '../../src/node/groups/group-forming.ts';
import { protocolMin } from '../../src/node/protocol.ts';
import type { Member, MemberFacts } from '../../src/swim/member.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { Rng } from '../sim/lib/rng.ts';
import { GroupFleet, groupId, textAt } from './group-fleet.ts';
import { put } from './machine.ts';

const applied = expect.objectContaining({ kind: 'kv', applied: true });

function seatOf({ leader }: GroupFleet, { nodeId }: SimGateway): string | undefined {
  return leader.machine?.replica.groups.get(groupId)?.seats.find((seat) => seat.nodeId === nodeId)?.seatId;
}

/** Shows that a server counts for the majority: with one of the two others dead, a write needs it. */
async function writeWith(fleet: GroupFleet, server: SimGateway): Promise<unknown> {
  must([fleet.leader, ...fleet.standbys].find((each) => each !== server)).crash('killed');
  return fleet.quiet.do(server, put('needs-it', '1'));
}

describe('the seats of a group', () => {
  it('are taken again by a leader that lost its disk right after a write, which is kept', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet, leader } = fleet;
    const before = seatOf(fleet, leader);
    await quiet.result(quiet.send(leader, put('k', 'kept')).then(() => leader.crash('killed')));
    quiet.fleet.wipe(leader, new Rng('wipe'));
    quiet.fleet.restart(leader);
    await fleet.elected();
    await quiet.until(() => seatOf(fleet, leader) !== before && fleet.standbys.includes(leader));
    expect(await writeWith(fleet, leader)).toEqual(applied);
    expect(textAt(leader, 'k')).toBe('kept');
  });

  it('stay with a server that fails, and comes back at another address', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    const server = must(fleet.standbys[0]);
    const before = seatOf(fleet, server);
    server.crash('killed');
    await quiet.until(() => fleet.leader.machine?.isReachable(server.nodeId) === false);
    await quiet.pass(1000);
    quiet.fleet.move(server);
    quiet.fleet.restart(server);
    await quiet.until(() => server.machine?.actorOf(groupId) !== undefined && !server.machine.isStarting);
    await quiet.pass(1000);
    expect(seatOf(fleet, server)).toBe(before);
    expect(await writeWith(fleet, server)).toEqual(applied);
  });

  it('are given up by a server whose database lacks a slot that it had acknowledged', async () => {
    const fleet = await GroupFleet.start(3);
    const { quiet } = fleet;
    const server = must(fleet.standbys[0]);
    const before = seatOf(fleet, server);
    quiet.fleet.backUp();
    await quiet.do(fleet.leader, put('k', 'after the backup'));
    await quiet.pass(50);
    server.crash('killed');
    quiet.fleet.restoreBackup(server, new Rng('restore'));
    quiet.fleet.restart(server);
    await quiet.until(() => seatOf(fleet, server) !== before && fleet.standbys.includes(server));
    expect(await writeWith(fleet, server)).toEqual(applied);
  });

  it('go to a spare server when one leaves, and become fewer without one, so the last server still writes', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    const left = [];
    for (const index of [0, 1, 2]) {
      const server = quiet.at(index);
      await quiet.result(server.process.port.withdraw(true));
      await quiet.result(server.process.port.leave());
      server.crash('it has left');
      await fleet.elected();
      left.push(fleet.servers);
    }
    expect(left).toEqual([['g1', 'g2', 'g3'], ['g2', 'g3'], ['g3']]);
    expect(await quiet.do(quiet.at(3), put('k', 'alone'))).toEqual(applied);
  });

  it('have another leader before a planned stop ends, and the writes under way are answered', async () => {
    const fleet = await GroupFleet.start();
    const { quiet, leader } = fleet;
    const writes = [leader, quiet.at(3)].map((at) =>
      quiet.send(at, put(at.name, '1', { kind: 'cas', index: 0n })),
    );
    await quiet.result(leader.process.port.withdraw(false));
    expect(fleet.leader).not.toBe(leader);
    expect(await quiet.result(Promise.all(writes))).toEqual([applied, applied]);
    expect(fleet.servers).toEqual(['g0', 'g1', 'g2']);
  });

  it('let a server vote after a start although most other gateways are cut off', async () => {
    const fleet = await GroupFleet.start(7);
    const { quiet } = fleet;
    const server = must(fleet.standbys[0]);
    fleet.leader.crash('killed');
    server.crash('killed');
    quiet.cut(server, ...quiet.fleet.gateways.slice(3));
    quiet.fleet.restart(server);
    expect(await quiet.do(server, put('k', '1'))).toEqual(applied);
    expect(server.machine?.isStarting).toBe(true);
  });

  it('leave the lowest version of the protocol as it is', async () => {
    const { quiet } = await GroupFleet.start();
    const lowest = quiet.fleet.up.map(({ process }) => process.machine.swim.self.facts.protocolMin);
    expect(lowest).toEqual(Array(4).fill(protocolMin));
  });
});

describe('planning a group', () => {
  const member = (name: string, facts: Partial<MemberFacts> = {}, state = 'alive'): Member =>
    ({
      state,
      facts: {
        name,
        id: name,
        region: 'eu',
        origin: name.repeat(32),
        tags: {},
        ...facts,
      },
    }) as Member;
  const three = [member('a'), member('b'), member('c')];
  const plan = (members: readonly Member[], wish: Partial<GroupWish> = {}) =>
    planGroup({ id: groupId, name: 'main', servers: [], region: 'eu', members, groups: new Map(), ...wish });

  it('chooses the live servers of the region', () => {
    const others = [
      member('0', { region: 'us' }),
      member('1', { tags: { seat: 'none' } }),
      member('2', {}, 'failed'),
      member('3', {}, 'left'),
    ];
    const seats = three.map(({ facts }) => ({ nodeId: facts.id, name: facts.name, seatId: facts.origin }));
    expect(plan([...others, ...three])).toMatchObject({ group: { region: 'eu', size: 3, seats } });
  });

  it.each([
    ['another region', [member('d', { region: 'us' })], ['a', 'b', 'd'], 'in the regions eu, us'],
    ['an even number', [member('d')], ['a', 'b', 'c', 'd'], '3 or 5 servers, not 4'],
    ['one server named twice', [], ['a', 'b', 'B'], '3 or 5 servers, not 2'],
    ['a failed server', [member('d', {}, 'failed')], ['a', 'b', 'd'], 'no live gateway has the name "d"'],
    [
      'a gateway that is no server',
      [member('d', { tags: { seat: 'none' } })],
      ['a', 'b', 'd'],
      'd is no server',
    ],
  ])('refuses %s', (_what, more, servers, message) => {
    expect(plan([...three, ...more], { servers })).toMatchObject({
      message: expect.stringContaining(message),
    });
  });
});
