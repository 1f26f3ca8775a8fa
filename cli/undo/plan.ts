import { bytesEqual } from '../../src/kernel/codec.ts';
import { semaphoreFlags } from '../../src/state/kv/semaphore.ts';
import type { KeyValue } from '../fleet/snapshot-records.ts';

export interface PresentKey extends KeyValue {
  readonly index: bigint;
}

/** Without `now` the key is recreated, and without `wanted` it is deleted. */
export interface Change {
  readonly key: string;
  readonly now: PresentKey | undefined;
  readonly wanted: KeyValue | undefined;
}

export interface Spared {
  readonly key: string;
  readonly why: string;
}

export function verbOf({ now, wanted }: Change): 'recreate' | 'change' | 'delete' {
  return wanted === undefined ? 'delete' : now === undefined ? 'recreate' : 'change';
}

/** Sorts the keys that differ. Deletions come last, so that an interrupted run has removed nothing in vain. */
export function plan(
  archived: ReadonlyMap<string, KeyValue>,
  present: ReadonlyMap<string, PresentKey>,
  options: { readonly deletes: boolean; readonly followed: readonly string[] },
): { readonly changes: readonly Change[]; readonly spared: readonly Spared[] } {
  const whySpared = ({ key, now, wanted }: Change): string | undefined => {
    if (key.startsWith('_gw/')) return 'belongs to the migration';
    if (options.followed.some((prefix) => key.startsWith(prefix))) return 'a copy from another datacenter';
    // Consul takes any bytes as a name, and JSON shows invalid ones as this character.
    if (key.includes('\uFFFD')) return 'its name may not be UTF-8';
    if (now?.session) return 'locked';
    if (wanted?.session) return 'locked in the archive';
    if ([now?.flags, wanted?.flags].includes(semaphoreFlags)) return 'belongs to a semaphore';
    return wanted === undefined && !options.deletes ? 'newer, kept without -delete' : undefined;
  };
  const [changes, spared] = [[] as Change[], [] as Spared[]];
  for (const key of new Set([...archived.keys(), ...present.keys()])) {
    const [now, wanted] = [present.get(key), archived.get(key)];
    if (now && wanted && now.flags === wanted.flags && bytesEqual(now.value, wanted.value)) continue;
    const why = whySpared({ key, now, wanted });
    if (why === undefined) changes.push({ key, now, wanted });
    else spared.push({ key, why });
  }
  return { changes, spared };
}
