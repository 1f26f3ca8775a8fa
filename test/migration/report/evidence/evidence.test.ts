import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { distinctCount } from '../../../../migration/report/evidence/distinct.ts';
import type { Evidence } from '../../../../migration/report/evidence/evidence.ts';
import { quantile } from '../../../../migration/report/evidence/histogram.ts';
import {
  differenceKinds,
  snapshotOf,
  type EvidencePart,
} from '../../../../migration/report/evidence/snapshot.ts';
import { sumCells, sumScopes } from '../../../../migration/report/evidence/sums.ts';
import { cellKey, evidenceOf, keyHmac } from './support.ts';

type Step = { readonly gateway: number; readonly what: number; readonly key: number; readonly ms: number };

const steps = fc.array(
  fc.record({
    gateway: fc.integer({ min: 0, max: 2 }),
    what: fc.integer({ min: 0, max: 6 }),
    key: fc.integer({ min: 0, max: 9 }),
    ms: fc.integer({ min: 0, max: 100_000 }),
  }),
  { maxLength: 120 },
);

function apply(evidence: Evidence, { what, key, ms }: Step): void {
  const at = cellKey(key % 2 === 0 ? 'a/' : 'b/');
  const kind = differenceKinds[key] ?? 'value';
  if (what === 0) evidence.matched(at, ms);
  else if (what <= 2) {
    evidence.opened(at, ms);
    evidence.settled(at, kind, what === 1 ? 'transient' : 'persistent', keyHmac(key), ms, ms);
  } else if (what === 3) evidence.sampled(at, keyHmac(key), ms);
  else if (what === 4) evidence.stale({ at, lowMs: ms, highMs: ms * 2, many: 1 }, ms);
  else if (what === 5) evidence.arrived({ at, lowMs: ms, highMs: ms + 5, many: 1 }, 0);
  else evidence.guarantee(at, 'monotonicReads', key === 0, ms);
}

/** Sums of floating-point numbers are only nearly the same in another order. */
function rounded(value: unknown): unknown {
  return JSON.parse(
    JSON.stringify(value, (_, each: unknown) =>
      typeof each === 'number' ? Math.round(each * 1e3) / 1e3 : each,
    ),
  );
}

describe('gathering evidence', () => {
  test('of several gateways adds up to what one gateway would have counted that saw everything', async () => {
    await fc.assert(
      fc.property(steps, (list) => {
        const apart = ['a', 'b', 'c'].map((name) => evidenceOf(name));
        const alone = evidenceOf('all');
        for (const step of list) {
          apply(apart[step.gateway] as Evidence, step);
          apply(alone, step);
        }
        const sumOf = (evidences: readonly Evidence[]): unknown => {
          const snapshot = snapshotOf(
            evidences.map((evidence) => evidence.part(0)),
            [],
          );
          const cells = sumCells(snapshot.parts.flatMap((part) => part.cells));
          return rounded({
            cells: { ...cells, clusters: cells.clusters.toSorted((x, y) => (x.key < y.key ? -1 : 1)) },
            scopes: sumScopes(snapshot.parts.flatMap((part) => part.scopes)),
          });
        };
        expect(sumOf(apart)).toEqual(sumOf([alone]));
      }),
    );
  });

  test('survives JSON, and a gateway that is started again goes on from the part that it saved', () => {
    const first = evidenceOf('a', 1_000_000);
    first.matched(cellKey(), 5);
    first.opened(cellKey(), 5);
    const written = JSON.parse(JSON.stringify(first.part(10))) as EvidencePart;
    const second = evidenceOf('a', 1_000_000, written);
    second.matched(cellKey(), 20);
    const part = second.part(30);
    expect(part).toMatchObject({ sinceMs: 1_000_000, restarts: 1, epoch: 1_000_001 });
    expect(part.cells[0]?.counts).toMatchObject({ compared: 3, matched: 2, open: 0, indeterminate: 1 });
    expect(part.notes.join()).toContain('was restarted');
  });
});

describe('evidence', () => {
  test('stays within bounds, and its sums stay exact', () => {
    const evidence = evidenceOf('a');
    for (let at = 0; at < 20_000; at += 1) {
      const key = cellKey(`p${at % 900}/`);
      evidence.opened(key, at * 10_000);
      evidence.settled(key, 'value', 'persistent', keyHmac(at), at, at * 10_000);
      evidence.guarantee(key, 'monotonicReads', true, at * 10_000);
      evidence.mark({ atMs: at, what: 'w', detail: '' });
    }
    for (let at = 0; at < 100; at += 1) evidence.note(`note ${at}`);
    const part = evidence.part(0);
    expect(part.cells.length).toBeLessThanOrEqual(513);
    expect(part.scopes.length).toBeLessThanOrEqual(257);
    expect(part.timeline.length).toBeLessThanOrEqual(4_096);
    expect(part.notes.length).toBeLessThanOrEqual(64);
    expect(part.marks).toHaveLength(512);
    expect(part.notes.join()).toContain('(others)');
    const sum = sumCells(part.cells);
    expect(sum.counts.persistent).toBe(20_000);
    expect([...sum.clusters, sum.otherClusters].reduce((all, { persistent }) => all + persistent, 0)).toBe(
      20_000,
    );
    expect(sumScopes(part.scopes).sessions.monotonicReads.violations).toBe(20_000);
  });

  test('counts old hours in wider spans, and loses nothing', () => {
    const evidence = evidenceOf('a');
    for (let at = 0; at < 10_000; at += 1) evidence.matched(cellKey(), at * 10_000);
    const { timeline } = evidence.part(0);
    expect(timeline.length).toBeLessThanOrEqual(4_096);
    expect(timeline.reduce((all, { compared }) => all + compared, 0)).toBe(10_000);
    expect(timeline[0]?.widthMs).toBeGreaterThan(10_000);
    expect(timeline.at(-1)?.widthMs).toBe(10_000);
  });

  test('knows how many keys there were: exactly for few, and within a quarter for many', () => {
    const evidence = evidenceOf('a');
    for (let at = 0; at < 100; at += 1) evidence.sampled(cellKey('few/'), keyHmac(at % 50), 0);
    for (let at = 0; at < 20_000; at += 1) evidence.sampled(cellKey('many/'), keyHmac(at % 5_000), 0);
    const [few, many] = evidence.part(0).scopes.map((scope) => distinctCount(scope.coverage.keys));
    expect(few).toBe(50);
    expect(Math.abs((many ?? 0) - 5_000)).toBeLessThan(1_250);
  });

  test('keeps the newest samples of each kind and those that were open longest, each key once', () => {
    const evidence = evidenceOf('a');
    for (let at = 0; at < 100; at += 1) {
      evidence.sample({
        ...cellKey(),
        atMs: at,
        outcome: 'persistent',
        kind: 'value',
        key: { prefix: 'app/', hmac: `k${at % 50}` },
        source: null,
        here: null,
        fields: [],
        looks: 1,
        openMs: (at * 37) % 101,
      });
    }
    const { samples } = evidence.part(0);
    expect(samples.length).toBeLessThanOrEqual(12);
    expect(samples[0]?.atMs).toBe(99);
    expect(new Set(samples.map(({ key }) => key.hmac)).size).toBe(samples.length);
    expect(Math.max(...samples.map(({ openMs }) => openMs))).toBeGreaterThan(90);
  });

  test('counts staleness of writes past the fleet at both of its bounds', () => {
    const evidence = evidenceOf('a');
    evidence.stale({ at: cellKey(), lowMs: 0, highMs: 0, many: 1 }, 1);
    evidence.stale({ at: cellKey(), lowMs: 100, highMs: 900, many: 1 }, 1);
    const staleness = evidence.part(0).scopes[0]?.staleReads;
    expect(staleness).toMatchObject({ exact: 1, bounded: 1 });
    expect(quantile(staleness?.low ?? { count: 0, sum: 0, max: 0, zero: 0, buckets: [] }, 1)).toBeCloseTo(
      100,
      -1,
    );
    expect(staleness?.high.max).toBe(900);
  });
});
