import { setMaxListeners } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import type { Method } from '../../../../compat/wire/http.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { until } from '../../../support/until.ts';
import { FakeServer } from '../../fake-consul/server.ts';

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).toReversed()) await end();
});

const ofEachClass = [
  'PUT session/renew/id',
  'PUT agent/check/pass/beat',
  'GET status/leader',
  'GET kv/lock?consistent',
  'GET acl/token/self',
  'GET kv/a',
  'PUT kv/a',
  'GET kv/a?stale',
  'GET kv/a?recurse',
  'GET kv/a?dc=far',
];
const refusal = 'Your IP is issuing too many concurrent connections, please rate limit your calls\n';

test("when two gateways at one address exceed Consul's 200 connections, no watcher gets the refusal", async () => {
  const consul = await new FakeServer().open();
  const admitted = new Set<Socket>();
  const held: ServerResponse[] = [];
  let [refused, isHolding] = [0, true];
  const respond = (res: ServerResponse): unknown => res.writeHead(200, { 'X-Consul-Index': '2' }).end();
  consul.bend = (_, res, socket) => {
    if (!admitted.has(socket) && admitted.size >= 200) {
      refused += 1;
      res.writeHead(429, { Connection: 'close' }).end(refusal);
      return 'handled';
    }
    if (!admitted.has(socket)) admitted.add(socket.once('close', () => admitted.delete(socket)));
    if (isHolding) held.push(res);
    else respond(res);
    return 'handled';
  };
  const gateway = new LiveGateway();
  const members = [0, 1].flatMap(() => gateway.gateways());
  gateway.gateways = () => members;
  const [copier, other] = members.map(() => new SourceProxy(gateway, sourceSettings(consul.address))) as [
    SourceProxy,
    SourceProxy,
  ];
  const { signal } = new AbortController();
  setMaxListeners(0, signal);
  ends.push(
    () => consul.close(),
    () => [copier, other].forEach((proxy) => proxy.close()),
  );
  const own = (proxy: SourceProxy, length: number, more = {}): void => {
    for (let n = 0; n < length; n++)
      void proxy.ask({ method: 'GET', path: '/v1/kv/a', token: '', isOwn: true, ...more });
  };
  const send = async (proxy: SourceProxy, line: string): Promise<number> => {
    const [method, path] = line.split(' ') as [Method, string];
    const blocksMs = path.includes('index=') ? 600_000 : undefined;
    const request = { method, path: `/v1/${path}`, headers: {}, body: undefined, blocksMs };
    return (await proxy.pass(request, signal)).status;
  };
  const watch = (proxy: SourceProxy): readonly Promise<number>[] =>
    Array.from({ length: 42 }, (_, n) => send(proxy, `GET kv/${n}?consistent&index=1`));

  own(copier, 47, { blocksMs: 600_000 });
  const replies = [...watch(copier)];
  for (const proxy of [copier, other]) {
    own(proxy, 16);
    for (const line of [...ofEachClass, ...Array<string>(12).fill('GET kv/a')])
      replies.push(send(proxy, line));
  }
  await until(() => held.length >= 47 + 42 + 2 * (16 + 21));
  replies.push(...watch(other));
  await until(() => refused > 0);

  isHolding = false;
  for (const res of held) respond(res);
  expect(new Set(await Promise.all(replies))).toEqual(new Set([200]));
});
