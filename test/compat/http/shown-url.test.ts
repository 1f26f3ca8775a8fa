import { expect, test } from '@jest/globals';
import { shownUrl } from '../../../compat/http/records/shown-url.ts';

test.each([
  ['/v1/kv/a?raw&token=secret&dc=dc1', '/v1/kv/a?raw&token=<hidden>&dc=dc1'],
  ['/v1/kv/a?%74oken=secret', '/v1/kv/a?%74oken=<hidden>'],
  ['/v1/acl/info/secret?pretty', '/v1/acl/info/<hidden>?pretty'],
  ['/v1/acl/token/accessor', '/v1/acl/token/accessor'],
  ['/v1/kv/a?tokens=1&%=2', '/v1/kv/a?tokens=1&%=2'],
])('logs have %s without the secret', (url, shown) => {
  expect(shownUrl(url)).toBe(shown);
});
