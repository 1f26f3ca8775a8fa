import { expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gates/gates.ts';
import { blockedText, isSkipped, skipProblem } from '../../../migration/gates/skipped-gates.ts';

const gate: Gate = { name: 'this', state: 'red', detail: '' };
test('a gate is skipped only by its name, and one that cannot be skipped never is', () => {
  expect([[], ['other'], ['other', 'this']].map((skip) => isSkipped(gate, skip))).toEqual([
    false,
    false,
    true,
  ]);
  expect(isSkipped({ ...gate, passedBy: 'nothing' }, ['this'])).toBe(false);
});

test('a name that no gate has is refused, with the names that there are', () => {
  expect(skipProblem(['mirror-lag', 'report-window', 'way-back'])).toBeUndefined();
  for (const name of ['mirror-lags', 'window', 'report-windw', 'mirror-lag,way-back', ''])
    expect(skipProblem(['way-back', name])).toMatch(new RegExp(`^cannot skip "${name}": .*mirror-lag`));
});

test('a blocked step says why the flag that was given did not pass a gate', () => {
  expect(blockedText([gate], [])).toBe('1 gate is not green: this');
  expect(blockedText([{ ...gate, passedBy: 'nothing' }], ['this'])).toMatch('this cannot be skipped');
});
