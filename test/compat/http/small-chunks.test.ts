import { once } from 'node:events';
import { createServer, ServerResponse, type RequestListener } from 'node:http';
import { connect, type AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { afterEach, expect, test } from '@jest/globals';
import express from 'express';
import { DirectRequest } from '../../../compat/http/request/direct-request.ts';
import { readBody } from '../../../compat/http/request/request-body.ts';
import { beginning } from '../../../compat/proxy/bodies.ts';
import { startGateway } from '../../support/gateway-process.ts';

const ends: (() => unknown)[] = [];
afterEach(() => Promise.all(ends.splice(0).map((end) => end())));

/** Sends a body of the digits 0 to 9, each in a chunk of its own. */
function send(port: number, bytes: number) {
  const digits = Array.from({ length: 10 }, (_, digit) => `1\r\n${digit}\r\n`).join('');
  const socket = connect(port, '127.0.0.1');
  ends.push(() => socket.destroy());
  socket.write('PUT /v1/catalog/register HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n');
  socket.write(`${digits.repeat(bytes / 10)}0\r\n\r\n`);
  return socket;
}

/** What `use` makes of a request with such a body. */
async function served<T>(bytes: number, use: (req: DirectRequest) => Promise<T>): Promise<T> {
  const server = createServer({ IncomingMessage: DirectRequest }).listen(0, '127.0.0.1');
  ends.push(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return new Promise((resolve) => {
    server.on('request', ((req) => resolve(use(req as DirectRequest))) satisfies RequestListener);
    send((server.address() as AddressInfo).port, bytes).on('error', () => undefined);
  });
}

test('a gateway with a heap of 128 MB refuses 1 MB in chunks of one byte, and goes on', async () => {
  const gateway = await startGateway({ env: { NODE_OPTIONS: '--max-old-space-size=128' } });
  ends.push(() => gateway.stop());
  const [response] = (await once(send(Number(new URL(gateway.url).port), 1_000_000), 'data')) as [Buffer];
  expect(response.toString()).toMatch(/^HTTP\/1\.1 400 /);
  expect((await fetch(`${gateway.url}/v1/status/leader`)).status).toBe(200);
});

test('a body in chunks of one byte is read whole, and others are served meanwhile', async () => {
  let turns = 0;
  let turn = setImmediate(function count() {
    turns += 1;
    turn = setImmediate(count);
  });
  let pieces = 0;
  const [outcome, turnsMeanwhile] = await served(300_000, (req) => {
    const before = turns;
    const divert = req.divert.bind(req);
    req.divert = (take) =>
      divert((piece) => {
        pieces += 1;
        take(piece);
      });
    return new Promise<[unknown, number]>((resolve) =>
      readBody(req, 1e6, (read) => resolve([read, turns - before])),
    );
  });
  clearImmediate(turn);
  expect(String((outcome as { body: Buffer }).body)).toBe('0123456789'.repeat(30_000));
  // The cost is that of the pieces. Node's parser may join the chunks of one read of the socket, which has 11,000 at most.
  expect(pieces).toBeGreaterThan(20);
  expect(pieces / turnsMeanwhile).toBeLessThan(300_000 / 20);
});

test('a body that nobody reads yet waits in a few pieces, and can be read whole later', async () => {
  const pieces = await served(200_000, async (req) => {
    // With so many bytes, the request's buffer is full.
    while (req.socket.bytesRead < 6 * req.readableHighWaterMark) await new Promise(setImmediate);
    const all: Buffer[] = [];
    await once(
      req.on('data', (piece: Buffer) => all.push(piece)),
      'end',
    );
    return all;
  });
  expect(Buffer.concat(pieces).toString()).toBe('0123456789'.repeat(20_000));
  expect(Buffer.concat(pieces.slice(0, 30)).length).toBeGreaterThan(10_000);
});

test('a body that began to arrive before Express takes its request is read whole', async () => {
  const outcome = await served(200_000, async (req) => {
    while (req.socket.bytesRead < 6 * req.readableHighWaterMark) await new Promise(setImmediate);
    return new Promise((resolve) => {
      const app = express().use((taken) => readBody(taken, 1e6, resolve));
      void app(req, new ServerResponse(req));
    });
  });
  const { body } = outcome as { body: Buffer };
  expect(body).toHaveLength(200_000);
  expect(String(body)).toBe('0123456789'.repeat(20_000));
});

test("the beginning of Consul's response in chunks of one byte is kept in a few pieces", async () => {
  const body = await beginning(Readable.from(Array.from({ length: 10_001 }, () => Buffer.of(1))), 10_000);
  expect((await Readable.from(body).toArray()).length).toBeLessThan(20);
});
