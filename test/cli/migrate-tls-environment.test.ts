import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { readSettings, readSourceSettings } from '../../cli/migrate/once/settings.ts';
import { findTarget } from '../../compat/client/http-client.ts';
import { must } from '../../src/kernel/assert.ts';

const place = mkdtempSync(join(tmpdir(), 'grapevine-test-tls-'));
afterAll(() => rmSync(place, { recursive: true }));
mkdirSync(join(place, 'cas'));

/** A file whose content is its name. */
function file(name: string): string {
  writeFileSync(join(place, name), name);
  return join(place, name);
}

const sides = { from: 'https://consul:8501', to: 'https://gateway:8501' };
const both = (tls: object): object => ({ source: { tls }, target: { tls } });

test.each<[Record<string, string>, object]>([
  [{ CONSUL_CACERT: file('ca') }, both({ ca: expect.stringMatching(/^ca\n.*BEGIN CERTIFICATE/) })],
  [{ CONSUL_CAPATH: join(file('cas/one'), '..') }, both({ ca: expect.stringMatching(/^cas\/one\n/) })],
  [{ CONSUL_CLIENT_CERT: file('cert'), CONSUL_CLIENT_KEY: file('key') }, both({ cert: 'cert', key: 'key' })],
  [{ CONSUL_TLS_SERVER_NAME: 'name' }, { target: { tls: { servername: 'name' } } }],
  [{ CONSUL_HTTP_SSL_VERIFY: 'false' }, { target: { tls: { rejectUnauthorized: false } } }],
  [{ CONSUL_HTTP_TOKEN_FILE: file('secret') }, { source: { token: 'secret' } }],
])('migrate copy, compare and acl honour the environment (%#)', (env, value) => {
  expect(readSettings(sides, env)).toMatchObject({ value });
});

test('CONSUL_HTTP_SSL makes the address of the gateway an HTTPS one', () => {
  const env = { CONSUL_HTTP_ADDR: 'gateway:8501', CONSUL_HTTP_SSL: 'true' };
  expect(readSettings({ from: sides.from }, env)).toMatchObject({ value: { target: { address: sides.to } } });
});

test('flags win over the environment', () => {
  const flags = { ...sides, caFile: file('flag'), toCaFile: file('flag'), token: 'given' };
  const env = { CONSUL_CACERT: file('ca'), CONSUL_HTTP_TOKEN_FILE: file('secret') };
  expect(readSettings(flags, env)).toMatchObject({
    value: { ...both({ ca: 'flag' }), source: { tls: { ca: 'flag' }, token: 'given' } },
  });
});

test('the flags of finish serve both sides, unless Consul has its own', () => {
  const gateway = {
    httpAddr: sides.to,
    caPath: join(file('cas/one'), '..'),
    clientCert: file('cert'),
    clientKey: file('key'),
    tlsServerName: 'name',
  };
  const tls = { ca: 'cas/one', cert: 'cert', key: 'key', servername: 'name' };
  expect(readSettings({ from: sides.from, gateway }, {})).toMatchObject({ value: both(tls) });
  expect(readSettings({ from: sides.from, gateway, tlsServerName: 'other' }, {})).toMatchObject({
    value: { source: { tls: { ...tls, servername: 'other' } }, target: { address: sides.to, tls } },
  });
});

const login = {
  CONSUL_HTTP_AUTH: 'me:secret',
  CONSUL_TLS_SERVER_NAME: 'name',
  CONSUL_HTTP_SSL_VERIFY: 'false',
};
const basic = `Basic ${btoa('me:secret')}`;

test.each<[string, string | undefined, boolean]>([
  ['no address', undefined, true],
  ['the same address', sides.from, true],
  ['another address', sides.to, false],
])(
  'assess and try use the login and the TLS variables of an environment with %s: %s, %s',
  (_, address, isUsed) => {
    const read = readSourceSettings({ from: sides.from }, { ...login, CONSUL_HTTP_ADDR: address }, true);
    const { authorization, tls } = must(read.ok ? read.value.source : undefined);
    expect([authorization, tls]).toEqual(
      isUsed
        ? [basic, { servername: 'name', rejectUnauthorized: false }]
        : [undefined, { rejectUnauthorized: true }],
    );
  },
);

test.each<[string | undefined, string | undefined, string | undefined]>([
  [undefined, undefined, basic],
  [sides.to, undefined, basic],
  [sides.from, basic, undefined],
  ['https://third:8501', undefined, undefined],
])(
  'a command with two sides sends the login only to the side that CONSUL_HTTP_ADDR=%s names',
  (address, source, target) => {
    expect(readSettings(sides, { ...login, CONSUL_HTTP_ADDR: address })).toMatchObject({
      value: { source: { authorization: source }, target: { authorization: target } },
    });
  },
);

test('the login for CONSUL_HTTP_ADDR is not sent to a gateway that GRAPEVINE_HTTP_ADDR names', () => {
  const sent = (env: object): unknown => {
    const target = findTarget({}, { ...login, CONSUL_HTTP_ADDR: sides.from, ...env });
    return target.ok && target.value.headers['Authorization'];
  };
  expect([sent({}), sent({ GRAPEVINE_HTTP_ADDR: sides.to })]).toEqual([basic, undefined]);
});
