import { afterEach, describe, expect, test } from '@jest/globals';
import { setTimeout as delay } from 'node:timers/promises';
import { put } from '../../node/machine.ts';
import { get, HttpFixture, type RawClient } from './http-fixture.ts';

let gateway: HttpFixture;
afterEach(() => gateway.close());

const plain = get('/v1/kv/none');
const odd = plain.replace('\r\n', '\r\nX-Odd: 1\r\n');

describe.each([
  ['that is answered on the socket', [plain]],
  ["that Node's server has from the start", [odd]],
  ['that was handed over', [plain, odd]],
])('a connection %s', (_, first) => {
  async function connect(): Promise<RawClient> {
    const client = await gateway.raw();
    for (const [at, request] of first.entries()) {
      client.write(request);
      await client.until((text) => text.split('\r\n\r\n').length > at + 1);
    }
    return client;
  }

  async function untilConnections(count: number): Promise<void> {
    while (gateway.server.connections > count) await delay(20);
  }

  const timeouts = { headersMs: 500, requestMs: 600, stalledMs: 200 };

  test('may be idle, and gets a 408 for incomplete headers', async () => {
    gateway = await new HttpFixture({ server: { timeouts } }).open();
    const client = await connect();
    await delay(2 * timeouts.headersMs);
    expect(client.socket.destroyed).toBe(false);
    client.write('GET /v1/kv/a HTTP/1.1\r\n');
    await client.closed;
    expect(client.text).toContain('HTTP/1.1 408 ');
  });

  test('is closed when its body breaks off, and writes nothing', async () => {
    gateway = await new HttpFixture({ server: { timeouts } }).open();
    const client = await connect();
    client.write('PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 30\r\n\r\nx');
    await client.closed;
    expect((await gateway.request('/v1/kv/a')).status).toBe(404);
  });

  test('is closed when its client stops reading', async () => {
    gateway = await new HttpFixture({ server: { timeouts } }).open();
    await gateway.put('/v1/kv/a', 'x'.repeat(500_000));
    const client = await connect();
    client.socket.pause();
    client.write(get('/v1/kv/a?raw').repeat(60));
    await untilConnections(1);
    expect((await gateway.put('/v1/kv/b')).text).toBe('true');
  });

  test('counts once against the limit of its client', async () => {
    gateway = await new HttpFixture({ server: { connectionsPerClientMax: 2 } }).open();
    const [client] = [await connect(), await connect()];
    const refused = await gateway.raw();
    await refused.closed;
    expect(refused.text).toMatch(/^HTTP\/1\.1 429 .*limits\.http_max_conns_per_client$/s);
    client.socket.destroy();
    await untilConnections(1);
    expect((await gateway.put('/v1/kv/b')).text).toBe('true');
  });

  test('gets its answer in a graceful stop, and is closed before that if it is idle', async () => {
    gateway = await new HttpFixture().open();
    const [idle, waiting] = [await connect(), await connect()];
    waiting.write(get('/v1/kv/a?index=1'));
    await gateway.untilWaiting(1);
    const stopped = gateway.server.close(60_000);
    await idle.closed;
    gateway.loop.propose(put('a', 'x'), () => undefined);
    await waiting.until((text) => text.endsWith(']'));
    expect(waiting.text).toContain('"Key":"a"');
    waiting.socket.destroy();
    await stopped;
  });
});
