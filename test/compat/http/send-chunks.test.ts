import { afterEach, expect, test } from '@jest/globals';
import { once } from 'node:events';
import { createServer, get, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeProxied } from '../../../compat/http/response/reply-writer.ts';
import { sendChunks } from '../../../compat/http/response/send-chunks.ts';

let server: Server;
let sent: Promise<void>;

afterEach(() => {
  server.closeAllConnections();
  server.close();
});

async function answerOf(body: AsyncIterable<Uint8Array>): Promise<IncomingMessage> {
  server = createServer((_, res) => void (sent = sendChunks(res, body))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const [answer] = await once(get(`http://127.0.0.1:${(server.address() as AddressInfo).port}`), 'response');
  return answer as IncomingMessage;
}

test('a client that stops reading stops the body, and ends it by leaving', async () => {
  let [chunks, isEnded] = [0, false];
  const answer = await answerOf(
    (async function* () {
      try {
        for (; chunks < 1000; chunks++) yield Buffer.alloc(1024 * 1024);
      } finally {
        isEnded = true;
      }
    })(),
  );
  await sleep(200);
  answer.destroy();
  await sent;
  expect([chunks < 50, isEnded]).toEqual([true, true]);
});

test('a body that waits for its next chunk hears that the client has left', async () => {
  let resolve: (result: IteratorResult<Uint8Array>) => void;
  const ended = new Promise<IteratorResult<Uint8Array>>((done) => (resolve = done));
  const first: IteratorResult<Uint8Array>[] = [{ value: Buffer.from('a') }];
  const answer = await answerOf({
    [Symbol.asyncIterator]: () => ({
      next: async () => first.pop() ?? ended,
      return: () => {
        resolve({ done: true, value: undefined });
        return ended;
      },
    }),
  });
  answer.destroy();
  await expect(sent).resolves.toBeUndefined();
});

test('a body that breaks off does not pass for a whole one', async () => {
  const answer = await answerOf(
    (async function* () {
      yield Buffer.from('[1]');
      await sleep(20);
      throw new Error('broken');
    })(),
  );
  await expect(text(answer)).rejects.toThrow('aborted');
});

test('a forwarded stream ends when its client leaves, and adds too few listeners for a warning of Node', async () => {
  const body = new PassThrough();
  body.write('first');
  let added = 0;
  server = createServer((_, res) => {
    writeProxied(res, { status: 200, headers: [], body });
    added = res.listenerCount('close');
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const [answer] = await once(get(`http://127.0.0.1:${(server.address() as AddressInfo).port}`), 'response');
  const closed = new Promise((resolve) => body.once('close', resolve));
  (answer as IncomingMessage).destroy();
  await closed;
  // Node warns from the eleventh on, and logs, counters and limits have their own.
  expect(added).toBeLessThanOrEqual(2);
});
