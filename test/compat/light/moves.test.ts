import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, expect, test } from '@jest/globals';
import type { GatewayLink, Move } from '../../../compat/light/gateway-link.ts';
import { GatewayClient } from '../../../compat/host/gateway-client.ts';
import { GatewayProxy } from '../../../compat/host/gateway-proxy.ts';
import type { ApiRequest, Method } from '../../../compat/wire/http.ts';
import { Query } from '../../../compat/wire/query.ts';
import { must } from '../../../src/kernel/assert.ts';
import { apiRequest } from '../../support/state.ts';
import { takePortBlock } from '../../support/port-block.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { until } from '../../support/until.ts';
import { describeNeeding } from '../../support/tools.ts';

describeNeeding(['openssl'], 'the client of a light agent', () => {
  const authority = new TestAuthority();
  const { certFile, keyFile } = authority.issue('server', 'server.dc1.consul', '127.0.0.1');
  const closing: (() => void)[] = [];
  afterEach(() => closing.splice(0).forEach((close) => close()));
  afterAll(() => authority.remove());

  function newClient(): GatewayClient {
    const unset = { caPath: undefined, certFile: undefined, keyFile: undefined, serverName: undefined };
    const client = new GatewayClient({ ...unset, caFile: authority.caFile, minVersion: 'TLSv1.2' });
    closing.push(() => client.close());
    return client;
  }

  function newProxy(link: object): GatewayProxy {
    return new GatewayProxy({
      client: newClient(),
      link: link as GatewayLink,
      nodeName: 'host',
      settings: { translateWanAddrs: false, kvValueBytesMax: 1, txnBytesMax: 1, discoveryStaleMsMax: 0 },
      usesCache: true,
      responseHeaders: {},
    });
  }

  /** Responds to the protocol with `answer`, if there is one, and holds the requests of clients. */
  async function gatewayWith(answer: object | undefined) {
    const gateway = { url: '', handshakes: 0, held: new Map<string, ServerResponse>() };
    const server = createServer(
      { cert: readFileSync(certFile), key: readFileSync(keyFile) },
      ({ url = '' }, res) => {
        if (!url.includes('/agents/')) gateway.held.set(url, res);
        else if (answer !== undefined) res.end(JSON.stringify(answer));
      },
    ).on('secureConnection', () => (gateway.handshakes += 1));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    closing.push(() => server.close().closeAllConnections());
    gateway.url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return gateway;
  }

  test('heartbeats over HTTPS share one connection', async () => {
    const [gateway, client] = [await gatewayWith({ kind: 'detached' }), newClient()];
    for (let n = 0; n < 5; n++)
      expect(await client.heartbeat(gateway.url, { id: '' }, 60_000)).toEqual({ kind: 'detached' });
    expect(gateway.handshakes).toBe(1);
  });

  test.each<[string, Move['fault'], object | undefined, number]>([
    ['responds again', 'silent', { isSound: false }, 200],
    ['is only busy', 'hindered', { isSound: false, commits: true }, 200],
    ['stays silent', 'silent', undefined, 500],
    ['still cannot write', 'hindered', { isSound: false }, 500],
  ])(
    'after a move from a gateway that %s, a renewal is sent again and a write is not',
    async (_, fault, answer, status) => {
      const [from, to] = [await gatewayWith(answer), await gatewayWith({})];
      const link = { isAttached: true, gateway: from.url, beat: () => undefined };
      const proxy = newProxy(link);
      const paths = ['/v1/kv/a', '/v1/session/renew/id'] as const;
      const request = {
        method: 'PUT',
        query: Query.empty,
        token: '',
        body: Buffer.alloc(0),
        header: () => undefined,
      };
      const replies = paths.map(
        (path) => proxy.pass({ ...request, path, remoteAddress: '' } as unknown as ApiRequest).reply,
      );
      await until(() => from.held.size === 2);
      link.gateway = to.url;
      proxy.moved({ from: from.url, to: to.url, fault });
      await until(() => to.held.size > 0);
      to.held.get(paths[1])?.end();
      if (status === 200) from.held.get(paths[0])?.end();
      expect(await Promise.all(replies)).toMatchObject([{ status }, { status: 200 }]);
      expect([...to.held.keys()]).toEqual([paths[1]]);
    },
  );

  test('a write waits for the move from a gateway that refuses connections, and still responds to heartbeats', async () => {
    const [from, to] = [await gatewayWith({}), await gatewayWith({})];
    closing.shift()?.();
    let beats = 0;
    const link = {
      isAttached: true,
      gateway: from.url,
      beat: () => void (link.gateway = ++beats < 6 ? from.url : to.url),
    };
    const { reply } = newProxy(link).pass(apiRequest('PUT', '/v1/kv/a'));
    await respond(to.held, 200, 'true');
    expect([(await reply).status, beats]).toEqual([200, 6]);
  });

  test('a move to a better gateway restarts a watch, and only those reads that the old one does not end', async () => {
    const [from, to] = [await gatewayWith({}), await gatewayWith({})];
    const link = { isAttached: true, gateway: from.url, beat: () => undefined };
    const proxy = newProxy(link);
    const paths = ['/v1/kv/quick', '/v1/kv/watched?index=7', '/v1/kv/stuck'] as const;
    const replies = paths.map((path) => proxy.pass(apiRequest('GET', path)).reply);
    await until(() => from.held.size === 3);
    link.gateway = to.url;
    proxy.moved({ from: from.url, to: to.url, fault: undefined });
    from.held.get(paths[0])?.end();
    await until(() => to.held.has(paths[2]));
    expect([...to.held.keys()]).toEqual([expect.stringContaining('watched'), paths[2]]);
    for (const res of to.held.values()) res.end();
    expect(await Promise.all(replies)).toMatchObject(paths.map(() => ({ status: 200 })));
  });

  test("while the agent attaches, its own read for DNS goes to the gateway, and a client's read waits", async () => {
    const { url, held } = await gatewayWith({});
    const attached = Promise.withResolvers<string>();
    const proxy = newProxy({ isAttached: false, gateway: url, chosen: () => attached.promise });
    const { reply } = proxy.pass(apiRequest('GET', '/v1/kv/a'));
    const own = proxy.get('/v1/health/service/web?stale', '');
    await until(() => held.size > 0);
    expect([...held.keys()]).toEqual(['/v1/health/service/web?stale']);
    await respond(held, 200, '[]');
    attached.resolve(url);
    await respond(held, 200, '');
    expect([await own, await reply]).toMatchObject([{ body: '[]' }, { status: 200 }]);
  });

  /** Waits for the gateway's next request, and responds to it. */
  async function respond(held: Map<string, ServerResponse>, status: number, body: string): Promise<void> {
    await until(() => held.size > 0);
    for (const res of held.values())
      res.writeHead(status, { 'X-Cache': 'MISS', 'Content-Length': body.length }).end(body);
    held.clear();
  }

  test.each<[Method, string]>([
    ['PUT', '/v1/session/renew/id'],
    ['GET', '/v1/kv/lock?consistent'],
    ['GET', '/v1/kv/lock?index=7'],
    ['PUT', '/v1/kv/if-silent'],
  ])('without a gateway, %s %s waits until 15 s after the last one was heard', async (method, path) => {
    const { url, held } = await gatewayWith({});
    const found = [undefined, undefined, url];
    let silentMs = 14_000;
    const proxy = newProxy({
      hasSilentGateway: path.endsWith('if-silent'),
      chosen: async () => found.shift(),
      get servedMs() {
        return performance.now() - silentMs;
      },
    });
    const { reply } = proxy.pass(apiRequest(method, path));
    await respond(held, 200, '');
    silentMs = 15_000;
    expect([await reply, await proxy.pass(apiRequest(method, path)).reply]).toMatchObject([
      { status: 200 },
      { status: 500 },
    ]);
  });

  test.each([
    [429, 'rate limit exceeded, try again later or against a different server', 200],
    [503, 'rate limit exceeded for operation that can only be performed by the leader, try again later', 200],
    [503, 'No server is available to handle this request', 503],
    [500, 'rpc error making call: the write may have been applied', 500],
  ])('a write that gets %d %s ends with %d', async (first, body, status) => {
    const { url, held } = await gatewayWith({});
    const { reply } = newProxy({ isAttached: true, gateway: url, beat: () => undefined }).pass(
      apiRequest('PUT', '/v1/kv/a'),
    );
    await respond(held, first, body);
    if (status === 200) await respond(held, 200, 'true');
    expect([(await reply).status, held.size]).toEqual([status, 0]);
  });

  test('?cached gets the last response in place of a failure or a late one, but never after a denial', async () => {
    const { url, held } = await gatewayWith({});
    const proxy = newProxy({ isAttached: true, gateway: url, beat: () => undefined });
    const request = apiRequest('GET', '/v1/health/service/web?dc=far&cached');
    const read = async (status: number): Promise<number> => {
      const { reply } = proxy.pass({
        ...request,
        header: (name) => (name === 'cache-control' ? 'stale-if-error=600' : undefined),
      });
      await respond(held, status, 'instances');
      return (await reply).status;
    };
    expect([await read(200), await read(500), await read(429)]).toEqual([200, 200, 200]);
    expect([await read(403), await read(500), await read(200)]).toEqual([403, 500, 200]);
    expect(await proxy.pass(request).reply).toMatchObject({ status: 200, isOwn: true });
  });

  /** Passes a body without a length on. Returns the client's status, and the body that the gateway has got. */
  async function stream(method: string, body: string, first?: string): Promise<readonly unknown[]> {
    const { url, held } = await gatewayWith({});
    const link = { isAttached: true, gateway: first ?? url, beat: () => void (link.gateway = url) };
    const request = {
      ...apiRequest(method as Method, '/v1/kv/a'),
      stream: Readable.from([Buffer.from(body)]),
    };
    let status = 0;
    const replied = newProxy(link)
      .pass(request)
      .reply.then((reply) => (status = reply.status));
    await until(() => held.size > 0 || status > 0);
    const response = must(held.get('/v1/kv/a'), 'the request has reached the gateway');
    const received = await text(response.req);
    response.end();
    return [await replied, received];
  }

  test.each(['PUT', 'POST', 'DELETE', 'OPTIONS'])(
    'the streamed body of %s arrives as its body, also if it reads like a request',
    async (method) => {
      const body = 'PUT /v1/agent/leave HTTP/1.1\r\nHost: localhost\r\n\r\n';
      expect(await stream(method, body)).toEqual([200, body]);
    },
  );

  test('a streamed body goes whole to the next gateway if the first refuses the connection', async () => {
    const block = await takePortBlock();
    closing.push(() => void block.release());
    expect(await stream('PUT', 'value', `https://127.0.0.1:${block.port(0)}`)).toEqual([200, 'value']);
  });
});
