import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { healthRoutes } from '../../../compat/routes/catalog/health.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import { HttpFixture } from './http-fixture.ts';

let gateway: HttpFixture;
let lastContactMs = 0;

beforeAll(async () => {
  gateway = await new HttpFixture({
    routes: [...kvRoutes, ...healthRoutes],
    dispatcher: {
      responseHeaders: { 'X-Custom': 'yes' },
    },
    fleet: {
      freshness: () => ({ knownLeader: true, lastContactMs }),
    },
  }).open();
});

afterAll(() => gateway.close());

describe('the first line of a request', () => {
  test('may hold a whole URL, as clients send it whose http_proxy names the gateway', async () => {
    await gateway.put('/v1/kv/whole', 'one');
    const got = await gateway.request('http://consul.example:8500/v1/kv/whole?raw');
    expect([got.status, got.text]).toEqual([200, 'one']);
    expect((await gateway.request('http://consul.example:8500')).text).toBe('Consul Agent');
  });

  test('may ask for the options of the server as a whole', async () => {
    const got = await gateway.request('*', { method: 'OPTIONS' });
    expect([got.status, got.text]).toEqual([200, '']);
  });
});

describe('unknown paths', () => {
  test.each(['GET', 'PUT', 'POST', 'OPTIONS'])('%s / answers "Consul Agent"', async (method) => {
    const { status, text, headers } = await gateway.request('/?a=%zz', { method });
    expect([status, text, headers['x-custom']]).toEqual([200, 'Consul Agent', 'yes']);
  });

  test.each([
    ['/v1/nope', 'Invalid URL path: not a recognized HTTP API endpoint\n'],
    [
      '/kv/a?x=/v1/',
      "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n",
    ],
  ])('%s is a 404 with the reason', async (path, expected) => {
    const { status, text, headers } = await gateway.request(path);
    expect([status, text, headers['x-custom']]).toEqual([404, expected, 'yes']);
  });
});

describe('a redirect to a clean path', () => {
  test.each([
    ['/v1/kv/p/..', '/v1/kv/'],
    ['/v1/kv/.', '/v1/kv/'],
    ['/v1/kv/..', '/v1'],
    ['/v1/kv/a/../', '/v1/kv/'],
    ['/v1/k%76?q=1', '/v1/kv/?q=1'],
    ["/v1/kv//a'b!(c)*%5B%3F", '/v1/kv/a%27b%21%28c%29%2A%5B%3F'],
  ])('%s is redirected to %s', async (path, location) => {
    const { status, headers } = await gateway.request(path);
    expect([status, headers.location]).toEqual([301, location]);
  });

  test('a redirect has no configured headers, and its body is escaped', async () => {
    const { text, headers } = await gateway.request(`/v1/kv//a?"><script>alert('&')`);
    expect(headers).not.toHaveProperty('x-custom');
    expect(headers).not.toHaveProperty('vary');
    expect(text).toBe(
      '<a href="/v1/kv/a?&#34;&gt;&lt;script&gt;alert(&#39;&amp;&#39;)">Moved Permanently</a>.\n\n',
    );
  });
});

describe('?cached', () => {
  const path = '/v1/health/service/web?cached';

  test('?cached reports a hit or a miss, and the age of the data', async () => {
    const first = await gateway.request(path);
    expect([first.headers['x-cache'], first.headers.age]).toEqual(['MISS', undefined]);
    lastContactMs = 1700;
    const second = await gateway.request(path);
    expect([second.headers['x-cache'], second.headers.age]).toEqual(['HIT', '2']);
    lastContactMs = 0;
  });

  test('?cached has no effect at endpoints that Consul does not cache', async () => {
    const { headers } = await gateway.request('/v1/kv/a?cached');
    expect(headers).not.toHaveProperty('x-cache');
  });

  test.each(['max-age=x', 'max-age=', 'stale-if-error=1.5'])(
    'Cache-Control: %s is refused at every endpoint',
    async (value) => {
      const { status, text } = await gateway.request('/v1/kv/a', { headers: { 'Cache-Control': value } });
      expect([status, text]).toEqual([400, 'Invalid Cache-Control header.']);
    },
  );

  test.each(['max-age=0', 'must-revalidate', 'max-age', 'MAX-AGE=+5 , no-store'])(
    'Cache-Control: %s is accepted',
    async (value) => {
      const { status } = await gateway.request(path, { headers: { 'Cache-Control': value } });
      expect(status).toBe(200);
    },
  );
});

test.each([
  ['X-Consul-Namespace', 'Namespaces'],
  ['X-Consul-Partition', 'Partitions'],
])('the header %s is refused, with and without a query', async (header, plural) => {
  for (const path of ['/v1/kv/a', '/v1/kv/a?raw']) {
    const { status, text } = await gateway.request(path, { headers: { [header]: 'x' } });
    expect([status, text]).toEqual([
      400,
      `Invalid header: "${header}" - ${plural} are a Consul Enterprise feature`,
    ]);
  }
});

test('a datacenter in another letter case is unknown', async () => {
  const { status, text } = await gateway.request('/v1/kv/a?dc=DC1');
  expect([status, text]).toEqual([500, 'No path to datacenter']);
});

describe('requests that only lenient servers take', () => {
  async function send(text: string, body = ''): Promise<string> {
    const client = await gateway.raw();
    client.write(Buffer.from(text));
    if (body !== '') setTimeout(() => client.write(body), 20);
    await client.closed;
    return client.text;
  }

  test('a path in plain UTF-8 is the one that its escapes spell', async () => {
    const head = 'HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\n';
    expect(await send(`PUT /v1/kv/größe/à ${head}42`, '43')).toMatch(/^HTTP\/1\.1 200 OK\r\n.*true$/s);
    expect((await gateway.request('/v1/kv/gr%C3%B6%C3%9Fe/%C3%A0?raw')).text).toBe('4243');
    expect(await send('GET /v1/kv/größe/à?raw HTTP/1.1\r\nHost: x\r\n\r\n')).toMatch(/\r\n\r\n4243$/);
  });

  test.each([
    ['lines that end in LF alone', 'PUT /v1/kv/lf HTTP/1.1\nHost: x\nContent-Length: 2\n\nok'],
    [
      'a length given twice',
      'PUT /v1/kv/lf HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok',
    ],
  ])('%s', async (_, request) => {
    expect(await send(request)).toMatch(/^HTTP\/1\.1 200 OK\r\n.*true$/s);
    expect((await gateway.request('/v1/kv/lf?raw')).text).toBe('ok');
  });

  test('a request after others on its connection is served once, and they are not served again', async () => {
    const client = await gateway.raw();
    client.write('PUT /v1/kv/first?cas=0 HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\na');
    while (!client.text.endsWith('true')) await new Promise((resolve) => setTimeout(resolve, 5));
    client.write('GET /v1/kv/first?ä&raw HTTP/1.1\r\nHost: x\r\n\r\n');
    await client.closed;
    expect(client.text.match(/HTTP\/1\.1 200/g)).toHaveLength(2);
    expect(client.text).toMatch(/\r\n\r\na$/);
  });

  test('a body is never read as a request, also when the answer came before it', async () => {
    await gateway.put('/v1/kv/other', 'not asked for');
    const client = await gateway.raw();
    const body = 'GET /v1/kv/other?raw HTTP/1.1\r\nX: y';
    client.write(`PUT /v1/health/node/a HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n`);
    await client.until((text) => text.includes('405'));
    client.write(`${body}GET /v1/kv/ä HTTP/1.1\r\nHost: x\r\n\r\n`);
    await client.closed;
    expect(client.text).toContain('HTTP/1.1 400');
    expect(client.text).not.toContain('not asked for');
  });

  test.each([
    ['get /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n', /^HTTP\/1\.1 405 .*method get not allowed$/s],
    ['GET /v1/kv/a b HTTP/1.1\r\nHost: x\r\n\r\n', /^HTTP\/1\.1 400 .*\r\n\r\n400 Bad Request: \w+/s],
    [
      'GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nX: a\rb\r\n\r\n',
      /^HTTP\/1\.1 400 .*\r\n\r\n400 Bad Request: \w+/s,
    ],
    ['GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nX A: b\r\n\r\n', /^HTTP\/1\.1 400 .*\r\n\r\n400 Bad Request: \w+/s],
  ])('%j is refused with the reason', async (request, expected) => {
    expect(await send(request)).toMatch(expected);
  });
});
