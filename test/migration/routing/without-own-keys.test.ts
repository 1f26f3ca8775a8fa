import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gunzipSync, gzipSync } from 'node:zlib';
import { expect, test } from '@jest/globals';
import type { ApiRequest } from '../../../compat/wire/http.ts';
import { Query } from '../../../compat/wire/query.ts';
import { withoutOwnKeys } from '../../../migration/routing/without-own-keys.ts';
import { until } from '../../support/until.ts';

const request = { path: '/v1/kv/', rest: '', query: Query.parse('recurse') } as ApiRequest;
const entry = (Key: string, Value = ''): object => ({ LockIndex: 0, Key, Flags: 0, Value });

const chunksOf = (bytes: Buffer, size: number): Readable =>
  Readable.from(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
      bytes.subarray(at * size, (at + 1) * size),
    ),
  );

async function filtered(bytes: Buffer, size: number, headers: readonly string[] = []): Promise<unknown> {
  const { body } = await withoutOwnKeys({ status: 200, headers, body: chunksOf(bytes, size) }, request);
  const whole = Buffer.from(body instanceof Uint8Array ? body : await buffer(body));
  return JSON.parse((headers.includes('gzip') ? gunzipSync(whole) : whole).toString());
}

test.each([1, 2, 7, 1000])("only the gateways' keys go, in chunks of %d bytes", async (size) => {
  const kept = ['"Key":"_gw/', 'a\\', 'a/_gw/b', '_gw', '],{ü'].map((key) => entry(key));
  const all = [entry('_gw/a'), ...kept.slice(0, 2), entry('_gw/"]'), ...kept.slice(2), entry('_gw/z')];
  for (const indent of [0, 4])
    expect(await filtered(Buffer.from(JSON.stringify(all, null, indent)), size)).toEqual(kept);
});

test('a compressed list of several megabytes arrives whole and compressed', async () => {
  const kept = Array.from({ length: 300 }, (_, at) => entry(`app/${at}`, 'x'.repeat(10_000)));
  const bytes = gzipSync(JSON.stringify([entry('_gw/term/a'), ...kept]));
  expect(await filtered(bytes, 512, ['Content-Encoding', 'gzip'])).toEqual(kept);
});

test.each([
  ['compressed', gzipSync, ['Content-Encoding', 'gzip']],
  ['plain', (text: string) => Buffer.from(text), []],
])(
  'a long %s list that is given up unread closes the response of Consul, and throws nothing',
  async (_name, encode, headers) => {
    const all = Array.from({ length: 500 }, (_, at) =>
      entry(`app/${at}`, randomBytes(6000).toString('base64')),
    );
    const source = chunksOf(encode(JSON.stringify(all)), 8192);
    const { body } = await withoutOwnKeys({ status: 200, headers, body: source }, request);
    // `once` of node:events would add the listener for errors that the gateway's callers lack.
    await new Promise((resolve) => (body as Readable).once('close', resolve).destroy());
    await until(() => source.destroyed);
    expect(source.readableEnded).toBe(false);
  },
);
