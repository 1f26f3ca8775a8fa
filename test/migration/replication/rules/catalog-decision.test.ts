import { describe, expect, test } from '@jest/globals';
import { atOnce } from '../../../../src/kernel/steps.ts';
import { agreeOnCatalog, compareCatalog } from '../../../../migration/replication/rules/catalog-decision.ts';
import type { Stored } from '../../../../migration/replication/rules/stored.ts';

function stored(key: string, stamp: number, more: Partial<Stored> = {}): Stored {
  return { key, term: 0, timeline: 1, stamp, deleted: false, digest: key, storedAt: 0, ...more };
}

function item(key: string, stamp: number, digest = key): { key: string; stamp: number; digest: string } {
  return { key, stamp, digest };
}

describe('the decision about catalog entries', () => {
  test('a lower index with the same bytes is no change, since old servers renumber entries at a restart', () => {
    expect(atOnce(compareCatalog(1, 0, [stored('n', 9)], [item('n', 4)]))).toMatchObject({
      unchanged: ['n'],
      suspects: [],
    });
  });

  test('an entry is deleted when two readings lack it, not when one does', () => {
    const registers = [stored('n', 9)];
    const first = atOnce(compareCatalog(1, 0, registers, []));
    expect(first.absent).toEqual(['n']);
    const back = atOnce(agreeOnCatalog(1, 0, registers, first, { items: [item('n', 9)], index: 20 }));
    expect(back).toMatchObject({ kind: 'plan', tombstones: [] });
    const gone = atOnce(agreeOnCatalog(1, 0, registers, first, { items: [], index: 20 }));
    expect(gone).toMatchObject({ kind: 'plan', tombstones: [{ key: 'n', stamp: 20 }] });
  });

  test('nothing is deleted without an index that proves it', () => {
    const registers = [stored('n', 9)];
    const first = atOnce(compareCatalog(1, 0, registers, []));
    expect(atOnce(agreeOnCatalog(1, 0, registers, first, { items: [], index: null }))).toMatchObject({
      tombstones: [],
    });
  });

  test('a contradiction is a fork only when both readings have it', () => {
    const registers = [stored('n', 9)];
    const other = [item('n', 7, 'other')];
    const first = atOnce(compareCatalog(1, 0, registers, other));
    expect(atOnce(agreeOnCatalog(1, 0, registers, first, { items: other, index: 20 }))).toMatchObject({
      kind: 'fork',
      evidence: [{ why: 'lower-index' }],
    });
    const newer = { items: [item('n', 21, 'other')], index: 21 };
    expect(atOnce(agreeOnCatalog(1, 0, registers, first, newer))).toMatchObject({
      kind: 'plan',
      difference: { upserts: ['n'] },
    });
  });

  test('an index below the stored one of a missing entry is a fork', () => {
    const registers = [stored('n', 9)];
    const first = atOnce(compareCatalog(1, 0, registers, []));
    expect(atOnce(agreeOnCatalog(1, 0, registers, first, { items: [], index: 8 }))).toMatchObject({
      kind: 'fork',
    });
  });

  test('what the fleet’s clients wrote is kept', () => {
    const own = [stored('n', 9, { term: 2 })];
    expect(atOnce(compareCatalog(1, 0, own, [item('n', 99, 'other')]))).toMatchObject({
      kept: ['n'],
      upserts: [],
    });
    expect(atOnce(compareCatalog(1, 0, own, [])).absent).toEqual([]);
  });

  test('in a lent zone Consul replaces entries of an earlier term, but not of a later one', () => {
    const earlier = [{ ...stored('n', 99), term: 6 }];
    expect(atOnce(compareCatalog(1, 7, earlier, [item('n', 4)]))).toMatchObject({
      upserts: ['n'],
      suspects: [],
    });
    const gone = atOnce(
      agreeOnCatalog(1, 7, earlier, atOnce(compareCatalog(1, 7, earlier, [])), { items: [], index: 20 }),
    );
    expect(gone).toMatchObject({ kind: 'plan', tombstones: [{ key: 'n', stamp: 20 }] });
    const later = [{ ...stored('n', 1), term: 8 }];
    expect(atOnce(compareCatalog(1, 7, later, [item('n', 4)]))).toMatchObject({ kept: ['n'], upserts: [] });
    expect(atOnce(compareCatalog(1, 7, later, [])).absent).toEqual([]);
  });
});
