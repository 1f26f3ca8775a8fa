import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { Chunks } from '../../src/kernel/chunks.ts';
import { FrameReader } from '../../src/wire/frame-reader.ts';

test('collected chunks come back as the same bytes, whatever their sizes and whenever they are taken', async () => {
  const steps = fc.array(fc.oneof(fc.nat(9), fc.nat(80_000), fc.constant('take' as const)), {
    maxLength: 30,
  });
  const property = fc.property(steps, (all) => {
    const chunks = new Chunks();
    const [given, taken]: [Uint8Array[], Uint8Array[]] = [[], []];
    for (const [at, step] of all.entries()) {
      if (step === 'take') taken.push(...chunks.take());
      else chunks.push((given[given.length] = Buffer.alloc(step, at)));
    }
    expect(Buffer.concat([...taken, ...chunks.take()]).equals(Buffer.concat(given))).toBe(true);
  });
  await fc.assert(property);
});

test('a million chunks of one byte are kept as a few dozen objects', () => {
  const chunks = new Chunks();
  const byte = Uint8Array.of(7);
  for (let n = 0; n < 1_000_000; n++) chunks.push(byte);
  expect(chunks.bytes).toBe(1_000_000);
  expect(chunks.take().length).toBeLessThan(50);
});

test('a small part of a large buffer does not keep that buffer', () => {
  const chunks = new Chunks();
  for (let n = 0; n < 100; n++) chunks.push(new Uint8Array(65_536).subarray(0, 5000));
  const buffers = new Set(chunks.take().map(({ buffer }) => buffer));
  expect([...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0)).toBeLessThan(2 * 500_000);
});

test('a frame that arrives byte by byte is not kept as the chunks that brought it', () => {
  const reader = new FrameReader(1000);
  reader.push(Uint8Array.of(0, 0, 0, 100));
  // A reader that kept this chunk would see only its last value.
  const reused = new Uint8Array(1);
  const frames = Array.from({ length: 100 }, (_, n) => {
    reader.push(n < 2 ? Uint8Array.of(n) : reused.fill(n));
    return reader.next();
  });
  expect(frames.at(-1)).toEqual(Uint8Array.from({ length: 100 }, (_, n) => n));
});
