import { describe, expect, test } from '@jest/globals';
import { parseInterpolated } from '../../../compat/prepared-query/interpolation.ts';

/** The value of a text for the name `geo-redis`, or what is wrong with it. */
function valueOf(text: string): string {
  const parsed = parseInterpolated(text);
  if (!parsed.ok) return parsed.error;
  const value = parsed.value.evaluate({
    variables: { 'name.full': 'geo-redis', 'name.suffix': 'redis' },
    match: (group) => ['geo-redis', '7'][group] ?? '',
  });
  return value.ok ? value.value : value.error;
}

// What Consul 1.8.7 has too is compared with it in test/conformance.
describe('the language of templates', () => {
  test.each([
    ['${1 + 2 * 3}', '7'],
    ['${name.suffix == "redis" ? "db" : "other"}', 'db'],
    ['${match(1) == "" ? "none" : match(1)}', '7'],
    ['${match(2) == "" ? "none" : match(2)}', 'none'],
    ['${match("1") + 1}', '8'],
    ['${!(1 < 2) || 3 >= 3 && 2 != 1}', 'true'],
    ['${"a ${"b"} \\"c\\""}', 'a b "c"'],
    ['${0.5 * 3}', '1.5'],
  ])('%s is %s', (text, value) => {
    expect(valueOf(text)).toBe(value);
  });

  test.each([
    ['a ${', 'parse error at 1:5: expected an expression but found the end'],
    ['${name.full', 'parse error at 1:12: expected "}" but found the end'],
    ['${"a}', 'parse error at 1:6: the string does not end but found the end'],
    ['${a b}', 'parse error at 1:5: expected "}" but found "b"'],
    ['${other(1)}', '1:3: unknown function called: other'],
    ['x\n ${nope}', '2:4: unknown variable accessed: nope'],
    ['${1 / 0}', 'divide by zero'],
    ['${name.full + 1}', 'strconv.ParseInt: parsing "geo-redis": invalid syntax'],
  ])('%j is refused, and the reason names the position', (text, reason) => {
    expect(valueOf(text)).toBe(reason);
  });

  test('an expression that is nested without end is refused', () => {
    expect(valueOf(`\${${'('.repeat(100_000)}`)).toContain('nested too deeply');
    expect(valueOf(`\${${'-'.repeat(100_000)}1}`)).toContain('nested too deeply');
  });
});
