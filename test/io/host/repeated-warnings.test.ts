import { afterEach, expect, jest, test } from '@jest/globals';
import { RepeatedWarnings } from '../../../src/io/host/repeated-warnings.ts';

afterEach(() => void jest.useRealTimers());

test('a warning is logged five times a minute, then once with the number left out, and hides no other', () => {
  jest.useFakeTimers();
  const written: unknown[] = [];
  const warnings = new RepeatedWarnings(({ message, fields }) => written.push([message, fields]));
  const warn = (message: string, n: number): void =>
    warnings.add({ level: 'warn', time: '', name: 'agent', message, fields: { n } });
  for (let n = 1; n <= 279; n++) warn('stalled', n);
  warn('other', 1);
  expect(written.splice(0)).toEqual([...[1, 2, 3, 4, 5].map((n) => ['stalled', { n }]), ['other', { n: 1 }]]);
  jest.advanceTimersByTime(60_000);
  warn('stalled', 280);
  expect(written).toEqual([
    ['stalled', { n: 279, suppressed: 273 }],
    ['stalled', { n: 280 }],
  ]);
});
