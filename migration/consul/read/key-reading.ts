import { ConnectionError, isUnnameable } from '../http/connection.ts';
import { isPathSafe } from '../rules/key-rules.ts';
import type { KvEntry, ReadMeta, PointRead, ConsulReader } from './consul-reader.ts';

/**
 * - `absent`: there was no such key at this index;
 * - `trouble`: nothing is known of the key, for a reason in one line. `denied`: the token may not read it. `unnameable`:
 *   Consul takes no request that names it.
 */
export type KeyReading =
  | { readonly kind: 'entry'; readonly entry: KvEntry }
  | { readonly kind: 'absent'; readonly index: number }
  | { readonly kind: 'trouble'; readonly why: string; readonly denied: boolean; readonly unnameable?: true };

export function readingOf(read: PointRead): KeyReading {
  if (read.kind === 'denied') return { kind: 'trouble', why: '403 Permission denied', denied: true };
  if (read.entry !== null) return { kind: 'entry', entry: read.entry };
  const index = reliableIndex(read.meta);
  if (index !== undefined) return { kind: 'absent', index };
  return { kind: 'trouble', why: 'no index of Consul could be read', denied: false };
}

/** Rethrows what is no ConnectionError. */
export function troubleOf(error: unknown): Extract<KeyReading, { readonly kind: 'trouble' }> {
  if (!(error instanceof ConnectionError)) throw error;
  if (isUnnameable(error)) return { kind: 'trouble', why: error.message, denied: false, unnameable: true };
  return { kind: 'trouble', why: error.message, denied: error.kind === 'denied' };
}

/** The names below a prefix, and an index at which there were no others. Undefined: Consul gave no complete response. */
export async function readNames(
  reader: ConsulReader,
  prefix: string,
): Promise<{ readonly names: ReadonlySet<string>; readonly index: number } | undefined> {
  // Such a prefix can be read only by a transaction, which does not tell whether ACLs hide keys.
  if (!isPathSafe(prefix)) return undefined;
  try {
    const answer = await reader.keys(prefix);
    const index = answer.kind === 'keys' ? reliableIndex(answer.meta) : undefined;
    if (answer.kind !== 'keys' || index === undefined || answer.meta.filtered) return undefined;
    return { names: new Set(answer.names), index };
  } catch (error) {
    if (!(error instanceof ConnectionError)) throw error;
    return undefined;
  }
}

function reliableIndex({ index, knownLeader }: ReadMeta): number | undefined {
  return index !== null && index > 0 && knownLeader ? index : undefined;
}
