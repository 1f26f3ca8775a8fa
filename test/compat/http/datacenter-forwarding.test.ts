import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { unpackReply } from '../../../compat/http/datacenter-forwarding.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { HttpFixture } from './http-fixture.ts';
import { ForwardedRequests } from '../../../compat/http/forwarded-requests.ts';

// Requests from other datacenters arrive as gossip messages, not on an HTTP connection.

let gateway: HttpFixture;
beforeAll(async () => {
  gateway = await new HttpFixture({ routes: routeTable }).open();
});
afterAll(() => gateway.close());

async function asked(method: string, url: string, body = ''): Promise<readonly [number, string]> {
  const request = { method, url, headers: {}, body: Buffer.from(body).toString('base64') };
  const raw = await new ForwardedRequests(gateway.server.serveForwarded).answer(
    Buffer.from(JSON.stringify(request)),
  );
  const reply = unpackReply(raw);
  return [reply.status, Buffer.from(reply.body).toString()];
}

test('every kind of endpoint answers a forwarded request', async () => {
  expect(await asked('PUT', '/v1/kv/a', 'x')).toEqual([200, 'true']);
  expect(await asked('GET', '/v1/kv/a?raw')).toEqual([200, 'x']);
  const txn = JSON.stringify([{ KV: { Verb: 'set', Key: 'b', Value: 'eQ==' } }]);
  expect(await asked('PUT', '/v1/txn', txn)).toEqual([200, expect.stringContaining('"Key":"b"')]);
  expect(await asked('GET', '/v1/session/list')).toEqual([200, '[]']);
  expect(await asked('GET', '/v1/catalog/services')).toEqual([200, '{}']);
  expect(await asked('GET', '/v1/nonsense')).toEqual([404, expect.any(String)]);
});

test('a ping ends the blocking queries that it names', async () => {
  const forwarded = new ForwardedRequests(gateway.server.serveForwarded);
  const call = (value: object): Promise<Uint8Array> => forwarded.answer(Buffer.from(JSON.stringify(value)));
  await gateway.put('/v1/kv/watched', 'x');
  const url = `/v1/kv/watched?index=${(await gateway.request('/v1/kv/watched')).index}`;
  const ended = call({ id: 'one', method: 'GET', url, headers: {}, body: '' }).catch(
    (error: Error) => error.message,
  );
  await gateway.untilWaiting(1);
  await call({ cancel: ['one'] });
  expect([await ended, gateway.live.stats.waiting]).toEqual(['the request was cancelled', 0]);
});
