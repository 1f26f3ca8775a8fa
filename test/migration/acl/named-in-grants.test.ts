import { expect, test } from '@jest/globals';
import { namedIn } from '../../../migration/acl/named-in-grants.ts';

const named = (rules: string, identities: readonly unknown[] = []): readonly string[] =>
  Object.entries(namedIn({ accessorId: '', rules: [rules], identities })).flatMap(([resource, names]) =>
    [...names].map((name) => `${resource} ${name}`),
  );

test.each([
  ['key_prefix "" { policy = "read" } Key_Prefix "a/" { Policy = "deny" }', ['key ', 'key a/']],
  ['service web { policy = "write" intentions = "read" } operator = "read"', ['service web']],
  ['service "node" { policy = "read" } key "policy" { policy = "read" }', ['key policy', 'service node']],
  ['# key "no" {\n/* "x */ key "a#b//\\"" { policy = "read" } // "', ['key a#b//"']],
  ['key = { "a" = { policy = "read" }, "b" = { policy = "deny" } }', ['key a', 'key b']],
  [
    '{"key":{"node":{"policy":"read"},"":{"policy":"deny"}},"key":[{"b":[{"policy":"deny"}]}]}',
    ['key node', 'key ', 'key b'],
  ],
])('the names in %j are found', (rules, expected) => {
  expect(named(rules)).toEqual(expected);
});

test('the names of identities and templates are found, however their fields are spelled', () => {
  expect(named('', [{ TemplatedPolicies: [{ TemplateVariables: { NAME: 'db' } }] }])).toEqual([
    'service db',
    'service db-sidecar-proxy',
    'node db',
  ]);
});
