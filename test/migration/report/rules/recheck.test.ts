import { expect, test } from '@jest/globals';
import {
  nextRecheck,
  resetsMax,
  startRecheck,
  type Found,
  type Recheck,
} from '../../../../migration/report/rules/recheck.ts';

const delays = [1000, 5000, 30_000];

/** The recheck after a look that calls for another one. */
function again(recheck: Recheck, found: Found, nowMs: number): Recheck {
  const step = nextRecheck(recheck, found, nowMs, delays);
  expect(step.outcome).toBe('again');
  return step.recheck;
}

test('a difference that survives 1, 5 and 30 seconds with nothing changing is persistent', () => {
  let recheck = startRecheck(0, delays);
  expect(recheck.dueMs).toBe(1000);
  recheck = again(recheck, 'unchanged', 1000);
  expect(recheck.dueMs).toBe(5000);
  recheck = again(recheck, 'unchanged', 5000);
  expect(recheck.dueMs).toBe(30_000);
  expect(nextRecheck(recheck, 'unchanged', 30_000, delays)).toMatchObject({
    outcome: 'persistent',
    openMs: 30_000,
    recheck: { looks: 4 },
  });
});

test('a look that comes late is not followed by another one at once', () => {
  const late = again(startRecheck(0, delays), 'unchanged', 600_000);
  expect(late.dueMs).toBe(604_000);
});

test('a difference that clears is transient, with how long it was open', () => {
  expect(nextRecheck(startRecheck(0, delays), 'cleared', 1000, delays)).toMatchObject({
    outcome: 'transient',
    openMs: 1000,
  });
});

test('a change starts the rounds anew', () => {
  let recheck = again(startRecheck(0, delays), 'unchanged', 1000);
  recheck = again(recheck, 'changed', 5000);
  expect(recheck).toMatchObject({ round: 0, dueMs: 6000, resets: 1 });
  recheck = again(recheck, 'changed', 6000);
  expect(recheck).toMatchObject({ round: 0, dueMs: 7000, resets: 2 });
});

test('a difference that never stops changing is indeterminate', () => {
  let recheck = startRecheck(0, delays);
  for (let at = 1; at <= resetsMax; at += 1) recheck = again(recheck, 'changed', at * 1000);
  expect(nextRecheck(recheck, 'changed', 9000, delays).outcome).toBe('indeterminate');
});
