import { randomBytes } from 'node:crypto';
import { ServerResponse, type IncomingMessage } from 'node:http';
import { Readable, Writable } from 'node:stream';
import { setImmediate as nextRound } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { writeProxied, writeShared } from '../../../compat/http/response/reply-writer.ts';
import type { SharedAnswer } from '../../../compat/watch/live-queries.ts';
import type { StoredBody } from '../../../compat/wire/http.ts';

const clients = 500;
const body = randomBytes(100_000);
const [plain, gzip] = [{ headers: {} }, { headers: { 'accept-encoding': 'gzip' } }] as [
  IncomingMessage,
  IncomingMessage,
];
const answerOf = (bytes: Uint8Array): SharedAnswer => ({
  answer: { status: 200, index: 1, contentType: 'a/b', body: bytes },
});

function responseInto(sent: Buffer[]): ServerResponse {
  const stream = new Writable({
    write: (chunk: Buffer, _, done) => {
      sent.push(chunk);
      done();
    },
  });
  return Object.assign(stream, { writeHead: () => stream }) as unknown as ServerResponse;
}

/** Answers all clients at one moment, each with one chunk. Resolves with the chunks of each round of the event loop. */
async function roundsOf(answer: (res: ServerResponse) => void): Promise<readonly Buffer[][]> {
  const sent: Buffer[] = [];
  for (let client = 0; client < clients; client++) answer(responseInto(sent));
  const rounds = [sent.splice(0)];
  while (rounds.flat().length < clients) {
    await nextRound();
    if (sent.length > 0) rounds.push(sent.splice(0));
  }
  return rounds;
}

const mostOf = (rounds: readonly Buffer[][]): number => Math.max(...rounds.map((round) => round.length));

test('many clients get an answer some in each round, and a client of another answer does not wait', async () => {
  const shared = answerOf(body);
  const rounds = roundsOf((res) => writeShared(plain, res, shared, []));
  const other: Buffer[] = [];
  writeShared(plain, responseInto(other), answerOf(randomBytes(5000)), []);
  expect(other).toHaveLength(1);
  expect(mostOf(await rounds)).toBeLessThanOrEqual(30);
});

test('an answer is compressed once for all clients that ask at the same moment', async () => {
  const shared = answerOf(body);
  const rounds = await roundsOf((res) => writeShared(gzip, res, shared, []));
  expect([...new Set(rounds.flat())].map((bytes) => gunzipSync(bytes).equals(body))).toEqual([true]);
  expect(mostOf(rounds)).toBeLessThanOrEqual(30);
});

test("many clients get Consul's answer some in each round", async () => {
  const rounds = await roundsOf((recorder) => {
    const res = Object.assign(new ServerResponse(plain), { end: (chunk: Buffer) => recorder.end(chunk) });
    writeProxied(res, { status: 200, headers: [], body });
  });
  expect(mostOf(rounds)).toBeLessThanOrEqual(30);
});

test('many clients get a long list some in each round, and it is held until the last has it', async () => {
  let users = 0;
  const stored: StoredBody = {
    bytes: body.length,
    chunks: () => Readable.from(users > 0 ? [body] : []),
    whole: () => body,
    gzipped: () => Promise.reject(new Error('no room')),
    retain: () => void (users += 1),
    release: () => void (users -= 1),
  };
  const shared = { ...answerOf(new Uint8Array()), stored };
  expect(mostOf(await roundsOf((res) => writeShared(gzip, res, shared, [])))).toBeLessThanOrEqual(30);
  await nextRound();
  expect(users).toBe(0);
});
