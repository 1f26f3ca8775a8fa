import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { readTls } from '../../../compat/connections/listener-tls.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import type { Route } from '../../../compat/routes/route.ts';
import { failure } from '../../../compat/wire/http.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { until } from '../../support/until.ts';
import { get, HttpFixture, putText, RawClient } from './http-fixture.ts';

const own: Route = {
  path: '/v1/grapevine/echo',
  methods: {
    PUT: ({ body }) => ({
      kind: 'deferred',
      reply: Promise.resolve(failure(200, Buffer.from(body).toString())),
    }),
  },
  common: 'none',
  state: 'differs',
};

let cancelled = 0;
const authority = new TestAuthority();
const gateway = new HttpFixture({
  routes: [...kvRoutes, own],
  dispatcher: {
    interceptor: {
      responses: () => undefined,
      // Stands for a Consul that answers `slow` after a while, and `silent` never.
      intercept: ({ rest }) => {
        if (rest !== 'slow' && rest !== 'silent') return undefined;
        const answer = { status: 200, headers: ['Content-Length', '6'], body: Buffer.from('consul') };
        return {
          kind: 'proxied',
          reply: new Promise((resolve) => rest === 'slow' && setTimeout(resolve, 20, answer)),
          cancel: () => (cancelled += Number(rest === 'silent')),
        };
      },
    },
  },
});
let tlsPort: number;

beforeAll(async () => {
  await gateway.open();
  const config = {
    caFile: undefined,
    caPath: undefined,
    minVersion: 'TLSv1.2',
    verifyIncoming: false,
  } as const;
  const tls = readTls({ ...authority.issue('server'), ...config }, 60_000);
  tlsPort = await gateway.server.listen({ kind: 'tcp', host: '127.0.0.1', port: 0 }, tls);
  for (let at = 0; at < 20; at++) await gateway.put(`/v1/kv/large/${at}`, 'x'.repeat(400_000));
  await gateway.put('/v1/kv/fixed', 'value');
});
afterAll(async () => {
  await gateway.close();
  authority.remove();
  expect(gateway.defects).toEqual([]);
});

const withHeader = (request: string): string => request.replace('\r\n', '\r\nX-Odd: 1\r\n');
const tcp = (): Socket => connect({ host: '127.0.0.1', port: gateway.port });
const tls = (): Socket =>
  connectTls({ host: '127.0.0.1', port: tlsPort, ca: readFileSync(authority.caFile) });

describe.each<readonly [string, () => Socket, (request: string) => string]>([
  ['on a plain connection', tcp, (request) => request],
  ["at Node's server", tcp, withHeader],
  ['with TLS', tls, (request) => request],
])('a client that ends its side after its request, %s,', (_, open, form) => {
  /** All that the client receives until the gateway closes the connection. */
  const ask = (request: string): Promise<string> => text(open().end(form(request)));

  test.each([
    ['a read', get('/v1/kv/fixed?raw'), /^HTTP\/1.1 200 .*value$/s],
    ['a write', putText('/v1/kv/a', 'v'), /^HTTP\/1.1 200 .*true$/s],
    ['a proxied write', putText('/v1/kv/slow', 'v'), /^HTTP\/1.1 200 .*consul$/s],
    ['a proxied query with an old index', get('/v1/kv/slow?index=1'), /^HTTP\/1.1 200 .*consul$/s],
    ['a request for Express', putText('/v1/grapevine/echo', 'hello'), /^HTTP\/1.1 200 .*hello$/s],
    ['a request with bare line feeds', 'PUT /v1/kv/a HTTP/1.1\r\nHost: x\nContent-Length: 1\n\nv', /true$/],
    ['a write and a read', putText('/v1/kv/b', 'new') + get('/v1/kv/b?raw'), /trueHTTP\/1.1 200 .*new$/s],
    ['a write and a list', putText('/v1/kv/c', '') + get('/v1/kv/c?keys'), /trueHTTP\/1.1 200 .*\["c"\]$/s],
  ])('gets the answer to %s', async (__, request, answer) => {
    expect(await ask(request)).toMatch(answer);
  });

  test('gets a long list whole', async () => {
    const body = (await ask(get('/v1/kv/large/?recurse'))).split('\r\n\r\n')[1] ?? '';
    expect(JSON.parse(body)).toHaveLength(20);
  });

  test('gets the current result of a blocking query, whether it ends its side at once or later', async () => {
    const { index } = await gateway.request('/v1/kv/fixed');
    const request = get(`/v1/kv/fixed?raw&index=${index}&wait=10m`);
    expect(await ask(request)).toMatch(/^HTTP\/1.1 200 .*value$/s);
    const client = new RawClient(open());
    client.write(form(request));
    await gateway.untilWaiting(1);
    client.socket.end();
    await client.closed;
    expect(client.text).toMatch(/^HTTP\/1.1 200 .*value$/s);
    await gateway.untilWaiting(0);
  });

  test('holds neither a stream nor a query at Consul open', async () => {
    const before = cancelled;
    const [stream, query] = await Promise.all([
      ask(get('/v1/kv/fixed?recurse&stream')),
      ask(get('/v1/kv/silent?index=5')),
    ]);
    expect([stream, query]).toEqual([expect.stringContaining('"Key":"fixed"'), '']);
    await until(() => cancelled === before + 1);
  });
});

test('a connection that ends before its first request, or before its TLS handshake, is closed', async () => {
  for (const port of [gateway.port, tlsPort]) {
    expect(await text(connect({ host: '127.0.0.1', port }).end())).toBe('');
  }
});
