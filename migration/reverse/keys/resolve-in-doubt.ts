import { keepProgress, keepWritten, type Batch, type Change } from './reverse-store.ts';
import type { Consul } from '../../consul/consul.ts';
import { must } from '../../../src/kernel/assert.ts';
import { digestKv } from '../../consul/rules/digest.ts';
import type { Content } from '../rules/reverse-action.ts';
import type { Write } from './source-writes.ts';

/**
 * Finds out whether Consul applied a transaction whose response was lost, or during which this gateway crashed. Returns the
 * changes to store for its keys. An applied transaction has written its id to the progress key. If that key has another value,
 * this function overwrites it, so that the transaction's index check fails should it still arrive.
 * @throws Error when Consul does not respond, or was restored
 */
export async function resolveInDoubt(
  consul: Consul,
  prefix: string,
  progress: { readonly key: string; readonly index: number },
  { id, keys, digests }: Batch,
): Promise<readonly Change[]> {
  const { index, value } = await consul.readText(progress.key);
  if (value === id) {
    const changes: Change[] = [keepProgress(prefix, index)];
    for (const [at, reading] of (await consul.readKeys(keys)).entries()) {
      if (reading.kind === 'trouble') throw new Error(reading.why);
      // A higher index comes from another client's write, and so does the absence of a key that was set. Both are judged later.
      const ifAbsent = digests === undefined || digests[at] === digestOf(null) ? 0 : index;
      const written = reading.kind === 'entry' ? Math.min(reading.entry.modifyIndex, index) : ifAbsent;
      changes.push(keepWritten(must(keys[at]), written));
    }
    return changes;
  }
  if (index < progress.index) throw new Error("Consul's index went back during the request");
  const written = await consul.setText({ key: progress.key, index, value: `not ${id}` });
  if (written === undefined) throw new Error('it was being done while it was asked for');
  const changes = [keepProgress(prefix, written)];
  // Parallel transactions only check the progress key, so any of them may have been applied. A key that has what they wrote has lost
  // no other client's value.
  for (const [at, reading] of (await consul.readKeys(digests === undefined ? [] : keys)).entries()) {
    if (reading.kind === 'trouble') throw new Error(reading.why);
    const entry = reading.kind === 'entry' ? reading.entry : null;
    if (digestOf(entry) === digests?.[at]) changes.push(keepWritten(must(keys[at]), entry?.modifyIndex ?? 0));
  }
  return changes;
}

export function batchOf(id: string, writes: readonly Write[]): Batch {
  return { id, keys: writes.map(({ key }) => key), digests: writes.map(({ content }) => digestOf(content)) };
}

function digestOf(content: Content | null): string {
  return content === null ? '' : digestKv(content.value, content.flags).slice(0, 24);
}
