import { expect, test } from '@jest/globals';
import type { LogEntry, OriginId } from '../../src/crdt/log-entry.ts';
import { must } from '../../src/kernel/assert.ts';
import { EntryApplier } from '../../src/replication/entry-applier.ts';
import type { MergeResult } from '../../src/replication/log.ts';
import { OriginTable } from '../../src/replication/origin-table.ts';
import { newStats } from '../../src/replication/stats.ts';
import { FakeLog } from './fake-log.ts';

const origin = '1'.repeat(32) as OriginId;
const at = (monoMs: number) => ({ monoMs, wallUs: 0 });

/** A log that prefers order. `deliver` returns the seqs that it has merged so far. */
function receiver(valueBytes = 1) {
  const merged: number[] = [];
  class OrderedLog extends FakeLog {
    prefersOrder = (): boolean => true;
    override merge(entry: LogEntry): MergeResult {
      const result = super.merge(entry);
      if (result === 'applied') merged.push(entry.seq);
      return result;
    }
  }
  const [writer, log] = [new FakeLog(origin, 'writer'), new OrderedLog('2'.repeat(32) as OriginId, 'reader')];
  const entries = [1, 2, 3, 4].map((n) =>
    writer.write([{ key: `k${n}`, value: new Uint8Array(valueBytes) }], at(0)),
  );
  log.introduce(origin, 'writer');
  const applier = new EntryApplier(log, new OriginTable(log), newStats());
  return (seq: number | undefined, nowMs = 0): readonly number[] => {
    if (seq !== undefined) applier.apply(origin, [must(entries[seq - 1])], [], at(nowMs));
    applier.resolveSuperseded(at(nowMs));
    return [...merged];
  };
}

test('entries behind a gap wait for it, and are then merged oldest first', () => {
  const deliver = receiver();
  expect([deliver(4), deliver(3), deliver(1), deliver(2)]).toEqual([[], [], [1], [1, 2, 3, 4]]);
});

test('they are merged without a gap that has lasted for five seconds', () => {
  const deliver = receiver();
  expect([deliver(2), deliver(3, 5001), deliver(2, 5002)]).toEqual([[], [3, 2], [3, 2]]);
});

test('they are merged after five seconds although no peer is left to send them again', () => {
  const deliver = receiver();
  expect([deliver(4), deliver(2), deliver(undefined, 5000)]).toEqual([[], [], []]);
  expect(deliver(undefined, 5001)).toEqual([2, 4]);
  expect([deliver(3, 5002), deliver(1, 5003)].at(-1)).toEqual([2, 4, 3, 1]);
});

test('only 512 KiB of them wait', () => {
  const deliver = receiver(200_000);
  expect([deliver(4), deliver(3), deliver(2), deliver(1)]).toEqual([[], [], [2], [2, 1, 3, 4]]);
});
