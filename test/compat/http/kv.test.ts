import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { gunzipSync } from 'node:zlib';
import { HttpFixture, type Response } from './http-fixture.ts';

let gateway: HttpFixture;
beforeAll(async () => {
  gateway = await new HttpFixture().open();
});
afterAll(async () => gateway.close());

function entries(response: Response): readonly Record<string, unknown>[] {
  return JSON.parse(response.text) as Record<string, unknown>[];
}

const limit = 524_288;

describe('KV over HTTP', () => {
  test('a PUT answers true, and a GET the entry in a list, with its ModifyIndex in the header', async () => {
    const put = await gateway.put('/v1/kv/a/b?flags=3304740253564472344', 'hello');
    expect([put.status, put.text, put.headers['content-type']]).toEqual([200, 'true', 'application/json']);
    expect(put.headers['x-consul-index']).toBeUndefined();
    const got = await gateway.request('/v1/kv/a/b');
    const index = got.headers['x-consul-index'] ?? '';
    expect(got.text).toBe(
      `[{"LockIndex":0,"Key":"a/b","Flags":3304740253564472344,"Value":"aGVsbG8=",` +
        `"CreateIndex":${String(index)},"ModifyIndex":${String(index)}}]`,
    );
    expect(got.headers).toMatchObject({
      'content-type': 'application/json',
      'x-consul-knownleader': 'true',
      'x-consul-lastcontact': '0',
      vary: 'Accept-Encoding',
      'x-consul-default-acl-policy': 'allow',
    });
  });

  test('an empty value is shown as null', async () => {
    await gateway.put('/v1/kv/empty', '');
    expect(entries(await gateway.request('/v1/kv/empty'))).toMatchObject([{ Key: 'empty', Value: null }]);
    expect((await gateway.request('/v1/kv/empty?raw')).bytes).toHaveLength(0);
    expect((await gateway.request('/v1/kv/no-body', { method: 'PUT' })).text).toBe('true');
    expect(entries(await gateway.request('/v1/kv/no-body'))).toMatchObject([{ Value: null }]);
  });

  test('?raw answers the unchanged bytes, with headers that stop a browser from running them', async () => {
    const body = Buffer.from([0, 255, 10, 13, 0xc3, 0x28]);
    await gateway.put('/v1/kv/raw', body);
    const got = await gateway.request('/v1/kv/raw?raw');
    expect(got.bytes.equals(body)).toBe(true);
    expect(got.headers).toMatchObject({
      'content-type': 'text/plain',
      'x-content-type-options': 'nosniff',
      'content-security-policy': 'sandbox',
      'content-length': '6',
    });
    expect(got.headers['x-consul-index']).toMatch(/^\d+$/);
  });

  test('a missing key is a 404 with the index headers and an empty body', async () => {
    for (const path of ['/v1/kv/none', '/v1/kv/none/?recurse', '/v1/kv/none/?keys', '/v1/kv/none?raw']) {
      const got = await gateway.request(path);
      expect([got.status, got.text, got.headers['content-type']]).toEqual([404, '', undefined]);
      expect(got.index).toBeGreaterThan(0);
      expect(got.headers).toMatchObject({ 'x-consul-knownleader': 'true', 'x-consul-lastcontact': '0' });
    }
  });

  test('keys are listed in byte order, by any prefix, and grouped by a separator', async () => {
    for (const key of ['l/b', 'l/a/1', 'l/a/2', 'l/a', 'l/%F0%9F%98%80', 'l/%EF%BF%BD'])
      await gateway.put(`/v1/kv/${key}`, 'x');
    const keys = async (query: string): Promise<unknown> =>
      JSON.parse((await gateway.request(`/v1/kv/${query}`)).text);
    expect(await keys('l/?keys')).toEqual(['l/a', 'l/a/1', 'l/a/2', 'l/b', 'l/\ufffd', 'l/😀']);
    expect(await keys('l/?keys&separator=/')).toEqual(['l/a', 'l/a/', 'l/b', 'l/\ufffd', 'l/😀']);
    expect(await keys('l/?keys&seperator=/')).toEqual(['l/a', 'l/a/', 'l/b', 'l/\ufffd', 'l/😀']);
    expect(await keys('l/a?keys')).toEqual(['l/a', 'l/a/1', 'l/a/2']);
    const tree = await gateway.request('/v1/kv/l/a?recurse&raw&separator=/');
    expect(entries(tree).map((entry) => entry['Key'])).toEqual(['l/a', 'l/a/1', 'l/a/2']);
    expect(tree.index).toBe(Math.max(...entries(tree).map((entry) => Number(entry['ModifyIndex']))));
  });

  test('a query flag counts if it is present, even with the value false', async () => {
    await gateway.put('/v1/kv/presence', 'x');
    expect((await gateway.request('/v1/kv/presence?raw=false')).text).toBe('x');
    expect((await gateway.request('/v1/kv/presence?keys=false')).text).toBe('["presence"]');
  });

  test('?pretty indents by four spaces and ends with a line break', async () => {
    await gateway.put('/v1/kv/pretty', 'x');
    const plain = await gateway.request('/v1/kv/pretty');
    const pretty = await gateway.request('/v1/kv/pretty?pretty');
    expect(pretty.text).toBe(`${JSON.stringify(JSON.parse(plain.text), null, 4)}\n`);
  });

  test('?pretty keeps 64-bit numbers and escapes exact', async () => {
    await gateway.put('/v1/kv/exact%3C?flags=18446744073709551615', 'x');
    const { text } = await gateway.request('/v1/kv/exact%3C?pretty');
    expect(text).toContain('"Flags": 18446744073709551615,');
    expect(text).toContain(String.raw`"Key": "exact\u003c"`);
  });

  test('only long answers are compressed, for clients that accept gzip', async () => {
    const accept = { 'Accept-Encoding': 'gzip' };
    await gateway.put('/v1/kv/short', 'x');
    await gateway.put('/v1/kv/long', 'x'.repeat(1400));
    const short = await gateway.request('/v1/kv/short', { headers: accept });
    expect(short.headers['content-encoding']).toBeUndefined();
    const plain = await gateway.request('/v1/kv/long');
    expect(plain.headers['content-encoding']).toBeUndefined();
    for (const path of ['/v1/kv/long', '/v1/kv/long', '/v1/kv/long?raw']) {
      const zipped = await gateway.request(path, { headers: accept });
      expect(zipped.headers['content-encoding']).toBe('gzip');
      expect(zipped.headers.vary).toBe('Accept-Encoding');
      expect(gunzipSync(zipped.bytes).toString()).toBe((await gateway.request(path)).text);
      expect(zipped.headers['content-length']).toBe(String(zipped.bytes.length));
    }
    const refused = await gateway.request('/v1/kv/long', {
      headers: { 'Accept-Encoding': 'gzip;q=0, deflate' },
    });
    expect(refused.headers['content-encoding']).toBeUndefined();
  });

  test.each([
    ['GET', '/v1/kv/', 400, 'Missing key name'],
    ['PUT', '/v1/kv/', 400, 'Missing key name'],
    ['DELETE', '/v1/kv/', 400, 'Missing key name'],
    ['PUT', '/v1/kv/a?flags=abc', 500, 'strconv.ParseUint: parsing "abc": invalid syntax'],
    ['PUT', '/v1/kv/a?cas=-1', 500, 'strconv.ParseUint: parsing "-1": invalid syntax'],
    [
      'PUT',
      '/v1/kv/a?cas=18446744073709551616',
      500,
      'strconv.ParseUint: parsing "18446744073709551616": value out of range',
    ],
    ['PUT', '/v1/kv/a?cas=1&acquire=x', 400, 'Conflicting flags: acquire=x&cas=1\n'],
    ['DELETE', '/v1/kv/a?recurse&cas=1', 400, 'Conflicting flags: cas=1&recurse=\n'],
    ['PUT', '/v1/kv/a?acquire=', 500, 'missing session'],
    ['PUT', '/v1/kv/a?release=', 500, 'missing session'],
    ['PUT', '/v1/kv/a?acquire=short', 500, 'invalid session "short"'],
    ['GET', '/v1/kv/a?wait=10&index=1', 400, 'Invalid wait time'],
    ['GET', '/v1/kv/a?index=x', 400, 'Invalid index'],
    [
      'GET',
      '/v1/kv/a?stale&consistent',
      400,
      'Cannot specify ?stale with ?consistent, conflicting semantics.',
    ],
    ['GET', '/v1/kv/a?max_stale=foo', 400, 'Invalid max_stale value "foo"'],
    ['GET', '/v1/kv/a?dc=elsewhere', 500, 'No path to datacenter'],
    ['PUT', '/v1/kv/a?dc=elsewhere', 500, 'No path to datacenter'],
    ['POST', '/v1/kv/a', 405, 'method POST not allowed'],
    ['PATCH', '/v1/kv/a', 405, 'method PATCH not allowed'],
    ['GET', '/v1/kv/a?x=%zz', 500, ''],
    ['GET', '/v1/nothing', 404, 'Invalid URL path: not a recognized HTTP API endpoint\n'],
  ])('%s %s is %d %s', async (method, path, status, text) => {
    const got = await gateway.request(path, { method });
    expect([got.status, got.text]).toEqual([status, text]);
    expect(got.headers['content-type']).toBe('text/plain; charset=utf-8');
  });

  test('the parameter ns is refused like in the Community Edition', async () => {
    const got = await gateway.request('/v1/kv/a?ns=x');
    expect([got.status, got.text]).toEqual([
      400,
      'Invalid query parameter: "ns" - Namespaces are a Consul Enterprise feature',
    ]);
  });

  test('an unsupported method is answered with the list of the supported ones', async () => {
    for (const method of ['POST', 'OPTIONS', 'HEAD']) {
      const got = await gateway.request('/v1/kv/a', { method });
      expect(got.headers.allow).toBe('OPTIONS,GET,PUT,DELETE');
      expect(got.status).toBe(method === 'OPTIONS' ? 200 : 405);
    }
  });

  test('compare-and-set accepts the index of the X-Consul-Index header', async () => {
    await gateway.put('/v1/kv/cas', '1');
    const { index } = await gateway.request('/v1/kv/cas');
    expect((await gateway.put(`/v1/kv/cas?cas=${index}`, '2')).text).toBe('true');
    expect((await gateway.put(`/v1/kv/cas?cas=${index}`, '3')).text).toBe('false');
    expect((await gateway.put('/v1/kv/cas?cas=0', '3')).text).toBe('false');
    expect((await gateway.request('/v1/kv/cas?raw')).text).toBe('2');
    expect((await gateway.request(`/v1/kv/cas?cas=${index}`, { method: 'DELETE' })).text).toBe('false');
    expect((await gateway.request('/v1/kv/cas?cas=0', { method: 'DELETE' })).text).toBe('false');
    const now = await gateway.request('/v1/kv/cas');
    expect((await gateway.request(`/v1/kv/cas?cas=${now.index}`, { method: 'DELETE' })).text).toBe('true');
    expect((await gateway.request('/v1/kv/cas?cas=7', { method: 'DELETE' })).text).toBe('true');
  });
});

describe('paths', () => {
  test.each([
    ['/v1/kv//x//y', '/v1/kv/x/y'],
    ['/v1/kv/x/../y', '/v1/kv/y'],
    ['/v1/kv/./x', '/v1/kv/x'],
    ['/v1/kv/a%20//b%3F', '/v1/kv/a%20/b%3F'],
    ['/v1/kv/a//b%2F%2Fc/%2e%2e', '/v1/kv/a/b/%2Fc/%2E%2E'],
    ['//v1/kv/x', '/v1/kv/x'],
    ['/v1/kv', '/v1/kv/'],
  ])('%s is redirected to %s, for a write without a body', async (path, location) => {
    const put = await gateway.put(`${path}?flags=1`, 'x');
    expect([put.status, put.headers.location, put.text]).toEqual([301, `${location}?flags=1`, '']);
    const got = await gateway.request(path);
    expect([got.status, got.headers.location]).toEqual([301, location]);
    expect(got.text).toBe(`<a href="${location}">Moved Permanently</a>.\n\n`);
  });

  test.each(['/v1/kv/a%09b', '/v1/kv/a%0Ab', '/v1/kv/a%C2%A0b', '/v1/kv/a%00b', '/v1/kv/a%7Fb'])(
    '%s contains an unprintable character and gets a 400 with an empty body',
    async (path) => {
      const got = await gateway.put(path, 'x');
      expect([got.status, got.text]).toEqual([400, '']);
    },
  );

  test('a deletion for another datacenter, named by ?datacenter=, deletes nothing in this one', async () => {
    await gateway.put('/v1/kv/kept', 'x');
    const deleted = await gateway.request('/v1/kv/kept?datacenter=other', { method: 'DELETE' });
    expect([deleted.status, deleted.text]).toEqual([500, 'No path to datacenter']);
    expect((await gateway.request('/v1/kv/kept')).status).toBe(200);
  });

  test.each([
    ['a%2Fb%2Fc', 'a/b/c'],
    ['a%2F%2Fb', 'a//b'],
    ['%2Flead', '/lead'],
    ['tmp%2F..%2F', 'tmp/../'],
    ['with%20space', 'with space'],
    ['q%3Fx%23y', 'q?x#y'],
    ['%252F', '%2F'],
    ['%C3%A9%F0%9F%98%80', 'é😀'],
    ['a+b', 'a+b'],
    ['trailing/', 'trailing/'],
    ['a...b/..c', 'a...b/..c'],
    ['a%25zz', 'a%zz'],
  ])('the path %s means the key %s', async (path, key) => {
    expect((await gateway.put(`/v1/kv/${path}`, 'x')).text).toBe('true');
    expect(entries(await gateway.request(`/v1/kv/${path}`))).toMatchObject([{ Key: key }]);
  });
});

describe('the size of bodies', () => {
  const text = (bytes: number): string =>
    `Request body(${bytes} bytes) too large, max size: 524288 bytes. ` +
    'See https://developer.hashicorp.com/docs/agent/config/config-files#kv_max_value_size.';

  test.each([false, true])('a value of exactly the limit is accepted (chunked: %s)', async (chunked) => {
    const body = Buffer.alloc(limit, 7);
    const put = await gateway.request('/v1/kv/limit', { method: 'PUT', body, chunked });
    expect([put.status, put.text]).toEqual([200, 'true']);
    expect((await gateway.request('/v1/kv/limit?raw')).bytes.equals(body)).toBe(true);
  });

  test.each([
    [false, limit + 1],
    [false, 3_000_000],
    [true, limit + 1],
    [true, 3_000_000],
  ])('a larger value gets a complete 413 with its size (chunked: %s, %d bytes)', async (chunked, size) => {
    for (let i = 0; i < 5; i++) {
      const put = await gateway.request('/v1/kv/too-large', {
        method: 'PUT',
        body: Buffer.alloc(size),
        chunked,
      });
      expect([put.status, put.text]).toEqual([413, text(size)]);
      expect(put.headers['content-type']).toBe('text/plain; charset=utf-8');
    }
    expect((await gateway.request('/v1/kv/too-large')).status).toBe(404);
  });
});

describe('the HTTP configuration', () => {
  test('blocked endpoints, response headers and write restrictions apply', async () => {
    const strict = await new HttpFixture({
      dispatcher: {
        blockEndpoints: ['/v1/kv/secret'],
        responseHeaders: { 'X-Extra': 'yes', 'Access-Control-Allow-Origin': '*' },
        mayWrite: () => false,
      },
    }).open();
    try {
      const blocked = await strict.request('/v1/kv/secret/x');
      expect([blocked.status, blocked.text]).toEqual([403, 'Endpoint is blocked by agent configuration']);
      const put = await strict.put('/v1/kv/a', 'x');
      expect([put.status, put.text]).toEqual([403, 'Access is restricted']);
      const got = await strict.request('/v1/kv/a');
      expect(got.headers).toMatchObject({ 'x-extra': 'yes', 'access-control-allow-origin': '*' });
    } finally {
      await strict.close();
    }
  });

  test('a route that throws answers a 500 and reports a defect, and the connection stays open', async () => {
    const broken = await new HttpFixture({
      routes: [
        {
          path: '/v1/broken',
          common: 'none',
          state: 'same',
          methods: {
            GET: () => {
              throw new Error('a defect');
            },
            PUT: () => ({
              kind: 'write',
              command: { kind: 'kv-delete', key: 'x' },
              reply: () => {
                throw new Error('a defect in the reply');
              },
            }),
          },
        },
      ],
    }).open();
    try {
      for (const method of ['GET', 'PUT', 'GET']) {
        const got = await broken.request('/v1/broken', { method });
        expect([got.status, got.text]).toEqual([500, 'internal error: see the log of this gateway']);
      }
      expect(broken.defects).toHaveLength(3);
    } finally {
      await broken.close();
    }
  });
});
