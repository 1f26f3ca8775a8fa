import { expect, test } from '@jest/globals';
import type { OriginId, ReplicatedRecord } from '../../src/crdt/log-entry.ts';
import { PullPace } from '../../src/replication/pull-pace.ts';
import type { SyncGroup } from '../../src/replication/sync-messages.ts';

const record: ReplicatedRecord = {
  kind: 1,
  key: 'k',
  value: null,
  ix: null,
  term: 1,
  timeline: 0,
  stamp: 2,
  born: 2,
};

test('a page of superseded entries among large ones doubles what a sync asks for, and no more', () => {
  const pace = new PullPace();
  const after = (entries: Partial<SyncGroup>): number => {
    const groups = [{ origin: 'o' as OriginId, nodeId: 'n', superseded: [], dots: [], ...entries }];
    pace.learn({ kind: 'sync-page', id: 1, whole: true, groups, context: [] });
    return pace.seqs;
  };
  expect(after({ dots: [{ seq: 9, records: Array.from({ length: 64 }, () => record) }] })).toBe(2);
  expect(after({ superseded: [{ from: 5, to: 8 }] })).toBe(4);
});

test('a sync has more small pages under way the longer the link is', () => {
  const pace = Object.assign(new PullPace(), { seqs: 2 });
  expect([1, 60, 1000].map((roundTripMs) => pace.pulls(roundTripMs))).toEqual([4, 23, 48]);
});
