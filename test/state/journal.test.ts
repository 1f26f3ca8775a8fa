import { expect, test } from '@jest/globals';
import { Journal } from '../../src/state/journal.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Row } from '../../src/state/store.ts';

const stamp = 1_800_000_000_000_000;
const attribution = { author: { token: 'a', host: 'h', address: 'h' }, replaces: 0 };
const row = (key: string, value = new Uint8Array(1)): Row => ({
  kind: Kind.kv,
  key,
  value,
  term: 1,
  timeline: 0,
  stamp,
  born: stamp,
  origin: 1,
  seq: 1,
  beside: 0,
  ix: null,
  createIndex: stamp,
  modifyIndex: stamp,
});

test('the author of a write that was rolled back is not given to the next write with its stamp', () => {
  const journal = new Journal(() => true);
  const rollBack = journal.savepoint();
  journal.add(undefined, row('key'), attribution);
  rollBack();
  journal.add(undefined, row('key'), undefined);
  expect(journal.attributed(row('key')).attribution).toBeUndefined();
  expect(journal.takeKeys().changes).toMatchObject([{ author: null }]);
});

test('a transaction beyond the limit is collected in part, and says so', () => {
  const [journal, value] = [new Journal(() => true), new Uint8Array(1024 * 1024)];
  for (let n = 0; n < 100; n++) journal.add(undefined, row(`key-${n}`, value), attribution);
  const { changes, isWhole } = journal.takeKeys();
  expect([changes.length, isWhole, journal.takeKeys().isWhole]).toEqual([63, false, true]);
});

test('while the history is off, no key is collected and no author is sent', () => {
  const journal = new Journal();
  journal.add(undefined, row('key'), attribution);
  expect([journal.takeKeys().changes, journal.attributed(row('key')).attribution]).toEqual([[], undefined]);
});
