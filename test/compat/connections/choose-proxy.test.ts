import { expect, test } from '@jest/globals';
import { chooseProxy } from '../../../compat/connections/choose-proxy.ts';

test.each([
  ['', 'localhost', false],
  ['', '127.8.0.1', false],
  ['', '::1', false],
  ['', '::ffff:127.0.0.1', false],
  ['', '10.0.0.1', true],
  ['*', 'a.test', false],
  ['a.test', 'A.test', false],
  ['b.test, a.test', 'x.a.test', false],
  ['a.test', 'xa.test', true],
  ['.a.test', 'a.test', true],
  ['.a.test', 'x.a.test', false],
  ['*.a.test', 'x.a.test', false],
  ['a.test:443', 'a.test', false],
  ['a.test:80', 'a.test', true],
  ['10.0.0.0/8', '10.1.2.3', false],
  ['10.0.0.0/8', '11.1.2.3', true],
  ['10.0.0.0/99', '10.1.2.3', true],
  ['10.0.0.1:443', '10.0.0.1', false],
  ['.0.1', '10.0.0.1', true],
  ['2001:db8::/32', '2001:db8::1', false],
  ['2001:db8:0::1', '2001:db8::1', false],
  ['[2001:db8::1]:80', '2001:db8::1', true],
])('with NO_PROXY=%j, a connection to %s takes the proxy: %s', (list, host, isProxied) => {
  const env = { HTTPS_PROXY: 'proxy.test:3128', NO_PROXY: list };
  expect(chooseProxy('httpCheck', 'https', { host, port: 443 }, env)?.href).toBe(
    isProxied ? 'http://proxy.test:3128/' : undefined,
  );
});

test('each scheme has its own variable, and upper case wins', () => {
  const hostPort = { host: 'a.test', port: 80 };
  const env = { HTTP_PROXY: 'upper', http_proxy: 'lower', ALL_PROXY: 'all' };
  expect(chooseProxy('command', 'http', hostPort, env)?.host).toBe('upper');
  expect(chooseProxy('command', 'https', hostPort, env)).toBeUndefined();
});
