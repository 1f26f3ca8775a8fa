import { expect, test } from '@jest/globals';
import type { OriginId, ReplicatedRecord } from '../../src/crdt/log-entry.ts';
import { PullPace } from '../../src/replication/pull-pace.ts';
import type { SyncGroup } from '../../src/replication/sync-messages.ts';

test('a page of superseded entries among large ones doubles what a sync asks for, and no more', () => {
  const pace = new PullPace();
  const after = (entries: Partial<SyncGroup>): number => {
    const groups = [{ origin: 'o' as OriginId, nodeId: 'n', superseded: [], dots: [], ...entries }];
    pace.learn({ kind: 'sync-page', id: 1, whole: true, groups, context: [] });
    return pace.seqs;
  };
  expect(after({ dots: [{ seq: 9, records: Array.from<ReplicatedRecord>({ length: 64 }) }] })).toBe(2);
  expect(after({ superseded: [{ from: 5, to: 8 }] })).toBe(4);
});

test('a sync has more small pages under way the longer the link is', () => {
  const pace = Object.assign(new PullPace(), { seqs: 2 });
  expect([1, 60, 1000].map((roundTripMs) => pace.pulls(roundTripMs))).toEqual([4, 23, 48]);
});
