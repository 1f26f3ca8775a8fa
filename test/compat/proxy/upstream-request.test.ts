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
