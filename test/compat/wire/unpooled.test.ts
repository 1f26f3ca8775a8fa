import { tmpdir } from 'node:os';
import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { BodyStore } from '../../../compat/http/response/body-store.ts';
import { gzipped } from '../../../compat/http/response/reply-writer.ts';
import { ReceivedVersions, SentVersions } from '../../../compat/http/multiplex/versions.ts';
import { must } from '../../../src/kernel/assert.ts';

const small = Buffer.from('a response '.repeat(100));
const sent = (): ReturnType<SentVersions['encode']> => new SentVersions().encode(small, '');

test.each<readonly [string, () => Promise<Uint8Array | undefined>]>([
  ['a difference at a gateway', async () => (await sent()).bytes],
  ['a response at a light agent', async () => new ReceivedVersions().decode('q', undefined, await sent())],
  ['a compressed response', () => gzipped(small)],
  [
    'a response of Consul',
    async () => {
      const kept = await new BodyStore({ directory: tmpdir() }).keep(Readable.from([small]));
      return kept.ok ? kept.value.body : undefined;
    },
  ],
])('%s keeps no bytes but its own', async (_, keep) => {
  const kept = must(await keep());
  expect(kept.buffer.byteLength).toBe(kept.length);
});
