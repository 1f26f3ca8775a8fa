import type { SourceAsker } from '../../consul/proxy/source-proxy.ts';
import { readKey, type KeyReading } from '../../consul/read/read-key.ts';
import { keepProgress, keepWritten, type Batch, type Change } from './copy-back-store.ts';
import { writeProgress } from './source-writes.ts';

/**
 * Finds out whether a transaction was done whose answer was lost, or that this gateway crashed in, and answers what to remember
 * of its keys. The transaction wrote its id to the progress key. Where another value is there, the transaction was not done. Then
 * this writes the progress key, whose index the transaction checks, so that it cannot be done later.
 * @throws Error when Consul cannot be asked, or went back to an earlier state
 */
export async function resolveInDoubt(
  source: SourceAsker,
  token: string,
  prefix: string,
  progress: { readonly key: string; readonly index: number },
  { id, keys }: Batch,
): Promise<readonly Change[]> {
  const held = await read(source, token, progress.key);
  const index = held.kind === 'entry' ? held.entry.modifyIndex : 0;
  const isDone = held.kind === 'entry' && Buffer.from(held.entry.value).toString() === id;
  if (isDone) {
    const changes: Change[] = [keepProgress(prefix, index)];
    for (const key of keys) {
      const reading = await read(source, token, key);
      const now = reading.kind === 'entry' ? reading.entry.modifyIndex : 0;
      // A higher index is somebody else's write. It is judged later.
      changes.push(keepWritten(key, Math.min(now, index)));
    }
    return changes;
  }
  if (index < progress.index) throw new Error("Consul's index went back during the request");
  const written = await writeProgress(source, token, { key: progress.key, index, id: `not ${id}` });
  if (written === undefined) throw new Error('it was being done while it was asked for');
  return [keepProgress(prefix, written)];
}

async function read(
  source: SourceAsker,
  token: string,
  key: string,
): Promise<Exclude<KeyReading, { readonly kind: 'trouble' }>> {
  const reading = await readKey(source, token, key);
  if (reading.kind === 'trouble') throw new Error(reading.why);
  return reading;
}
