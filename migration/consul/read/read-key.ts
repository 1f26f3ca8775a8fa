import { ConnectionError, isUnnameable } from '../http/connection.ts';
import type { SourceAsker } from '../proxy/source-proxy.ts';
import { isPathSafe } from '../rules/key-rules.ts';
import type { KvEntry, ReadMeta } from './consul-reader.ts';
import { sharedReader } from './shared-reader.ts';

/**
 * - `absent`: there was no such key at this index;
 * - `trouble`: nothing is known of the key, for a reason in one line. `denied`: the token may not read it. `unnameable`: the
 *   source takes no request that names it.
 */
export type KeyReading =
  | { readonly kind: 'entry'; readonly entry: KvEntry }
  | { readonly kind: 'absent'; readonly index: number }
  | { readonly kind: 'trouble'; readonly why: string; readonly denied: boolean; readonly unnameable?: true };

/** Reads one key consistently. Never rejects. */
export async function readKey(source: SourceAsker, token: string, key: string): Promise<KeyReading> {
  try {
    const read = await sharedReader(source, token).get(key);
    if (read.kind === 'denied') return { kind: 'trouble', why: '403 Permission denied', denied: true };
    if (read.entry !== null) return { kind: 'entry', entry: read.entry };
    const index = reliableIndex(read.meta);
    if (index !== undefined) return { kind: 'absent', index };
    return { kind: 'trouble', why: 'no index of Consul could be read', denied: false };
  } catch (error) {
    if (!(error instanceof ConnectionError)) throw error;
    if (isUnnameable(error)) return { kind: 'trouble', why: error.message, denied: false, unnameable: true };
    return { kind: 'trouble', why: error.message, denied: error.kind === 'denied' };
  }
}

/** The names below a prefix, and an index at which there were no others. Undefined: no such answer was to be had. */
export async function readNames(
  source: SourceAsker,
  token: string,
  prefix: string,
): Promise<{ readonly names: ReadonlySet<string>; readonly index: number } | undefined> {
  // A transaction, which such a prefix needs, does not tell that ACLs hide keys.
  if (!isPathSafe(prefix)) return undefined;
  try {
    const answer = await sharedReader(source, token).keys(prefix);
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
