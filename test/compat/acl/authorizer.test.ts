import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import fc from 'fast-check';
import { allowsAll, authorizerOf, type Access, type Authorizer } from '../../../compat/acl/authorizer.ts';
import { globalRules, nodeIdentityRules, serviceIdentityRules } from '../../../compat/acl/identities.ts';
import { namedResources, parseRules, type NamedResource, type Rules } from '../../../compat/acl/rules.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

jest.setTimeout(120_000);

function rulesOf(text: string): Rules {
  const parsed = parseRules(text);
  if (!parsed.ok) throw new Error(parsed.error);
  return parsed.value;
}

test('an exact rule decides before a prefix, a longer prefix before a shorter one', () => {
  const rights = authorizerOf(
    [
      rulesOf(
        'key_prefix "a/" { policy = "write" } key "a/b" { policy = "read" } key_prefix "a/c" { policy = "deny" }',
      ),
    ],
    'deny',
  );
  expect(rights.allows('key', 'a/x', 'write')).toBe(true);
  expect(rights.allows('key', 'a/b', 'write')).toBe(false);
  expect(rights.allows('key', 'a/b', 'read')).toBe(true);
  expect(rights.allows('key', 'a/cd', 'read')).toBe(false);
  expect(rights.allows('key', 'b', 'read')).toBe(false);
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
  const rights = (text: string): Authorizer => authorizerOf([rulesOf(text)], 'deny');
  expect(rights('key_prefix "a/" { policy = "write" }').allowsKeyTree('a/')).toBe(true);
  expect(
    rights('key_prefix "a/" { policy = "write" } key "a/b" { policy = "read" }').allowsKeyTree('a/'),
  ).toBe(false);
  expect(rights('key_prefix "a/b" { policy = "write" }').allowsKeyTree('a/')).toBe(false);
  expect(allowsAll.allowsKeyTree('')).toBe(true);
});

test('the default policy never opens tokens and policies', () => {
  const rights = authorizerOf([], 'allow');
  expect(rights.allowsPlain('operator', 'write')).toBe(true);
  expect(rights.allowsPlain('acl', 'read')).toBe(false);
});

test('equal rights have equal fingerprints, whatever the order of their rules', () => {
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

const name = fc.stringMatching(/^[ab]{0,3}$/);
const rule = fc.record({
  resource: fc.constantFrom('agent', 'event', 'key', 'node', 'query', 'service', 'session'),
  isPrefix: fc.boolean(),
  name,
  policy: fc.constantFrom('deny', 'read', 'write'),
  intentions: fc.constantFrom('', '', 'deny', 'read', 'write'),
});
const plain = fc.record(
  { operator: fc.constantFrom('deny', 'read', 'write'), keyring: fc.constantFrom('deny', 'read', 'write') },
  { requiredKeys: [] },
);
const policy = fc.record({ rules: fc.array(rule, { maxLength: 8 }), plain }).map((drawn) => {
  const lines = Object.entries(drawn.plain).map(([resource, level]) => `${resource} = "${level}"`);
  for (const each of drawn.rules) {
    const intentions =
      each.resource === 'service' && each.intentions !== '' ? `intentions = "${each.intentions}"` : '';
    const label = `${each.resource}${each.isPrefix ? '_prefix' : ''} "${each.name}"`;
    lines.push(`${label} { policy = "${each.policy}"\n${intentions} }`);
  }
  return lines.join('\n');
});

interface Question {
  readonly Resource: string;
  readonly Segment: string;
  readonly Access: string;
}

const questions: readonly Question[] = ['', 'a', 'b', 'ab', 'aba'].flatMap((segment) =>
  ['agent', 'event', 'key', 'node', 'service', 'session'].flatMap((resource) =>
    ['read', 'write'].map((access) => ({ Resource: resource, Segment: segment, Access: access })),
  ),
);
const plainQuestions: readonly Question[] = ['operator', 'keyring', 'acl'].flatMap((resource) =>
  ['read', 'write'].map((access) => ({ Resource: resource, Segment: '', Access: access })),
);

function answer(rights: Authorizer, { Resource, Segment, Access: access }: Question): boolean {
  const resource = namedResources.find((each) => each === Resource);
  if (resource !== undefined)
    return rights.allows(resource satisfies NamedResource, Segment, access as Access);
  return rights.allowsPlain(Resource as 'operator', access as 'read');
}

describeRealConsul('rights beside a real Consul', () => {
  const management = '5b3d5e1c-0000-4000-8000-00000000aaaa';
  let consul: RealConsul;
  beforeAll(async () => {
    consul = await startRealConsul({
      config: {
        acl: { enabled: true, default_policy: 'deny', tokens: { master: management, default: management } },
      },
    });
  });
  afterAll(() => consul.stop());

  const ask = async <T>(method: string, path: string, body: unknown, token = management): Promise<T> => {
    for (let attempt = 0; ; attempt += 1) {
      const response = await fetch(`${consul.url}${path}`, {
        method,
        headers: { 'X-Consul-Token': token },
        body: JSON.stringify(body),
      });
      const text = await response.text();
      if (response.ok) return JSON.parse(text) as T;
      // ACLs of a server that has just started are not there at once.
      if (attempt > 50 || !/not found|No cluster leader|initialized/.test(text))
        throw new Error(`${path}: ${text}`);
      await new Promise((resolve) => {
        setTimeout(resolve, 200);
      });
    }
  };

  test('the built-in policy with all rights allows what a management token may do', async () => {
    const rights = authorizerOf([globalRules('write')], 'deny');
    for (const asked of [questions, plainQuestions]) {
      const said = await ask<readonly { readonly Allow: boolean }[]>(
        'POST',
        '/v1/internal/acl/authorize',
        asked,
      );
      expect(asked.map((each) => answer(rights, each))).toEqual(said.map(({ Allow }) => Allow));
    }
  });

  test('a token with random policies and identities may do exactly what Consul lets it do', async () => {
    let made = 0;
    const drawn = fc.record({
      policies: fc.array(policy, { maxLength: 3 }),
      service: fc.option(fc.constantFrom('a', 'ab'), { nil: undefined }),
      node: fc.option(fc.constantFrom('a', 'ab'), { nil: undefined }),
    });
    await fc.assert(
      fc.asyncProperty(drawn, async ({ policies, service, node }) => {
        const links: { readonly ID: string }[] = [];
        for (const text of policies) {
          links.push(await ask('PUT', '/v1/acl/policy', { Name: `p${(made += 1)}`, Rules: text }));
        }
        const token = await ask<{ readonly SecretID: string }>('PUT', '/v1/acl/token', {
          Policies: links.map(({ ID }) => ({ ID })),
          ServiceIdentities: service === undefined ? [] : [{ ServiceName: service }],
          NodeIdentities: node === undefined ? [] : [{ NodeName: node, Datacenter: 'dc1' }],
        });
        const rights = authorizerOf(
          [
            ...policies.map(rulesOf),
            ...(service === undefined ? [] : [serviceIdentityRules(service)]),
            ...(node === undefined ? [] : [nodeIdentityRules(node)]),
          ],
          'deny',
        );
        for (const asked of [questions, plainQuestions]) {
          const said = await ask<readonly { readonly Allow: boolean }[]>(
            'POST',
            '/v1/internal/acl/authorize',
            asked,
            token.SecretID,
          );
          expect(asked.map((each) => [each, answer(rights, each)])).toEqual(
            asked.map((each, at) => [each, said[at]?.Allow]),
          );
        }
      }),
      { numRuns: 60 },
    );
  });
});
