import { expect, test } from '@jest/globals';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { replicationMessage } from '../../src/replication/messages.ts';
import { contextOf, SupersededEntries } from '../../src/replication/superseded.ts';
import { fromBytes, toBytes } from '../../src/wire/schema.ts';
import { FakeLog } from './fake-log.ts';

const originOf = (n: number): OriginId => n.toString(16).padStart(32, '0') as OriginId;
const now = { monoMs: 0, wallUs: 0 };

test('an overwritten entry waits for all logs that can have overwritten it, also where there are 300', () => {
  const writers = Array.from({ length: 300 }, (_, n) => new FakeLog(originOf(n + 1), `node-${n + 1}`));
  const value = new Uint8Array([1]);
  const first = writers.map((writer) => writer.write([{ key: writer.nodeId, value }], now));
  class LentLog extends FakeLog {
    override overwriters = (): readonly OriginId[] => writers.map(({ origin }) => origin);
  }
  const [sender, receiver] = [
    new LentLog(originOf(1000), 'sender'),
    new LentLog(originOf(1001), 'receiver'),
  ] as const;
  for (const log of [sender, receiver])
    for (const { origin, nodeId } of writers) log.introduce(origin, nodeId);
  for (const entry of first) sender.merge(entry);
  for (const entry of first.slice(0, -1)) receiver.merge(entry);

  const dots = [{ seq: 1, records: [] }];
  const about = { kind: 'dots', tag: 0, lead: false, origin: originOf(1), nodeId: null } as const;
  const context = contextOf(sender, originOf(1), dots);
  const told = fromBytes(replicationMessage, toBytes(replicationMessage, { ...about, dots, context }), 'm');
  if (told.kind !== 'dots') throw new Error(told.kind);
  const waiting = new SupersededEntries(receiver);
  waiting.add(originOf(1), [{ from: 1, to: 1 }], told.context, 0);
  expect(waiting.takeResolved(now).size).toBe(0);
  receiver.merge(first[299] as (typeof first)[number]);
  expect([...waiting.takeResolved(now).keys()]).toEqual([originOf(1)]);
});

/** The seqs that each step resolves of 100 partial entries in each of these logs, which all wait for each other. */
function stepsOf(origins: readonly OriginId[]): readonly (readonly number[])[] {
  const receiver = new FakeLog(originOf(1001), 'receiver');
  const waiting = new SupersededEntries(receiver);
  const context = origins.map((origin) => ({ origin, ranges: [{ from: 1, to: 100 }] }));
  for (const origin of origins) {
    const writer = new FakeLog(origin, origin);
    receiver.introduce(origin, origin);
    for (let txn = 0; txn < 100; txn++) {
      expect(waiting.takeResolved(now).size).toBe(0);
      const writes = Array.from({ length: 64 }, (_, i) => ({
        key: `${origin}/${txn}/${i}`,
        value: new Uint8Array(128),
      }));
      waiting.keep(origin, { ...writer.write(writes, now), size: 65 }, context, 0);
    }
  }
  const steps: number[][] = [];
  do {
    const entries = [...waiting.takeResolved(now)].flatMap(([origin, { bodies }]) =>
      bodies.map(({ seq, records }) => ({ origin, seq, records })),
    );
    for (const entry of entries) receiver.merge(entry);
    steps.push(entries.map(({ seq }) => seq));
  } while (waiting.nextMs < Infinity);
  return steps;
}

test('many partial entries of one log are resolved in steps, none before a later one', () => {
  expect(stepsOf([originOf(1)])).toEqual(
    Array.from({ length: 50 }, (_, step) => [99 - 2 * step, 100 - 2 * step]),
  );
});

test('partial entries of two logs that may have overwritten each other are resolved together', () => {
  expect(stepsOf([originOf(1), originOf(2)]).map((seqs) => seqs.length)).toEqual([200]);
});
