import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { KvVerb, TxnOp } from '../../src/state/kv/txn.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { GroupFleet, textAt } from './group-fleet.ts';
import { put } from './machine.ts';

/** More than two parts. */
const keys = 1280;

function op(verb: KvVerb, key: string, text = ''): TxnOp {
  return { kind: 'kv', verb, key, value: new TextEncoder().encode(text), flags: 0n, index: 0n, session: '' };
}

async function withLargeTree(): Promise<GroupFleet> {
  const fleet = await GroupFleet.start(3);
  for (let first = 0; first < keys; first += 128) {
    const ops = Array.from({ length: 128 }, (_, i) => op('set', `tree/${first + i}`, 'old'));
    await fleet.quiet.do(fleet.leader, { kind: 'txn', ops });
  }
  await fleet.quiet.pass(50);
  // So that each part takes several steps of `until`.
  for (const gateway of fleet.quiet.fleet.up) fleet.quiet.fleet.slowDown(gateway, 5, Infinity);
  return fleet;
}

const countAt = ({ store }: SimGateway): number =>
  [...store.range(Kind.kv, 'tree/', 'tree0')].filter(({ value }) => value !== null).length;

test('the next leader finishes the deletion of a large tree, once, and before a write that came after it', async () => {
  const fleet = await withLargeTree();
  const { quiet, leader } = fleet;
  const asked = must(fleet.standbys[0]);
  const deleted = quiet.send(asked, { kind: 'kv-delete-tree', prefix: 'tree/' });
  await quiet.until(() => countAt(leader) < keys);
  leader.crash('killed');
  expect(countAt(leader)).toBeGreaterThan(0);
  const written = quiet.send(must(fleet.standbys[1]), put('tree/999', 'later'));
  expect(await quiet.result(deleted.then((outcome) => [outcome, countAt(asked) <= 1]))).toEqual([
    { kind: 'kv', applied: true },
    true,
  ]);
  await quiet.result(written);
  await quiet.pass(100);
  expect(quiet.fleet.up.map((each) => [countAt(each), textAt(each, 'tree/999')])).toEqual([
    [1, 'later'],
    [1, 'later'],
  ]);
});

test.each([
  ['that tree', true, { kind: 'prefix', prefix: 'tree/' }],
  ['all keys', true, { kind: 'prefix', prefix: '' }],
  ['one of its keys', true, { kind: 'key', key: 'tree/999' }],
  ['another key', false, { kind: 'key', key: 'lock' }],
] as const)(
  'while a tree is deleted, a consistent read of %s waits for the end: %s',
  async (_, waits, scope) => {
    const fleet = await withLargeTree();
    const { quiet, leader } = fleet;
    void quiet.send(leader, { kind: 'kv-delete-tree', prefix: 'tree/' });
    await quiet.pass(1);
    const reads = (waits ? quiet.fleet.up : [leader]).map(async (each) => [
      (await fleet.confirm(each, scope)).kind,
      countAt(each) === 0,
    ]);
    expect(await quiet.result(Promise.all(reads))).toEqual(reads.map(() => ['confirmed', waits]));
  },
);

test('a deletion goes on after a failover although nobody repeats it', async () => {
  const fleet = await withLargeTree();
  const { quiet, leader } = fleet;
  void quiet.send(leader, { kind: 'kv-delete-tree', prefix: 'tree/' });
  await quiet.until(() => countAt(leader) < keys);
  leader.crash('killed');
  await quiet.pass(3000);
  expect(quiet.fleet.up.map(countAt)).toEqual([0, 0]);
});

test('a transaction that replaces a large tree sees it as deleted, and deletes nothing if it fails', async () => {
  const fleet = await withLargeTree();
  const { quiet, leader } = fleet;
  const replace = (...more: TxnOp[]): Command => ({
    kind: 'txn',
    ops: [
      op('set', 'tree/3', 'gone'),
      op('delete-tree', 'tree/'),
      op('set', 'tree/1', 'old'),
      op('cas', 'tree/2', 'new'),
      ...more,
    ],
  });
  for (const failing of [op('get', 'tree/4'), op('get-tree', 'tree/')])
    expect(await quiet.do(leader, replace(failing))).toMatchObject({ errors: [{ opIndex: 4 }] });
  expect(countAt(leader)).toBe(keys);
  expect(await quiet.do(leader, replace())).toMatchObject({ errors: [], results: { length: 3 } });
  expect([countAt(leader), textAt(leader, 'tree/1'), textAt(leader, 'tree/2')]).toEqual([2, 'old', 'new']);
});

test('a restore goes in parts at the leader, and says that it must be repeated after a failover', async () => {
  const fleet = await withLargeTree();
  const { quiet, leader } = fleet;
  const archive = leader.store.restoredTo(leader.store.mark);
  const restore = (at: SimGateway): Command => ({
    kind: 'restore',
    archive,
    ownNode: at.name,
    archiveNode: leader.name,
  });
  await quiet.do(leader, { kind: 'kv-delete-tree', prefix: 'tree/' });
  await quiet.pass(200);
  const standby = must(fleet.standbys[0]);
  expect(await quiet.do(standby, restore(standby))).toMatchObject({
    reason: expect.stringContaining(leader.name),
  });
  const cutShort = quiet.send(leader, restore(leader));
  await quiet.until(() => quiet.fleet.up.some((each) => countAt(each) > 0));
  quiet.cut(leader, ...quiet.fleet.up);
  expect(await quiet.result(cutShort)).toMatchObject({
    message: expect.stringContaining('repeat the restore'),
  });
  await fleet.elected(leader);
  await quiet.pass(100);
  const isHalfRestored = (): unknown => fleet.leader.process.machine.groups.status()[0]?.isHalfRestored;
  expect(isHalfRestored()).toBe(true);
  const before = countAt(fleet.leader);
  expect(await quiet.do(fleet.leader, restore(fleet.leader))).toMatchObject({
    kind: 'restored',
    written: keys - before,
  });
  expect([before < keys, countAt(fleet.leader), isHalfRestored()]).toEqual([true, keys, false]);
});

test('a restore keeps a key whose name is longer than a client may choose', async () => {
  const { quiet, leader } = await GroupFleet.start(3);
  await quiet.do(leader, put('k', 'v'));
  const archive = leader.store.restoredTo(leader.store.mark);
  archive.transact(() => archive.put({ ...must(archive.get(Kind.kv, 'k')), key: 'k'.repeat(70_000) }));
  const outcome = await quiet.do(leader, {
    kind: 'restore',
    archive,
    ownNode: leader.name,
    archiveNode: leader.name,
  });
  expect(outcome).toMatchObject({ kind: 'restored', written: 1 });
  await quiet.until(() =>
    quiet.fleet.up.every(({ store }) => store.get(Kind.kv, 'k'.repeat(70_000)) !== undefined),
  );
  expect(await quiet.do(leader, put('k', 'later'))).toMatchObject({ applied: true });
});
