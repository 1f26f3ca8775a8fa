import { Kind } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { encodeKv } from '../../../src/state/values.ts';
import type { KvEntry } from '../read/consul-reader.ts';

/**
 * A key of Consul as a register. Dual writes, the replication and repairs all use this: other bytes under the same version would
 * make two gateways differ. `ix` is the session that holds the key's lock.
 */
export function kvRecord(entry: KvEntry): MirrorRecord {
  const { key, flags, lockIndex, session, value } = entry;
  return {
    kind: Kind.kv,
    key,
    stamp: entry.modifyIndex,
    born: entry.createIndex,
    value: encodeKv({ flags, lockIndex, session, value }),
    ix: session === '' ? null : session,
  };
}

/** The tombstone of a key that Consul did not have at `index`. */
export function kvAbsence(key: string, index: number): MirrorRecord {
  return { kind: Kind.kv, key, stamp: index, born: 0, value: null, ix: null };
}
