import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { responseBytesMax, unpackReply } from '../../../compat/fleet/datacenter-forwarding.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { Frame } from '../../../compat/http/multiplex/frames.ts';
import { MultiplexedResponse } from '../../../compat/http/multiplex/response.ts';
import { HttpFixture } from './http-fixture.ts';
import { ForwardedRequests } from '../../../compat/http/forwarded-requests.ts';

// Requests from other datacenters arrive as gossip messages, not on an HTTP connection.

let gateway: HttpFixture;
beforeAll(async () => {
  gateway = await new HttpFixture({ routes: routeTable }).open();
});
afterAll(() => gateway.close());

async function asked(method: string, url: string, body = ''): Promise<readonly [number, string]> {
  const request = { id: 'call', method, url, headers: {}, body: Buffer.from(body).toString('base64') };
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

test('a response of 64 MiB is offered in parts, and a longer one gets an error that names the limit', async () => {
  const replyTo = async (bytes: number): Promise<ReturnType<typeof unpackReply>> => {
    const forwarded = new ForwardedRequests((_, response) =>
      response.writeHead(200, []).end(Buffer.alloc(bytes)),
    );
    const call = (value: object): Promise<Uint8Array> => forwarded.answer(Buffer.from(JSON.stringify(value)));
    const reply = unpackReply(
      await call({ id: 'long', method: 'GET', url: '/v1/kv/', headers: {}, body: '' }),
    );
    await call({ cancel: ['long'] });
    return reply;
  };
  expect(await replyTo(responseBytesMax)).toMatchObject({ status: 200, bytes: 64 * 2 ** 20 });
  const { status, body } = await replyTo(responseBytesMax + 1);
  expect([status, Buffer.from(body).toString()]).toEqual([
    500,
    expect.stringContaining('larger than 64 MiB'),
  ]);
});

test('a response ends once, although its reader goes on reporting what it has read', () => {
  const sent: Frame[] = [];
  const response = new MultiplexedResponse(
    { frames: { send: (type) => void sent.push(type) } },
    0,
    undefined,
  );
  response.writeHead(200, []).write('a');
  response.end('b');
  for (const bytes of [1, 1]) response.widen(bytes);
  expect(sent).toEqual([Frame.head, Frame.data, Frame.data, Frame.end]);
});
