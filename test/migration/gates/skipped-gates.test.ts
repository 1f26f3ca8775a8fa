import { expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gates/gates.ts';
import { blockedText, isSkipped, skipProblem } from '../../../migration/gates/skipped-gates.ts';

const gate: Gate = { name: 'this', state: 'red', detail: '' };
const requests = {
  plain: { override: false, skip: [] },
  override: { override: true, skip: [] },
  skip: { override: false, skip: ['other', 'this'] },
  skipOther: { override: false, skip: ['other'] },
};

test.each<[string, Partial<Gate>, readonly string[]]>([
  ['an ordinary gate yields to -override and to -skip', {}, ['override', 'skip']],
  ['a gate can yield to -skip alone', { passedBy: 'skip' }, ['skip']],
  ['a gate can yield to nothing', { passedBy: 'nothing' }, []],
])('%s', (_, more, expected) => {
  const passing = Object.entries(requests).filter(([, request]) => isSkipped({ ...gate, ...more }, request));
  expect(passing.map(([name]) => name)).toEqual(expected);
});

test('a name that no gate has is refused, with the names that there are', () => {
  expect(skipProblem(['mirror-lag', 'report-window', 'way-back'])).toBeUndefined();
  for (const name of ['mirror-lags', 'window', 'report-windw', 'mirror-lag,way-back', ''])
    expect(skipProblem(['way-back', name])).toMatch(new RegExp(`^cannot skip "${name}": .*mirror-lag`));
});

test('a blocked step says why the flag that was given did not pass a gate', () => {
  expect(blockedText([{ ...gate, passedBy: 'skip' }], requests.override)).toMatch('only "-skip this"');
  expect(blockedText([{ ...gate, passedBy: 'nothing' }], requests.skip)).toMatch('this cannot be skipped');
});
