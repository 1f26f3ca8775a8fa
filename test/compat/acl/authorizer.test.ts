import { expect, test } from '@jest/globals';
import { allowsAll, authorizerOf, type Authorizer } from '../../../compat/acl/authorizer.ts';
import { parseRules, type Rules } from '../../../compat/acl/rules.ts';

function rulesOf(text: string): Rules {
  const parsed = parseRules(text);
  if (!parsed.ok) throw new Error(parsed.error);
  return parsed.value;
}

test('an exact rule decides before a prefix, a longer prefix before a shorter one', () => {
  const permissions = authorizerOf(
    [
      rulesOf(
        'key_prefix "a/" { policy = "write" } key "a/b" { policy = "read" } key_prefix "a/c" { policy = "deny" }',
      ),
    ],
    'deny',
  );
  expect(permissions.allows('key', 'a/x', 'write')).toBe(true);
  expect(permissions.allows('key', 'a/b', 'write')).toBe(false);
  expect(permissions.allows('key', 'a/b', 'read')).toBe(true);
  expect(permissions.allows('key', 'a/cd', 'read')).toBe(false);
  expect(permissions.allows('key', 'b', 'read')).toBe(false);
});

test('of several policies for one name deny wins, then the higher level', () => {
  const policy = (level: string): Rules => rulesOf(`service "web" { policy = "${level}" }`);
  expect(authorizerOf([policy('read'), policy('write')], 'deny').allows('service', 'web', 'write')).toBe(
    true,
  );
  expect(authorizerOf([policy('write'), policy('deny')], 'allow').allows('service', 'web', 'read')).toBe(
    false,
  );
});

test('a tree may be deleted only where no rule below it denies writing', () => {
  const permissions = (text: string): Authorizer => authorizerOf([rulesOf(text)], 'deny');
  expect(permissions('key_prefix "a/" { policy = "write" }').allowsKeyTree('a/')).toBe(true);
  expect(
    permissions('key_prefix "a/" { policy = "write" } key "a/b" { policy = "read" }').allowsKeyTree('a/'),
  ).toBe(false);
  expect(permissions('key_prefix "a/b" { policy = "write" }').allowsKeyTree('a/')).toBe(false);
  expect(allowsAll.allowsKeyTree('')).toBe(true);
});

test('the default policy never opens tokens and policies', () => {
  const permissions = authorizerOf([], 'allow');
  expect(permissions.allowsPlain('operator', 'write')).toBe(true);
  expect(permissions.allowsPlain('acl', 'read')).toBe(false);
});

test('equal permissions have equal fingerprints, whatever the order of their rules', () => {
  const a = rulesOf('key "a" { policy = "read" } key "b" { policy = "write" }');
  const b = rulesOf('{"key": {"b": {"policy": "write"}, "a": {"policy": "read"}}}');
  expect(authorizerOf([a], 'deny').fingerprint).toBe(authorizerOf([b, b], 'deny').fingerprint);
  expect(authorizerOf([a], 'deny').fingerprint).not.toBe(authorizerOf([a], 'allow').fingerprint);
});

test.each([
  ['service "web" { policy = "list" }', /^Invalid service policy/],
  ['key "a" {}', /^Invalid key policy/],
  ['operator = "all"', /^Invalid operator policy/],
  ['key "a" { policy = ', /^Failed to parse ACL rules/],
])('%s is refused', (text, message) => {
  expect(parseRules(text)).toEqual({ ok: false, error: expect.stringMatching(message) });
});
