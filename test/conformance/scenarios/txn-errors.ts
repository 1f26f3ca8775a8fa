import { get, put, request, scenario, type Area } from '../scenario.ts';

const sets = (count: number): object[] =>
  Array.from({ length: count }, (_, i) => ({ KV: { Verb: 'set', Key: `many/${i}`, Value: 'eA==' } }));

export const transactionErrors: Area = {
  name: 'Transaction errors',
  // By default the limit of the body equals that of one value, so the latter would never apply.
  config: { limits: { txn_max_req_len: 1_000_000 } },
  scenarios: [
    scenario(
      'a transaction has at most 128 operations',
      put('/v1/txn', sets(127), { expect: { status: 200 } }),
      put('/v1/txn', sets(128), {
        expect: { status: 200 },
      }),
      put('/v1/txn', sets(129), {
        expect: { status: 413, body: 'Transaction contains too many operations (129 > 128)' },
      }),
    ),
    scenario(
      'a malformed body is refused',
      put('/v1/txn', '{', { expect: { status: 400, body: 'Failed to parse body: ' } }),
      put('/v1/txn', '{}', { expect: { status: 400, body: 'Failed to parse body: ' } }),
      put('/v1/txn', '"x"', { expect: { status: 400, body: 'Failed to parse body: ' } }),
      put('/v1/txn', '[1]', { expect: { status: 400, body: 'Failed to parse body: ' } }),
      put('/v1/txn', '[{"KV":{"Verb":1}}]', {
        expect: { status: 400, body: 'Failed to parse body: ' },
      }),
      put('/v1/txn', '[{"KV":{"Verb":"set","Key":"a","Value":"***"}}]', {
        expect: { status: 400, body: 'Failed to parse body: ' },
      }),
      put('/v1/txn', '[{"KV":{"Verb":"set","Key":"a","Value":"eA"}}]', {
        expect: { status: 400, body: 'Failed to parse body: ' },
      }),
    ),
    scenario(
      'empty operations and those of an unknown kind',
      put('/v1/txn', '[{}]'),
      put('/v1/txn', '[{"KV":null}]'),
      put('/v1/txn', '[{"KV":{}}]'),
      put('/v1/txn', '[{"Unknown":{"Verb":"set"}}]', {
        expect: { status: 400, body: 'Failed to parse body: json: unknown field "Unknown"' },
      }),
      put('/v1/txn', '[{"KV":{"Verb":"check-not-exists","Key":"none","Unknown":1}}]', {
        expect: { status: 400, body: 'unknown field' },
      }),
    ),
    scenario(
      'unknown verbs and missing keys are refused',
      put('/v1/txn', [{ KV: { Verb: 'nope', Key: 'a' } }], {
        expect: { status: 409, body: 'unknown KV operation: nope' },
      }),
      put('/v1/txn', [{ KV: { Verb: 'SET', Key: 'a' } }]),
      put('/v1/txn', [{ KV: { Verb: '', Key: 'a' } }]),
      put('/v1/txn', [{ KV: { Verb: 'set', Key: '' } }], {
        expect: { status: 409, body: 'Must provide key' },
      }),
      put('/v1/txn', [{ KV: { Verb: 'get', Key: '' } }]),
      put('/v1/txn', [{ KV: { Verb: 'get-tree', Key: '' } }], { ignore: ['$'] }), // The answer contains keys of other scenarios.
      put('/v1/txn', [{ KV: { Verb: 'delete', Key: '' } }]),
      put('/v1/txn', [{ KV: { Verb: 'lock', Key: '', Session: 'x' } }]),
    ),
    scenario(
      'a value that is too large is refused with its key, and a body that is too large as a whole',
      put('/v1/txn', [{ KV: { Verb: 'set', Key: 'k', Value: Buffer.alloc(524_289).toString('base64') } }], {
        expect: { status: 413, body: 'Value for key "k" is too large (524289 > 524288 bytes)' },
      }),
      put('/v1/txn', [{ KV: { Verb: 'set', Key: 'k', Value: Buffer.alloc(524_288).toString('base64') } }], {
        expect: { status: 200 },
      }),
      put('/v1/txn', ' '.repeat(999_999) + '[]', {
        expect: { status: 413, body: 'Request body(1000001 bytes) too large, max size: 1000000 bytes. See ' },
      }),
      put('/v1/txn', ' '.repeat(999_998) + '[]', { expect: { status: 200 } }),
    ),
    scenario(
      'get-or-empty reads a missing key',
      put('/v1/txn', [{ KV: { Verb: 'get-or-empty', Key: 'goe/missing' } }], {
        expect: { status: 200, body: '"Key":"goe/missing"' },
      }),
    ),
    scenario(
      'other methods and unknown datacenters are refused',
      get('/v1/txn', { expect: { status: 405 } }),
      request('POST', '/v1/txn', '[]', { expect: { status: 405 } }),
      put('/v1/txn?dc=nowhere', '[]', { expect: { status: 500, body: 'No path to datacenter' } }),
      put('/v1/txn?dc=dc1', '[]', { expect: { status: 200 } }),
    ),
  ],
};
