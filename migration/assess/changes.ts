import type { ConsulReader } from '../consul/read/consul-reader.ts';
import type { Clock } from '../../src/kernel/clock.ts';

/** Consul walks a whole prefix for each query, so the pause between two grows with its keys. */
const pauseMsMin = 100;
const pauseMsPerKey = 0.02;

/** Counts how often the index of a prefix rises until `signal` aborts. Changes in quick succession count as one. */
export async function countChanges(
  reader: Pick<ConsulReader, 'keys'>,
  { prefix, keys }: { readonly prefix: string; readonly keys: number },
  clock: Clock,
  signal: AbortSignal,
): Promise<number> {
  let [index, changes] = [0, 0];
  try {
    while (!signal.aborted) {
      const answer = await reader.keys(prefix, '/', { waiting: { index, waitMs: 20_000 }, signal });
      if (answer.kind === 'too-large') throw new Error('its list of keys is too large');
      // The index of a prefix without keys is that of all keys.
      if (answer.names.length === 0) return changes + 1;
      const seen = answer.meta.index ?? 0;
      if (index > 0 && seen > index) changes += 1;
      index = seen;
      await clock.sleep(Math.max(pauseMsMin, keys * pauseMsPerKey), signal);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return changes;
}
