import { describe, expect, it } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { isFreshIndex } from '../../src/kernel/stamp.ts';
import type { Command } from '../../src/state/command.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import type { QuietFleet } from '../sim/lib/quiet-fleet.ts';
import { GroupFleet, textAt } from './group-fleet.ts';
import { kvOp, put } from './machine.ts';

interface AfterRead {
  readonly quiet: QuietFleet;
  readonly leader: SimGateway;
  /** The standby at which the client has read the key `k`. */
  readonly shows: SimGateway;
  readonly other: SimGateway;
  readonly index: bigint;
}

async function readFreshIndex(multiplier = 1): Promise<AfterRead> {
  const { quiet, leader, standbys } = await GroupFleet.start(3, '1', { multiplier });
  const [shows, other] = [must(standbys[0]), must(standbys[1])];
  await quiet.do(leader, { kind: 'zone-delegate', prefix: 'own/', toNodeId: shows.nodeId });
  await quiet.pass(500);
  // A key of its own between the write and the merge makes the stamp too low to be shown there.
  const heal = quiet.cut(shows, leader, other);
  await quiet.do(leader, put('k', 'shown'));
  await quiet.do(shows, put('own/k', 'later'));
  heal();
  await quiet.pass(13_000);
  const index = BigInt(must(getKv(shows.store, 'k')).modifyIndex);
  expect(isFreshIndex(index)).toBe(true);
  return { quiet, leader, shows, other, index };
}

const cas = (index: bigint): Command => put('k', 'new', { kind: 'cas', index });

describe.each<[string, (index: bigint) => Command, string | undefined]>([
  ['a write', cas, 'new'],
  ['a deletion', (index) => ({ kind: 'kv-delete', key: 'k', cas: index }), undefined],
  [
    'a transaction',
    (index) => ({ kind: 'txn', ops: [{ ...kvOp('cas', 'k', 'new'), index } as TxnOp] }),
    'new',
  ],
])('%s with the current index of another server', (_, conditional, result) => {
  it.each([
    [1500, 1],
    [3000, 2],
  ])('succeeds though that server stalls for %d ms, with raft_multiplier %d', async (stallMs, multiplier) => {
    const { quiet, leader, shows, index } = await readFreshIndex(multiplier);
    shows.pausedUntilMs = quiet.fleet.nowMs + stallMs;
    await quiet.do(leader, conditional(index));
    expect(textAt(leader, 'k')).toBe(result);
  });

  it('succeeds though every disk takes 1.5 s for a flush, and that server is busy', async () => {
    const { quiet, leader, shows, other, index } = await readFreshIndex();
    for (const server of quiet.fleet.up) quiet.fleet.slowDown(server, 1500, 60_000);
    await quiet.do(leader, put('busy', 'v'));
    const written = quiet.send(other, conditional(index));
    for (let n = 0; n < 40; n++) {
      void quiet.send(shows, put('own/busy', String(n)));
      await quiet.pass(100);
    }
    await quiet.result(written);
    expect(textAt(other, 'k')).toBe(result);
  });
});

describe('a write with an outdated index of another server', () => {
  it.each([
    [50, 'no server', undefined],
    [600, 'a third server', 'other'],
    [2100, 'that server', 'shows'],
  ] as const)('is refused within %d ms if %s is dead', async (limitMs, _, dead) => {
    const { quiet, leader, index, ...standbys } = await readFreshIndex();
    await quiet.do(leader, put('k', 'unseen'));
    await quiet.pass(100);
    if (dead !== undefined) standbys[dead].crash('killed');
    const sentMs = quiet.fleet.nowMs;
    expect(await quiet.do(leader, cas(index))).toMatchObject({ kind: 'kv', applied: false });
    expect(quiet.fleet.nowMs - sentMs).toBeLessThan(limitMs);
  });
});
