import { afterEach, describe, expect, test } from '@jest/globals';
import { HttpFixture, get, putText, type RawClient } from './http-fixture.ts';

let gateway: HttpFixture;
afterEach(async () => gateway.close());

const quick = { headersMs: 200, requestMs: 600, stalledMs: 200 };

/** Checks that the gateway still serves other clients. */
async function expectResponsive(): Promise<void> {
  expect((await gateway.put('/v1/kv/alive', 'yes')).text).toBe('true');
  expect((await gateway.request('/v1/kv/alive?raw')).text).toBe('yes');
}

async function untilConnections(count: number): Promise<void> {
  while (gateway.server.connections > count) await new Promise((resolve) => setTimeout(resolve, 20));
}

describe('misbehaving clients', () => {
  test('incomplete headers get a 408 in time', async () => {
    gateway = await new HttpFixture({ server: { timeouts: quick } }).open();
    const clients = await Promise.all(Array.from({ length: 40 }, () => gateway.raw()));
    const [dripping, stopped] = [clients.slice(0, 20), clients.slice(20)];
    for (const client of [...dripping, ...stopped]) client.write('GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n');
    const drip = setInterval(() => {
      for (const client of dripping) if (!client.socket.destroyed) client.write('X-Drip: 1\r\n');
    }, 20);
    await expectResponsive();
    await Promise.all(clients.map((client) => client.closed));
    clearInterval(drip);
    // The clients that go on writing can get a reset before they read the answer.
    for (const client of stopped) expect(client.text).toMatch(/^HTTP\/1\.1 408 /);
    await expectResponsive();
    await untilConnections(1);
  });

  test('a connection that was opened ahead of its first request serves it, however late it comes', async () => {
    gateway = await new HttpFixture({ server: { timeouts: quick } }).open();
    const client = await gateway.raw();
    await new Promise((resolve) => setTimeout(resolve, 5 * quick.headersMs));
    client.write('GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n');
    await client.closed;
    expect(client.text).toMatch(/^HTTP\/1\.1 404 /);
    // Its first request must come to its end all the same.
    const slow = await gateway.raw();
    await new Promise((resolve) => setTimeout(resolve, 2 * quick.headersMs));
    slow.write('GET /v1/kv/a HTTP/1.1\r\n');
    await slow.closed;
    expect(slow.text).toMatch(/^HTTP\/1\.1 408 .*the rest of the request did not come$/s);
  });

  test('an upload may take as long as it goes on, and is cancelled when nothing more comes', async () => {
    gateway = await new HttpFixture({ server: { timeouts: quick } }).open();
    const head = 'HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 30\r\n\r\n';
    const [steady, silent] = [await gateway.raw(), await gateway.raw()];
    steady.write(`PUT /v1/kv/steady ${head}`);
    silent.write(`PUT /v1/kv/silent ${head}x`);
    for (let sent = 0; sent < 30; sent += 1) {
      steady.write('x');
      await new Promise((resolve) => setTimeout(resolve, quick.requestMs / 10));
    }
    await Promise.all([steady.closed, silent.closed]);
    expect(steady.text).toMatch(/^HTTP\/1\.1 200 /);
    expect((await gateway.request('/v1/kv/steady?raw')).text).toBe('x'.repeat(30));
    expect((await gateway.request('/v1/kv/silent')).status).toBe(404);
  });

  test('a request that ends within its body is not written', async () => {
    gateway = await new HttpFixture().open();
    const client = await gateway.raw();
    client.write('PUT /v1/kv/cut HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf');
    client.socket.end();
    await client.closed;
    await expectResponsive();
    expect((await gateway.request('/v1/kv/cut')).status).toBe(404);
    expect(gateway.defects).toEqual([]);
  });

  test('headers above the limit get a 431, and malformed requests a 400', async () => {
    gateway = await new HttpFixture({ server: { headerBytesMax: 16 * 1024 } }).open();
    const huge = await gateway.raw();
    huge.write(`GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nX-Huge: ${'x'.repeat(20 * 1024)}\r\n\r\n`);
    await huge.closed;
    expect(huge.text).toMatch(/^HTTP\/1\.1 431 /);
    for (const nonsense of ['\u0016\u0003\u0001 hello\r\n\r\n', 'GET\r\n\r\n', 'GET / HTTP/9.9\r\n\r\n']) {
      const client = await gateway.raw();
      client.write(nonsense);
      await client.closed;
      expect(client.text).toMatch(/^HTTP\/1\.1 400 /);
    }
    await expectResponsive();
  });

  test('a request with contradicting lengths is refused, which prevents request smuggling', async () => {
    gateway = await new HttpFixture().open();
    for (const headers of [
      'Content-Length: 4\r\nContent-Length: 5\r\n',
      'Content-Length: 4\r\nTransfer-Encoding: chunked\r\n',
      'Content-Length: -1\r\n',
      'Content-Length: 0x4\r\n',
    ]) {
      const client = await gateway.raw();
      client.write(`PUT /v1/kv/smuggled HTTP/1.1\r\nHost: x\r\n${headers}\r\nbody`);
      await client.closed;
      expect(client.text).toMatch(/^HTTP\/1\.1 400 /);
    }
    expect((await gateway.request('/v1/kv/smuggled')).status).toBe(404);
  });

  test('a client that reads only after sending still gets the 413 for a value that is too large', async () => {
    gateway = await new HttpFixture().open();
    const client = await gateway.raw();
    client.socket.pause();
    const body = 'x'.repeat(4_000_000);
    await new Promise<void>((resolve, reject) => {
      client.socket.write(putText('/v1/kv/large', body), (error) => (error ? reject(error) : resolve()));
    });
    client.socket.resume();
    await client.until((text) => text.includes('#kv_max_value_size'));
    expect(client.text).toMatch(/^HTTP\/1\.1 413 /);
    expect(client.text).toContain('Request body(4000000 bytes) too large');
    await client.closed;
  });

  test('a connection whose body is far too large is closed', async () => {
    gateway = await new HttpFixture().open();
    const declared = await gateway.raw();
    declared.write('PUT /v1/kv/x HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n');
    await declared.closed;
    expect(declared.text).toMatch(/^HTTP\/1\.1 413 /);
    const endless = await gateway.raw();
    endless.write('PUT /v1/kv/x HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n');
    const chunk = `10000\r\n${'x'.repeat(0x10000)}\r\n`;
    let sent = 0;
    while (!endless.socket.destroyed && sent < 1024 * chunk.length) {
      sent += chunk.length;
      if (!endless.socket.write(chunk))
        await new Promise((resolve) => endless.socket.once('drain', resolve).once('close', resolve));
    }
    await endless.closed;
    expect(sent).toBeLessThan(64 * 1024 * 1024);
    await expectResponsive();
  });

  test('1,000 pipelined requests are answered in order', async () => {
    gateway = await new HttpFixture().open();
    for (let i = 0; i < 10; i++) await gateway.put(`/v1/kv/n${i}`, `<${i}>`);
    const client = await gateway.raw();
    client.write(Array.from({ length: 1000 }, (_, i) => get(`/v1/kv/n${i % 10}?raw`)).join(''));
    await client.until((text) => (text.match(/<\d>/g) ?? []).length === 1000);
    expect(client.text.match(/<\d>/g)).toEqual(Array.from({ length: 1000 }, (_, i) => `<${i % 10}>`));
  });

  test('the gateway stops reading a connection whose requests wait behind a blocking query', async () => {
    gateway = await new HttpFixture().open();
    const { index } = await gateway.request('/v1/kv/a');
    const client = await gateway.raw();
    client.write(get(`/v1/kv/a?index=${index}`));
    await gateway.untilWaiting(1);
    const block = get('/v1/kv/b').repeat(10_000);
    // The test writes until the gateway no longer reads and the socket takes no more.
    let blocks = 0;
    const taken = async (): Promise<boolean> => {
      const full = new Promise<boolean>((resolve) => setTimeout(() => resolve(false), 300));
      const gone = new Promise<boolean>((resolve) => client.socket.write(block, () => resolve(true)));
      return Promise.race([gone, full]);
    };
    while (await taken()) {
      blocks += 1;
      if (blocks > 200) break;
    }
    expect(blocks).toBeLessThan(200);
    await expectResponsive();
    // When the blocking query is answered, all the others are answered too.
    await gateway.put('/v1/kv/a', 'x');
    await client.until((text) => (text.match(/HTTP\/1\.1 404 /g) ?? []).length >= 5000);
  });

  test('a client that stops reading a large answer is disconnected, and one that reads slowly gets all of it', async () => {
    gateway = await new HttpFixture({
      server: { timeouts: { headersMs: 10_000, requestMs: 60_000, stalledMs: 2400 } },
    }).open();
    for (let i = 0; i < 40; i++) await gateway.put(`/v1/kv/big/${i}`, Buffer.alloc(500_000, 'x'));
    const path = '/v1/kv/big/?recurse';
    const whole = (await gateway.request(path)).bytes.length;

    const stalled = await gateway.raw();
    stalled.socket.pause();
    stalled.write(get(path));
    const slow = await gateway.raw();
    slow.write(get(path));
    // The client reads a tenth at a time with pauses, so the whole takes several times the allowed stall.
    let received = 0;
    let pauses = 0;
    await new Promise<void>((resolve, reject) => {
      slow.socket.removeAllListeners('data');
      slow.socket.once('close', () => reject(new Error(`closed after ${received} of ${whole} bytes`)));
      slow.socket.on('data', (chunk: Buffer) => {
        received += chunk.length;
        if (received >= whole) resolve();
        else if (received > (whole / 10) * (pauses + 1)) {
          pauses += 1;
          slow.socket.pause();
          setTimeout(() => slow.socket.resume(), 750);
        }
      });
    });
    expect(received).toBeGreaterThanOrEqual(whole);
    await untilConnections(2);
    await expectResponsive();
    // The pauses alone take more than six seconds.
  }, 60_000);

  test('2,000 blocking connections leave other clients their answers, and end with their clients', async () => {
    gateway = await new HttpFixture().open();
    const { index } = await gateway.request('/v1/kv/a');
    const clients: RawClient[] = [];
    for (let i = 0; i < 20; i++)
      clients.push(...(await Promise.all(Array.from({ length: 100 }, () => gateway.raw()))));
    for (const [i, client] of clients.entries())
      client.write(get(`/v1/kv/${i % 2 ? 'a' : `b${i}`}?index=${index}`));
    await gateway.untilWaiting(2000);
    await expectResponsive();
    expect(gateway.live.stats.waiting).toBe(2000);
    await gateway.put('/v1/kv/a', 'x');
    await Promise.all(
      clients.filter((_, i) => i % 2 === 1).map((client) => client.until((text) => text.includes('200 OK'))),
    );
    expect(gateway.live.stats.waiting).toBe(1000);
    for (const client of clients) client.socket.destroy();
    await gateway.untilWaiting(0);
    await untilConnections(1);
    await expectResponsive();
  }, 60_000);

  test('connections above the limit per client address are closed, and closed ones are not counted', async () => {
    gateway = await new HttpFixture({ server: { connectionsPerClientMax: 3 } }).open();
    const [first, second, third, fourth] = await Promise.all([
      gateway.raw(),
      gateway.raw(),
      gateway.raw(),
      gateway.raw(),
    ]);
    await Promise.race([first, second, third, fourth].map((client) => client?.closed));
    expect(gateway.server.connections).toBe(3);
    for (const client of [first, second, third, fourth]) client?.socket.destroy();
    await untilConnections(0);
    await expectResponsive();
  });
});

describe('closing the server', () => {
  test('closing ends blocking queries and idle connections', async () => {
    gateway = await new HttpFixture().open();
    const { index } = await gateway.request('/v1/kv/a');
    const blocked = await gateway.raw();
    blocked.write(get(`/v1/kv/a?index=${index}`));
    const idle = await gateway.raw();
    await gateway.untilWaiting(1);
    await gateway.server.close(0);
    await Promise.all([blocked.closed, idle.closed]);
    await gateway.untilWaiting(0);
    expect(gateway.server.connections).toBe(0);
  });
});
