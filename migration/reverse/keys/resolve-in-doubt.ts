import { keepProgress, keepWritten, type Batch, type Change } from './copy-back-store.ts';
import type { Consul } from '../../consul/consul.ts';
import { must } from '../../../src/kernel/assert.ts';

/**
 * Finds out whether a transaction was done whose answer was lost, or that this gateway crashed in, and answers what to remember
 * of its keys. The transaction wrote its id to the progress key. Where another value is there, the transaction was not done. Then
 * this writes the progress key, whose index the transaction checks, so that it cannot be done later.
 * @throws Error when Consul cannot be asked, or went back to an earlier state
 */
export async function resolveInDoubt(
  consul: Consul,
  prefix: string,
  progress: { readonly key: string; readonly index: number },
  { id, keys }: Batch,
): Promise<readonly Change[]> {
  const { index, value } = await consul.readText(progress.key);
  if (value === id) {
    const changes: Change[] = [keepProgress(prefix, index)];
    for (const [at, reading] of (await consul.readKeys(keys)).entries()) {
      if (reading.kind === 'trouble') throw new Error(reading.why);
      const now = reading.kind === 'entry' ? reading.entry.modifyIndex : 0;
      // A higher index is somebody else's write. It is judged later.
      changes.push(keepWritten(must(keys[at]), Math.min(now, index)));
    }
    return changes;
  }
  if (index < progress.index) throw new Error("Consul's index went back during the request");
  const written = await consul.setText({ key: progress.key, index, value: `not ${id}` });
  if (written === undefined) throw new Error('it was being done while it was asked for');
  return [keepProgress(prefix, written)];
}
