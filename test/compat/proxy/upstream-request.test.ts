import { expect, test } from '@jest/globals';
import { upstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import type { ApiRequest } from '../../../compat/wire/http.ts';
import { Query } from '../../../compat/wire/query.ts';

test.each(['1766123456789042', '1.766123456789e%2B15', '1.766123456789e+15'])(
  "a gateway's index %s is not forwarded to Consul",
  (index) => {
    const request = {
      method: 'GET',
      path: '/v1/catalog/services',
      query: Query.parse(`wait=1s&index=${index}`),
      body: new Uint8Array(),
      token: '',
      header: () => undefined,
    };
    expect(upstreamRequest(request as unknown as ApiRequest, 500)).toMatchObject({
      path: '/v1/catalog/services?wait=1s',
      blocksMs: undefined,
    });
  },
);

test.each([
  ['/v1/kv/a//b', '', '/v1/kv/a/%2Fb'],
  ['/v1/kv//lead', '', '/v1/kv/%2Flead'],
  ['/v1/kv/tmp/../', 'recurse', '/v1/kv/tmp/%2E%2E/?recurse'],
  ['/v1/kv/tmp/', 'dc=dc1&datacenter=dc2&recurse', '/v1/kv/tmp/?recurse&dc=dc2'],
])('the deletion of %s?%s is forwarded as %s, which names the same keys', (path, raw, forwarded) => {
  const request = {
    method: 'DELETE',
    path,
    query: Query.parse(raw),
    body: new Uint8Array(),
    token: '',
    header: () => undefined,
  };
  expect(upstreamRequest(request as unknown as ApiRequest, Infinity).path).toBe(forwarded);
});
