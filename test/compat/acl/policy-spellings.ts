import * as fc from 'fast-check';

/** Policies, and what each allows on the key `app/secret` under the default policy `deny`. */
export const acceptedSpellings: readonly (readonly [rules: string, level: 'deny' | 'read' | 'write'])[] = [
  ['key_prefix "" { policy = "read" } Key_Prefix "app/" { policy = "deny" }', 'deny'],
  ['key_prefix "" { policy = "read" } KEY "app/secret" { POLICY = "deny" }', 'deny'],
  ['key_prefix "" { policy = "read" } "key" "app/secret" { "policy" = "Deny" }', 'deny'],
  ['key_prefix "" { policy = "read" } key "app\\x2f\\163ecret" { policy = "deny" }', 'deny'],
  ['key_prefix { "" { policy = "read" } "app/" { policy = "deny" } }', 'deny'],
  ['key_prefix = { "app/" = { policy = "deny" } } key_prefix "" { policy = "read" }', 'deny'],
  ['{"key_prefix":{"app/":{"policy":"deny"}},"key_prefix":{"":{"policy":"read"}}}', 'deny'],
  ['{"key_prefix":{"app/":{"policy":"deny"},"app/":{"policy":"read"}}}', 'deny'],
  ['{"key_prefix":[{"":[{"policy":"read"}]},{"app/":[{"policy":"deny"}]}]}', 'deny'],
  ['{"Key_Prefix":{"app/":{"Policy":"deny"}},"key_prefix":{"":{"policy":"read"}}}', 'deny'],
  ['{"operator":"read"} {"key_prefix":{"":{"policy":"read"}}}', 'deny'],
  ['keys "app/secret" { policy = "write" }', 'deny'],
  ['namespace "default" { key_prefix "" { policy = "write" } }', 'deny'],
  ['key_prefix "app/" { Policy = "read" }', 'read'],
  ['key_prefix "app/" { policy = "read", other = 1, }', 'read'],
  ['key_prefix "app/" { policy = "read" } operator = ""', 'read'],
  ['key_prefix "app/" { policy = "READ" }', 'read'],
  ['key_prefix "app/" { policy = "WRITE" } key_prefix "app/" { policy = "read" }', 'read'],
  ['{"key_prefix":{"app/":{"policy":"read"},},}', 'read'],
  ['{"key_prefix":{"app/":{"policy":"read"}},"operator":null}', 'read'],
  ['{"key_prefix":{"app/":{"policy":"read"}}', 'read'],
  ['{"key_prefix":{"app/":{"policy":"write","policy":"read"}}}', 'read'],
  ['key_prefix "app/" { policy = "read" Policy = "write" }', 'write'],
];

/** Policies that Consul 1.21 refuses, with the start of its refusal, and the strictest reading for `app/secret`. */
export const refusedSpellings: readonly (readonly [
  rules: string,
  refusal: string,
  level: 'deny' | 'read',
])[] = [
  [
    'key "app/secret" { policy = "deny" policy = "write" }',
    'Failed to parse ACL rules: The argument',
    'deny',
  ],
  [
    'key "app/secret" { policy = "read" policy = "write" }',
    'Failed to parse ACL rules: The argument',
    'read',
  ],
  [
    'key_prefix "" { policy = "read" } acl = "read" acl = "write"',
    'Failed to parse ACL rules: The argument',
    'read',
  ],
  [
    'key = { "app/secret" = { policy = "deny" } } key = { "app/secret" = { policy = "write" } }',
    'Failed to parse ACL rules: The argument',
    'deny',
  ],
  ['key_prefix "" { policy = "read" } Key "app/secret" { policy = "none" }', 'Invalid key policy', 'deny'],
  ['key_prefix "" { policy = "read" } key "app/secret" { }', 'Invalid key policy', 'deny'],
  [
    'key_prefix "" { policy = "read" } key "app/secret" { policy = ["deny"] }',
    'Failed to parse ACL rules',
    'deny',
  ],
  ['key_prefix "" { policy = "read" } key_prefix = "deny"', 'Failed to parse ACL rules', 'deny'],
  ['key_prefix "" { policy = "read" } service "a" { policy = "list" }', 'Invalid service policy', 'read'],
  ['key_prefix "" { policy = "read" } Operator = "all"', 'Invalid operator policy', 'read'],
];

function spelled(word: fc.Arbitrary<string>): fc.Arbitrary<string> {
  return word.chain((text) =>
    fc.constantFrom(
      text,
      text,
      text.toUpperCase(),
      text.replace(/^./, (c) => c.toUpperCase()),
    ),
  );
}

const level = fc.constantFrom('deny', 'read', 'write');
const named = fc.record({
  block: spelled(
    fc
      .tuple(
        fc.constantFrom(
          'agent',
          'event',
          'key',
          'key',
          'node',
          'query',
          'service',
          'service',
          'session',
          'other',
        ),
        fc.constantFrom('', '_prefix'),
      )
      .map((parts) => parts.join('')),
  ),
  name: fc.constantFrom('', 'a', 'ab', 'aba', 'b'),
  field: spelled(fc.constant('policy')),
  level: fc.oneof({ weight: 4, arbitrary: level }, { weight: 1, arbitrary: fc.constant('list') }),
  intentions: fc.constantFrom('', '', 'deny', 'read', 'write'),
  form: fc.nat(2),
});
const plain = fc.uniqueArray(
  fc.tuple(
    spelled(fc.constantFrom('acl', 'keyring', 'operator')),
    fc.oneof(level, fc.constantFrom('', 'WRITE')),
  ),
  { maxLength: 3, selector: ([name]) => name.toLowerCase() },
);

/** Valid policies in HCL and JSON, with overlapping names, repeated keys and words in any case. */
export const spelledPolicies: fc.Arbitrary<string> = fc
  .record({
    rules: fc.array(named, { maxLength: 8 }),
    words: plain,
    isJson: fc.boolean(),
    comma: fc.constantFrom('', ','),
  })
  .map(({ rules, words, isJson, comma }) => {
    const items = rules.map(({ block, name, field, level: drawn, intentions, form }) => {
      const given = drawn === 'list' && !/^key/i.test(block) ? 'read' : drawn;
      if (isJson) {
        const body = `{"${field}": "${given}", "intentions": "${intentions}"${comma}}`;
        return `"${block}": ${[`{"${name}": ${body}}`, `[{"${name}": [${body}]}]`, `{"${name}": [${body}]${comma}}`][form]}`;
      }
      const body = `{ ${field} = "${given}"${comma} intentions = "${intentions}" }`;
      return [
        `${block} "${name}" ${body}`,
        `${block} { "${name}" ${body} }`,
        `"${block}" { "${name}" = ${body} }`,
      ][form];
    });
    const all = [
      ...items,
      ...words.map(([name, given]) => (isJson ? `"${name}": "${given}"` : `${name} = "${given}"`)),
    ];
    return isJson ? `{${all.join(',\n')}${all.length === 0 ? '' : comma}}` : all.join(`${comma}\n`);
  });
