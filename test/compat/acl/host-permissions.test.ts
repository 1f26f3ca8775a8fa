import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { callerWith } from '../../../compat/acl/access-control.ts';
import { authorizerOf, type Authorizer } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import { hostAuthorizer, hostPermissions } from '../../../compat/light/host-permissions.ts';
import { must } from '../../../src/kernel/assert.ts';

function permissionsOf(text: string, defaultPolicy: 'allow' | 'deny' = 'allow'): Authorizer {
  const rules = parseRules(text);
  if (!rules.ok) throw new Error(rules.error);
  return authorizerOf([rules.value], defaultPolicy);
}

test('a rule for half a UTF-8 character covers every name that begins with that byte', () => {
  const permissions = permissionsOf(String.raw`key_prefix "a\xc3" { policy = "deny" }`);
  expect(['aé', 'aü/x', 'ab', 'a€'].map((key) => permissions.allows('key', key, 'read'))).toEqual([
    false,
    false,
    true,
    true,
  ]);
  expect(permissions.allowsKeyTree('a')).toBe(false);
});

test('a light agent gets the verdicts of the gateway', async () => {
  const name = fc.constantFrom('', 'a', 'ab', 'abc', 'é', 'éa', 'b');
  const rule = fc.tuple(
    fc.constantFrom('service', 'service_prefix'),
    name,
    fc.constantFrom('deny', 'read', 'write'),
  );
  const property = fc.property(
    fc.array(rule),
    fc.constantFrom('allow', 'deny'),
    name,
    (rules, policy, asked) => {
      const permissions = permissionsOf(
        rules.map(([block, of, level]) => `${block} "${of}" { policy = "${level}" }`).join('\n'),
        policy,
      );
      const told = hostPermissions(callerWith(permissions, 'accessor'), 0);
      const isAllowed = permissions.allows('service', asked, 'write');
      expect(must(hostAuthorizer(told)).allows('service', asked, 'write')).toBe(isAllowed);
    },
  );
  await fc.assert(property, { seed: 47 });
});

test('the response names no key or service of the rules, and tells when the token expires', () => {
  const permissions = permissionsOf(
    'key "payroll" { policy = "deny" } service "payroll" { policy = "deny" }',
  );
  const told = hostPermissions(callerWith(permissions, 'accessor', 5000), 1000);
  expect(JSON.stringify(told)).not.toContain('payroll');
  expect(told.expiresInMs).toBe(4000);
});
