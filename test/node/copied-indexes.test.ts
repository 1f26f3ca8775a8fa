import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { encodeKv } from '../../src/state/values.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { GroupFleet, textAt } from './group-fleet.ts';
import { put } from './machine.ts';

/** Stores a version of the key `k` that Consul wrote at this index. */
function copy(stamp: number, text: string): Command {
  const value = encodeKv({ flags: 0n, lockIndex: 0, session: '', value: Buffer.from(text) });
  const records = [{ kind: Kind.kv, key: 'k', stamp, born: 1, value, ix: null }] as const;
  return { kind: 'mirror-apply', source: 'dc1-test', timeline: 0, records, cursors: {} };
}

const indexAt = ({ store }: SimGateway): bigint => BigInt(must(getKv(store, 'k')).modifyIndex);

test.each([
  ['one server', 'another server', 1, 2],
  ['a spare', 'a server', 3, 1],
  ['a server', 'a spare', 1, 3],
])('the index of a key that %s has copied from Consul is accepted at %s', async (_from, _to, from, to) => {
  const { quiet } = await GroupFleet.start(4);
  const [copier, other] = [quiet.at(from), quiet.at(to)];
  await quiet.do(copier, copy(7, 'copied'));
  await quiet.pass(500);
  await quiet.do(other, put('k', 'mine', { kind: 'cas', index: indexAt(copier) }));
  expect(textAt(other, 'k')).toBe('mine');
});

test('two servers that copy two versions of a key at the same moment give them different indexes', async () => {
  const { quiet, standbys } = await GroupFleet.start(3);
  const [first, second] = [must(standbys[0]), must(standbys[1])];
  await quiet.pass(500);
  const [seen] = await quiet.result(
    Promise.all([
      quiet.send(first, copy(7, 'seen')).then(() => [textAt(first, 'k'), indexAt(first)] as const),
      quiet.send(second, copy(8, 'unseen')),
    ]),
  );
  expect(seen[0]).toBe('seen');
  expect(indexAt(second)).not.toBe(seen[1]);
  await quiet.do(second, put('k', 'mine', { kind: 'cas', index: seen[1] }));
  expect(textAt(second, 'k')).toBe('unseen');
});
