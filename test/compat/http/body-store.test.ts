import { expect, test } from '@jest/globals';
import { tmpdir } from 'node:os';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import { must } from '../../../src/kernel/assert.ts';

test('forty readers of one body in a file all get all of it, though each has a smaller share of memory', async () => {
  const body = Buffer.alloc(600_000, 'grapevine');
  const kept = await new BodyStore({ directory: tmpdir(), memoryBytesMax: 0 }).keep(Readable.from([body]));
  const stored = must(kept.ok ? kept.value.stored : undefined);
  const read = await Promise.all(Array.from({ length: 40 }, () => buffer(stored.chunks())));
  stored.release();
  expect(read.filter((bytes) => bytes.equals(body))).toHaveLength(40);
});
