import { expect, test } from '@jest/globals';
import { duration, terminalText } from '../../../compat/text/format.ts';

test.each([
  [999.6, '1.0 s'],
  [9_940, '9.9 s'],
  [9_960, '10 s'],
  [59_700, '1 min 0 s'],
  [119_600, '2 min 0 s'],
  [3_599_900, '1 h 0 min'],
  [172_799_900, '2 d 0 h'],
])('a duration of %d ms is rounded before it is split into units', (ms, text) => {
  expect(duration(ms)).toBe(text);
});

test('a text for a terminal can neither control it nor turn the order of what is read', () => {
  const reason = 'red \u001b[31m, bell \u0007, C1 \u009b, right to left \u202e, isolate \u2066';
  const shown = 'red \\u001b[31m, bell \\u0007, C1 \\u009b, right to left \\u202e, isolate \\u2066';
  expect(terminalText(`one\ntwo\t${reason}`)).toBe(`one\ntwo\t${shown}`);
  const json = JSON.stringify({ reason }, null, 2);
  expect(JSON.parse(terminalText(json))).toEqual({ reason });
});
