import { expect, test } from '@jest/globals';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules, policyWarning, readPolicy } from '../../../compat/acl/rules.ts';
import { acceptedSpellings, refusedSpellings } from './policy-spellings.ts';

// verdicts.test.ts checks both tables against a real Consul.

function storedLevel(text: string): string {
  const read = readPolicy(text);
  if (!read.ok) throw new Error(read.error);
  const permissions = authorizerOf([read.value.rules], 'deny');
  return (
    (['write', 'read'] as const).find((access) => permissions.allows('key', 'app/secret', access)) ?? 'deny'
  );
}

test.each(acceptedSpellings)('%s is accepted, and means %s', (text, level) => {
  expect(parseRules(text).ok).toBe(true);
  expect(storedLevel(text)).toBe(level);
});

test.each(refusedSpellings)(
  '%s is refused on writing, and read strictly where stored',
  (rules, refusal, level) => {
    expect(parseRules(rules)).toEqual({ ok: false, error: expect.stringContaining(refusal) });
    expect(storedLevel(rules)).toBe(level);
    expect(policyWarning({ name: 'p', rules })?.text).toMatch(
      /^policy "p" is invalid and takes its strictest reading/,
    );
  },
);

test('a deny in upper case wins over another rule for the same name, although Consul drops it', () => {
  expect(storedLevel('key "app/secret" { policy = "DENY" } key "app/secret" { policy = "read" }')).toBe(
    'deny',
  );
});

test('escaped bytes in a name are UTF-8', () => {
  expect(parseRules('key "\\xc3\\xa9" { policy = "deny" }')).toMatchObject({
    value: { named: [{ name: 'é' }] },
  });
});

test.each([
  ['keyprefix "a" { policy = "deny" }', '"keyprefix" is unknown and has no effect'],
  ['key "a" { policy = "write" sentinel { code = "x" } }', '"sentinel" is unknown and has no effect'],
  ['operator = "WRITE"', 'operator = "WRITE" is ignored'],
  ['key "a" { policy = "DENY" }', 'key "a" has "DENY"'],
  ['{"key":{"a":{"policy":"deny","policy":"read"}}}', 'policy is set more than once'],
  ['{"acl":"read" "key":{"a":{"policy":"deny"}}}', 'the text from "\\"key\\":'],
  ['key "a" {', 'cannot be read, so requests with its tokens fail'],
])('the warning about %s says: %s', (rules, warning) => {
  expect(policyWarning({ name: 'p', rules })?.text).toContain(warning);
});

test.each([
  '',
  'Key "a" { Policy = "read" } operator = ""',
  '{"service":{"a":{"policy":"read","intentions":"deny"}},}\n',
])('there is no warning about %j', (rules) => {
  expect(policyWarning({ name: 'p', rules })).toBeUndefined();
});
