import type { Attribution, Author, ReplicatedRecord } from '../crdt/log-entry.ts';
import { bytesEqual } from '../kernel/codec.ts';
import { flat } from '../kernel/flat-text.ts';
import { readingMin } from '../kernel/stamp.ts';
import { Kind } from './kinds.ts';
import type { Row } from './store.ts';
import { decodeValue, type CheckValue } from './values.ts';

/** One change of a key, as this gateway has applied it. */
export interface KeyChange {
  readonly key: string;
  /** The stamp of the new version, which is equal at all gateways. */
  readonly stamp: number;
  readonly atMs: number;
  /** Encoded as in a register. Null: the key does not exist. */
  readonly after: Uint8Array | null;
  readonly before: Uint8Array | null;
  /** 0: this gateway had no row. */
  readonly beforeStamp: number;
  /** For how long this gateway had the earlier value. */
  readonly beforeLastedMs: number;
  readonly author: Author | null;
  /** The writer has confirmed that no version lies between the two. */
  readonly isNext: boolean;
}

/** A check has another status than before. `from` or `to` is null if the check was or is not registered. */
export interface StatusChange extends Pick<Row, 'kind' | 'key'> {
  readonly atMs: number;
  readonly from: string | null;
  readonly to: string | null;
  readonly service: string;
  readonly output: string;
}

/** Bounds the changes of keys that wait to be taken. The deletion of a larger tree is recorded in part. */
const keyBytesMax = 64 * 1024 * 1024;
const changeBytes = 250;
/** The greatest size of each of the two generations of attributions. */
const attributionBytesMax = 4 * 1024 * 1024;
const outputCharsMax = 1000;

/**
 * Collects the changes of keys and checks that a transaction makes, for the histories in `compat/incident`. The histories take them after
 * the commit. Nothing here is stored in the database, or affects what is.
 */
export class Journal {
  readonly #recordsKey: ((key: string) => boolean) | undefined;
  #keys: KeyChange[] = [];
  #statuses: StatusChange[] = [];
  #keyBytes = 0;
  /** The attributions of recent versions, by stamp and key. Log entries are read from the registers, which have no attribution. */
  #attributions = {
    newer: new Map<string, Attribution | undefined>(),
    older: new Map<string, Attribution | undefined>(),
    bytes: 0,
  };

  /** `recordsKey`: undefined while the history of keys is off. */
  constructor(recordsKey?: (key: string) => boolean) {
    this.#recordsKey = recordsKey;
  }

  add(before: Row | undefined, after: Row, attribution: Attribution | undefined): void {
    if (after.kind === Kind.check || after.kind === Kind.memberHealth) this.#addStatus(before, after);
    else if (after.kind === Kind.kv && this.#recordsKey?.(after.key) === true)
      this.#addKey(before, after, attribution);
  }

  /** The record with its attribution, if this gateway still remembers that. */
  attributed(record: ReplicatedRecord): ReplicatedRecord {
    if (this.#recordsKey === undefined || record.kind !== Kind.kv) return record;
    const { newer, older } = this.#attributions;
    const name = versionName(record);
    const attribution = (newer.has(name) ? newer : older).get(name);
    return attribution === undefined ? record : { ...record, attribution };
  }

  /** Returns a function that forgets the changes that are added after this call. */
  savepoint(): () => void {
    const [keys, statuses, bytes] = [this.#keys.length, this.#statuses.length, this.#keyBytes];
    return () => void ([this.#keys.length, this.#statuses.length, this.#keyBytes] = [keys, statuses, bytes]);
  }

  takeKeys(): { readonly changes: readonly KeyChange[]; readonly bytes: number; readonly isWhole: boolean } {
    const [changes, bytes] = [withoutInterim(this.#keys), this.#keyBytes];
    [this.#keys, this.#keyBytes] = [[], 0];
    return { changes, bytes, isWhole: bytes <= keyBytesMax };
  }

  takeStatuses(): readonly StatusChange[] {
    return this.#statuses.splice(0);
  }

  #addKey(before: Row | undefined, after: Row, attribution: Attribution | undefined): void {
    const { key, stamp, value } = after;
    const [earlier, beforeStamp] = [before?.value ?? null, before?.stamp ?? 0];
    // If one transaction writes a key twice, other gateways get only the last value.
    if (beforeStamp !== stamp) this.#remember(after, attribution);
    // A rollback or a takeover stores equal values again, and Consul confirms that keys are absent.
    const isEqual = earlier && value ? bytesEqual(earlier, value) : earlier === value && stamp < readingMin;
    if (isEqual) return;
    this.#keyBytes += changeBytes + key.length + (earlier?.length ?? 0) + (value?.length ?? 0);
    if (this.#keyBytes > keyBytesMax) return;
    this.#keys.push({
      key,
      stamp,
      atMs: timeOf(before, after),
      after: value,
      before: earlier,
      beforeStamp,
      beforeLastedMs: before?.value ? (after.modifyIndex - before.modifyIndex) / 1000 : 0,
      author: attribution?.author ?? null,
      // The writer may have removed a tombstone that this gateway still has.
      isNext: attribution?.replaces === beforeStamp || (attribution?.replaces === 0 && earlier === null),
    });
  }

  /** That a version has none is remembered too: a transaction that failed may have used its stamp before. */
  #remember(row: Row, attribution: Attribution | undefined): void {
    if (this.#attributions.bytes > attributionBytesMax)
      this.#attributions = { newer: new Map(), older: this.#attributions.newer, bytes: 0 };
    this.#attributions.newer.set(versionName(row), attribution);
    this.#attributions.bytes += changeBytes + row.key.length;
  }

  #addStatus(before: Row | undefined, after: Row): void {
    const [from, to] = [before, after].map((row) => (row?.value ? decodeValue<CheckValue>(row.value) : null));
    if (from?.status === to?.status) return;
    const output = to?.output ?? '';
    this.#statuses.push({
      kind: after.kind,
      key: after.key,
      atMs: timeOf(before, after),
      from: from?.status ?? null,
      to: to?.status ?? null,
      service: (to ?? from)?.serviceName ?? '',
      output: output.length > outputCharsMax ? flat(`${output.slice(0, outputCharsMax)}…`) : output,
    });
  }
}

/** A transaction that writes a key twice makes one change: no reader has seen the value in between. */
function withoutInterim(changes: readonly KeyChange[]): readonly KeyChange[] {
  const isSecond = ({ stamp, beforeStamp, isNext }: KeyChange): boolean => isNext && stamp === beforeStamp;
  if (!changes.some(isSecond)) return changes;
  const last = new Map(changes.filter(isSecond).map((change) => [versionName(change), change]));
  const seen = new Set<string>();
  return changes.flatMap((change) => {
    const name = versionName(change);
    if (seen.has(name) && isSecond(change)) return [];
    seen.add(name);
    return { ...change, after: (last.get(name) ?? change).after };
  });
}

function versionName({ stamp, key }: Pick<Row, 'stamp' | 'key'>): string {
  return `${stamp} ${key}`;
}

/**
 * The time of a write by its writer's clock. It is the time of arrival if the stamp does not tell: Consul's stamps are indexes,
 * and a takeover can bring an older version back.
 */
export function timeOf(before: Row | undefined, after: Row): number {
  const isTime = after.stamp > Math.max(readingMin, before?.stamp ?? 0);
  return Math.floor((isTime ? after.stamp : after.modifyIndex) / 1000);
}
