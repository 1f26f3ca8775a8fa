import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { readTls } from '../../../compat/connections/listener-tls.ts';
import { healthRoutes } from '../../../compat/routes/catalog/health.ts';
import { kvRoutes } from '../../../compat/routes/kv/kv.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { describeNeeding } from '../../support/tools.ts';
import { get, HttpFixture, putText } from './http-fixture.ts';

describeNeeding(['openssl'], 'connections of the HTTP server', () => {
  // Plain requests are answered on the socket, all others by Node's HTTP server. Clients must not be able to tell.

  const routes = [...kvRoutes, ...healthRoutes];
  let plain: HttpFixture;
  let secure: HttpFixture;
  let nodes: HttpFixture;

  beforeAll(async () => {
    const timeouts = { headersMs: 60_000, requestMs: 60_000, stalledMs: 60_000 };
    const authority = new TestAuthority();
    const files = { ...authority.issue('server'), caFile: authority.caFile, caPath: undefined };
    const tls = readTls({ ...files, minVersion: 'TLSv1.2', verifyIncoming: false }, 60_000);
    authority.remove();
    [plain, secure, nodes] = await Promise.all([
      new HttpFixture({ routes, server: { timeouts } }).open(),
      new HttpFixture({ routes, server: { timeouts } }).open(tls),
      new HttpFixture({ routes, server: { timeouts, answersPlain: false } }).open(),
    ]);
  });

  afterAll(() => Promise.all([plain.close(), secure.close(), nodes.close()]));

  const crlf = '\r\n';

  function request(first: string, ...rest: readonly string[]): string {
    return [first, ...rest].join(crlf);
  }

  const plainRequests = [
    get('/v1/kv/a'),
    get('/v1/kv/a?raw'),
    get('/v1/kv/missing'),
    get('/v1/kv/a%20b?pretty'),
    get('/v1/health/service/none'),
    get('/v1/health/none'),
    putText('/v1/kv/a', 'some value'),
    putText('/v1/kv/a', 'other value'),
    putText('/v1/kv/a%20b?flags=7', ''),
    putText('/v1/kv/a?cas=1', 'never'),
    request('GET /v1/kv/a HTTP/1.1', 'host: x', 'ACCEPT-ENCODING: gzip', 'User-Agent: a b (c)', '', ''),
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', 'Connection: Keep-Alive', 'X-Consul-Token: t', '', ''),
  ];

  const oddRequests = [
    get('/v1/kv/?recurse'),
    get('/v1/kv/a//b'),
    get('/v1/kv/a/../b'),
    get('/v1/kv/%zz'),
    get('/v1/nothing'),
    get('http://x/v1/kv/a'),
    request('HEAD /v1/kv/a HTTP/1.1', 'Host: x', '', ''),
    request('OPTIONS /v1/kv/a HTTP/1.1', 'Host: x', '', ''),
    request('DELETE /v1/kv/a HTTP/1.1', 'Host: x', '', ''),
    request('PUT /v1/kv/a HTTP/1.1', 'Host: x', 'Transfer-Encoding: chunked', '', '3', 'abc', '0', '', ''),
    request('PUT /v1/kv/a HTTP/1.1', 'Host: x', '', ''),
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', 'Content-Length: 2', '', 'ab'),
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', 'X-Unknown:  spaces  ', 'Accept:', '', ''),
    request('GET /v1/kv/a HTTP/1.0', '', ''),
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', 'Connection: close', '', ''),
    `\r\n${get('/v1/kv/a')}`,
  ];

  /** What Node's parser stops at. How that ends depends on whether the answer before is on its way still. */
  const unreadableRequests = [
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', 'Host: y', '', ''),
    request('GET /v1/kv/a HTTP/1.1', '', ''),
    request('PUT /v1/kv/a HTTP/1.1', 'Host: x', 'Content-Length: 3', 'Content-Length: 4', '', 'abcd'),
    request('PUT /v1/kv/a HTTP/1.1', 'Host: x', 'Content-Length: +3', '', 'abc'),
    request('GET /v1/kv/a HTTP/1.1', 'Host : x', '', ''),
    request('GET /v1/kv/a HTTP/1.1', 'Host: x', ' folded', '', ''),
    request('get /v1/kv/a HTTP/1.1', 'Host: x', '', ''),
    'nonsense\r\n\r\n',
  ];

  /** Taken all the same, where Node's parser has read nothing before them. */
  const mendedRequests = ['GET /v1/kv/a HTTP/1.1\nHost: x\n\n', putText('/v1/kv/ä', 'not a path')];

  const last = request('GET /v1/kv/last HTTP/1.1', 'Host: x', 'Connection: close', '', '');

  /**
   * All that a connection receives until it is closed, without what the clock decides. `first`: a request that is answered before
   * the others are sent.
   */
  async function conversation(fixture: HttpFixture, pieces: readonly string[], first = ''): Promise<string> {
    const client = await fixture.raw();
    if (first !== '') {
      client.write(first);
      await client.until((text) => text.includes('\r\n\r\n'));
    }
    for (const piece of pieces) {
      if (client.socket.destroyed) break;
      client.write(Buffer.from(piece, 'latin1'));
      // So that pieces arrive one by one, as a rule.
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await client.closed;
    return client.text.replaceAll(/Date: .*/g, 'Date').replaceAll(/\b\d{16}\b/g, 'index');
  }

  /** What the servers with plain connections send where Node's alone sends something else. Empty: no difference. */
  async function differences(pieces: readonly string[], first = ''): Promise<readonly object[]> {
    const [expected, ...got] = await Promise.all(
      [nodes, plain, secure].map((each) => conversation(each, pieces, first)),
    );
    return got.flatMap((text, tls) => (text === expected ? [] : [{ tls: tls === 1, text, expected }]));
  }

  function cut(text: string, at: readonly number[]): readonly string[] {
    const places = [...new Set(at.map((place) => place % text.length))].toSorted((a, b) => a - b);
    return [0, ...places].map((from, i) => text.slice(from, places[i])).filter((piece) => piece !== '');
  }

  describe('requests answered on the socket, with TLS and without', () => {
    test('any requests, cut anywhere, get the same bytes as from a server of Node alone', async () => {
      const requests = fc.array(
        fc.oneof(
          { weight: 4, arbitrary: fc.constantFrom(...plainRequests) },
          { weight: 1, arbitrary: fc.constantFrom(...oddRequests) },
        ),
        { minLength: 1, maxLength: 6 },
      );
      const places = fc.oneof(fc.constant([]), fc.array(fc.nat(), { maxLength: 4 }));
      await fc.assert(
        fc.property(requests, places, async (sent, at) => {
          // Whether anything is done that follows the end of a connection is a matter of luck.
          const end = sent.findIndex((one) => /Connection: close|HTTP\/1\.0/.test(one));
          const pieces = cut((end < 0 ? [...sent, last] : sent.slice(0, end + 1)).join(''), at);
          expect(await differences(pieces)).toEqual([]);
        }),
        { numRuns: 150 },
      );
    }, 120_000);

    test.each([...plainRequests, ...oddRequests, ...unreadableRequests])(
      '%j gets the same bytes, as the first request and as the second one',
      async (one) => {
        for (const first of ['', get('/v1/kv/missing')])
          expect(await differences([one + last], first)).toEqual([]);
      },
    );

    test.each(mendedRequests)('%j gets the same bytes as the first request', async (one) => {
      expect(await differences([one + last])).toEqual([]);
    });

    test('a write with Connection: close is answered, and what follows it is ignored', async () => {
      const write = request(
        'PUT /v1/kv/b HTTP/1.1',
        'Host: x',
        'Connection: close',
        'Content-Length: 1',
        '',
        'x',
      );
      for (const fixture of [nodes, plain, secure])
        expect(await conversation(fixture, [write + last])).toMatch(/^HTTP\/1\.1 200 OK.*\r\n\r\ntrue$/s);
    });

    test('a body of many TLS records behind plain requests arrives in order', async () => {
      const value = Array.from({ length: 60_000 }, (_, i) => i).join(' ');
      const sent = [putText('/v1/kv/a', 'x'), putText('/v1/kv/long', value), get('/v1/kv/long?raw'), last];
      expect(await differences([sent.join('')])).toEqual([]);
      expect(await conversation(secure, [get('/v1/kv/long?raw') + last])).toContain(value);
    });

    test('a blocking query is answered by the change that it waits for, and forgotten when its client leaves', async () => {
      const { index } = await plain.request('/v1/kv/blocked');
      const [stays, leaves] = await Promise.all([plain.raw(), plain.raw()]);
      for (const client of [stays, leaves]) client.write(get(`/v1/kv/blocked?index=${index}&wait=60s`));
      await plain.untilWaiting(2);
      leaves.socket.destroy();
      await plain.untilWaiting(1);
      await plain.put('/v1/kv/blocked', 'now');
      await stays.until((text) => text.endsWith(']'));
      expect(stays.text).toContain('"Key":"blocked"');
      stays.socket.destroy();
    });
  });

  test('a long list is sent whole, also when escapes spell the parameter that asks for it', async () => {
    const fixture = await new HttpFixture().open();
    await fixture.put('/v1/kv/long', 'x'.repeat(400_000));
    const { text } = await fixture.request('/v1/kv/?recurse');
    const client = await fixture.raw();
    client.write(get('/v1/kv/?%72ecurse'));
    await client.until((got) => got.endsWith(text));
    client.socket.destroy();
    expect(fixture.defects).toEqual([]);
    await fixture.close();
  });

  test('a graceful stop lets a client have its answer, and closes idle connections at once', async () => {
    const fixture = await new HttpFixture().open();
    const [idle, waiting] = await Promise.all([fixture.raw(), fixture.raw()]);
    idle.write(get('/v1/kv/a'));
    await idle.until((text) => text.includes('404'));
    waiting.write(get('/v1/kv/a?index=1&wait=1s'));
    await fixture.untilWaiting(1);
    const stopped = fixture.server.close(10_000);
    await idle.closed;
    await waiting.closed;
    await stopped;
    expect(waiting.text).toContain('HTTP/1.1 404');
    await fixture.close();
  });

  test("in a graceful stop, a busy connection of Node's server ends with its next response, and applies no later write", async () => {
    const fixture = await new HttpFixture({ routes, server: { answersPlain: false } }).open();
    const client = await fixture.raw();
    client.write(get('/v1/kv/a?index=1&wait=100ms'));
    await fixture.untilWaiting(1);
    const stopped = fixture.server.close(3_600_000);
    await client.until((text) => text.includes('404'));
    client.write(get('/v1/kv/b') + putText('/v1/kv/unanswered', 'v'));
    await Promise.all([client.closed, stopped]);
    expect(fixture.context.view.get(Kind.kv, 'unanswered')).toBeUndefined();
    expect(client.text.match(/^Connection: close/gm)).toHaveLength(1);
    await fixture.close();
  });

  test('a graceful stop closes a connection as soon as a slow client has read its answer', async () => {
    const fixture = await new HttpFixture().open();
    const value = 'x'.repeat(500_000);
    await fixture.put('/v1/kv/a', value);
    const client = await fixture.raw();
    client.socket.pause();
    // More than the system takes for a client that does not read.
    client.write(get('/v1/kv/a?raw').repeat(40));
    await new Promise((resolve) => setTimeout(resolve, 300));
    const stopped = fixture.server.close(20_000);
    client.socket.resume();
    await client.closed;
    await stopped;
    expect(client.text.endsWith(value)).toBe(true);
    await fixture.close();
  }, 8000);
});
