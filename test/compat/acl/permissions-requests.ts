import * as fc from 'fast-check';

// What clients with random permissions ask, of a catalog and keys that both sides hold.

const resource = fc.constantFrom('key', 'node', 'service', 'session');
const rule = fc.record({
  resource,
  isPrefix: fc.boolean(),
  name: fc.constantFrom('', 'a', 'ab', 'b', 'b/'),
  policy: fc.constantFrom('deny', 'read', 'write'),
});
/** The text of a policy about the names below. */
export const policyTexts = fc
  .array(rule, { maxLength: 8 })
  .map((all) =>
    all
      .map(
        (each) =>
          `${each.resource}${each.isPrefix ? '_prefix' : ''} "${each.name}" { policy = "${each.policy}" }`,
      )
      .join('\n'),
  );

/** Everything that both sides hold, as requests that write it. */
export const contents: readonly (readonly [method: string, path: string, body: unknown])[] = [
  ...['a', 'ab', 'b', 'b/x', 'b/y'].map((key) => ['PUT', `/v1/kv/${key}`, `value of ${key}`] as const),
  ...['a', 'b'].flatMap((node) =>
    ['a', 'ab', 'b'].map(
      (service) =>
        [
          'PUT',
          '/v1/catalog/register',
          {
            Node: node,
            Address: '127.0.0.9',
            Service: { ID: `${service}1`, Service: service, Port: 80 },
            Checks: [
              { Node: node, CheckID: `on-${node}`, Name: 'node', Status: 'passing' },
              {
                Node: node,
                CheckID: `of-${service}`,
                Name: 'service',
                Status: 'passing',
                ServiceID: `${service}1`,
              },
            ],
          },
        ] as const,
    ),
  ),
  ['PUT', '/v1/session/create', { Node: 'a', Name: 'one', NodeChecks: [] }],
  ['PUT', '/v1/session/create', { Node: 'b', Name: 'two', NodeChecks: [] }],
];

export const reads: readonly string[] = [
  ...['a', 'ab', 'b/x', 'none'].map((key) => `/v1/kv/${key}`),
  ...['', 'a', 'b/'].flatMap((prefix) => [`/v1/kv/${prefix}?recurse`, `/v1/kv/${prefix}?keys`]),
  '/v1/kv/?keys&separator=/',
  ...['/v1/internal/ui/nodes', '/v1/internal/ui/services'],
  ...['/v1/catalog/nodes', '/v1/catalog/services', '/v1/session/list', '/v1/health/state/any'],
  ...['a', 'ab', 'b'].flatMap((name) => [
    ...[`/v1/catalog/service/${name}`, `/v1/health/service/${name}`, `/v1/health/checks/${name}`],
  ]),
  ...['a', 'b'].flatMap((name) => [
    ...[`/v1/catalog/node/${name}`, `/v1/health/node/${name}`, `/v1/session/node/${name}`],
    `/v1/catalog/node-services/${name}`,
    `/v1/internal/ui/node/${name}`,
  ]),
];

function kvOperation(verb: string, key: string, value = ''): object {
  return { KV: { Verb: verb, Key: key, Value: Buffer.from(value).toString('base64') } };
}

/** Refused ones change nothing; what a policy allows is written again as it is. */
export const writes: readonly (readonly [method: string, path: string, body: unknown])[] = [
  ['PUT', '/v1/kv/a', 'value of a'],
  ['PUT', '/v1/kv/b/x', 'value of b/x'],
  ['DELETE', '/v1/kv/none', undefined],
  ['PUT', '/v1/txn', [kvOperation('get-tree', 'b/'), kvOperation('get', 'a'), kvOperation('get', 'ab')]],
  ['PUT', '/v1/txn', [kvOperation('set', 'a', 'value of a'), kvOperation('get', 'b/x')]],
  [
    ...(['PUT', '/v1/txn'] as const),
    [
      { Node: { Verb: 'get', Node: { Node: 'a' } } },
      { Service: { Verb: 'get', Node: 'b', Service: { ID: 'ab1' } } },
    ],
  ],
  ['DELETE', '/v1/kv/none/?recurse', undefined],
  ...contents.slice(5, 11),
];

const shown = /"(?:Key|Node|ServiceName|Service|ServiceID|CheckID|Name)":"([^"]*)"/g;

const isOwn = (name: string): boolean =>
  !/^(?:a|ab|b)1?$|^(?:on|of)-|^(?:one|two|node|service)$|^b\/[xy]$/.test(name);

/** The status and the names that an answer shows, without those of each side's own node. */
export function gist(status: number, body: string): unknown {
  if (status !== 200) return [status, body.startsWith('Permission denied') ? 'Permission denied' : ''];
  const names = body.startsWith('[') && !body.startsWith('[{') ? (JSON.parse(body) as string[]) : undefined;
  if (names !== undefined) return [status, names];
  const found = [...body.matchAll(shown)].map(([, name]) => name ?? '').filter((name) => !isOwn(name));
  return [status, found.toSorted()];
}
