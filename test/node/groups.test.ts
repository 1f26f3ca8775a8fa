import { describe, expect, it } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { GroupFleet, groupId, textAt } from './group-fleet.ts';
import { put } from './machine.ts';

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

  it('gives its zones to one gateway when it is dissolved', async () => {
    const fleet = await GroupFleet.start();
    const { quiet } = fleet;
    const heir = quiet.at(3);
    await quiet.do(heir, put('k', 'before'));
    const outcome = await quiet.do(quiet.at(1), {
      kind: 'group-dissolve',
      id: groupId,
      toNodeId: heir.nodeId,
    });
    expect(outcome).toEqual({ kind: 'catalog' });
    expect(await quiet.do(quiet.at(0), put('k', 'after'))).toEqual(applied);
    for (const index of [0, 1, 2]) quiet.at(index).crash('no longer needed');
    expect(await quiet.do(heir, put('k', 'alone'))).toEqual(applied);
  });
});
