import { describe, expect, test } from '@jest/globals';
import type { Evidence } from '../../../../migration/report/evidence/evidence.ts';
import { sumCells } from '../../../../migration/report/evidence/sums.ts';
import { allTime, type EvidenceWindow } from '../../../../migration/report/evidence/window.ts';
import { periodsSchema } from '../../../../migration/report/evidence/snapshot.ts';
import { cellKey, evidenceOf, keyHmac } from './support.ts';

const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000];
const startMs = Date.UTC(2027, 0, 1);

function countsIn(evidence: Evidence, nowMs: number, window: Partial<EvidenceWindow>) {
  return sumCells(evidence.part(nowMs, { ...allTime, ...window }).cells).counts;
}

const restartAt = (atMs: number, prefix?: string) => ({
  rule: prefix === undefined ? null : { of: 'kv', prefix },
  atMs,
  reason: 'fixed',
  by: 'a',
});

describe('40 days with one read every ten minutes', () => {
  const endMs = startMs + 40 * dayMs;
  const restartMs = startMs + 3 * dayMs + 25 * minuteMs;
  const evidence = evidenceOf('a', startMs);
  for (let atMs = startMs; atMs < endMs; atMs += 10 * minuteMs) {
    evidence.advance(atMs, atMs > restartMs ? [restartMs] : []);
    evidence.matched(cellKey(), atMs);
  }
  evidence.advance(endMs, [restartMs]);

  test('take about a hundred periods, and lose no read', () => {
    expect(evidence.periods(endMs).length).toBeLessThan(110);
    expect(countsIn(evidence, endMs, {}).compared).toBe(40 * 144);
  });

  test.each([
    ['the last hour', endMs - hourMs, null, 6],
    ['the last day', endMs - dayMs, null, 144],
    ['one hour of yesterday', endMs - 30 * hourMs, endMs - 29 * hourMs, 6],
    ['the day 30 days ago', endMs - 31 * dayMs, endMs - 30 * dayMs, 144],
  ])('give exactly the reads of %s', (_, fromMs, toMs, reads) => {
    expect(countsIn(evidence, endMs, { fromMs, toMs }).compared).toBe(reads);
  });

  test('widen a window whose edges lie inside old periods, and say to what', () => {
    const dayStartMs = endMs - 10 * dayMs;
    const window = { fromMs: dayStartMs + hourMs, toMs: dayStartMs + 2 * hourMs, restarts: [] };
    const { sinceMs, untilMs, cells } = evidence.part(endMs, window);
    expect([sinceMs, untilMs, cells[0]?.counts.compared]).toEqual([dayStartMs, dayStartMs + dayMs, 144]);
  });

  test('keep the edge of a restart exact, however old it is', () => {
    expect(countsIn(evidence, endMs, { restarts: [restartAt(restartMs)] }).compared).toBe(37 * 144 - 3);
  });

  test('give the same windows after they were saved and loaded', () => {
    const periods = periodsSchema.parse(JSON.parse(JSON.stringify(evidence.periods(endMs))));
    const later = evidenceOf('a', endMs + 1000);
    later.resume(evidence.part(endMs), periods);
    expect(countsIn(later, endMs + 2000, { fromMs: endMs - dayMs }).compared).toBe(144);
    expect(countsIn(later, endMs + 2000, {}).compared).toBe(40 * 144);
  });
});

test('many rules make periods wider, not evidence larger', () => {
  const evidence = evidenceOf('a', startMs);
  for (let round = 0; round < 30; round += 1) {
    evidence.advance(startMs + round * 10_000, []);
    for (let rule = 0; rule < 200; rule += 1)
      evidence.matched(cellKey(`p${rule}/`), startMs + round * 10_000);
  }
  const nowMs = startMs + 300_000;
  expect(evidence.periods(nowMs).flatMap(({ cells }) => cells).length).toBeLessThanOrEqual(2_048 + 200);
  expect(countsIn(evidence, nowMs, {}).compared).toBe(6_000);
});

test('a read before a restart that is found lasting after it counts against the old window', () => {
  const evidence = evidenceOf('a', startMs);
  const readMs = evidence.stamp(startMs + 1000);
  evidence.opened(cellKey(), readMs);
  evidence.advance(startMs + 2000, [startMs + 2000]);
  evidence.advance(startMs + 31_000, [startMs + 2000]);
  evidence.settled(cellKey(), 'value', 'persistent', keyHmac(1), 30_000, readMs);
  const nowMs = startMs + 32_000;
  expect(countsIn(evidence, nowMs, { restarts: [restartAt(startMs + 2000)] })).toMatchObject({
    compared: 0,
    persistent: 0,
    open: 0,
  });
  expect(countsIn(evidence, nowMs, {})).toMatchObject({ compared: 1, persistent: 1, open: 0 });
});

test("the restart of one rule leaves the others' evidence", () => {
  const evidence = evidenceOf('a', startMs);
  for (const prefix of ['a/', 'b/']) evidence.matched(cellKey(prefix), startMs);
  evidence.advance(startMs + 500, [startMs + 500]);
  const { cells } = evidence.part(startMs + 600, { ...allTime, restarts: [restartAt(startMs + 500, 'a/')] });
  expect(cells.map(({ prefix }) => prefix)).toEqual(['b/']);
});

test('a clock that goes back makes no count negative', () => {
  const evidence = evidenceOf('a', startMs);
  evidence.advance(startMs + 50_000, []);
  evidence.matched(cellKey(), startMs + 50_000);
  evidence.advance(startMs + 60_000, []);
  const readMs = evidence.stamp(startMs + 55_000);
  evidence.opened(cellKey(), readMs);
  evidence.split(startMs + 55_000);
  evidence.settled(cellKey(), 'value', 'transient', keyHmac(1), 5, readMs);
  const open = evidence
    .periods(startMs + 56_000)
    .flatMap(({ cells }) => cells.map(({ counts }) => counts.open));
  expect(open).toEqual([0, 0]);
});
