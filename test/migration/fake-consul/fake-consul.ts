// The Consul of unit tests: keys in memory, with Consul's indexes. The other files of this folder put an interface on it: the
// HTTP API (api.ts, server.ts), `ConsulReader` (reader.ts) and `ReplicationReader` (replication-reader.ts).
//
// It shares no code with a gateway, and its fields are public. So a test can create states that the simulator's `SimSource`
// cannot reach: an entry that vanishes without a tombstone, other bytes under the same index, or an index that falls.

import type { KvEntry, ReadMeta, SourceSelf } from '../../../migration/consul/read/consul-reader.ts';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';

interface Snapshot {
  readonly entries: ReadonlyMap<string, KvEntry>;
  readonly tombstones: ReadonlyMap<string, number>;
}

const firstIndex = 10;

export class FakeConsul {
  entries = new Map<string, KvEntry>();
  tombstones = new Map<string, number>();
  /** The index of the last write. */
  index = firstIndex;
  /** The index of all keys, which an empty prefix and a missing key have. After a restore it is below `index`. */
  tableIndex = firstIndex;
  serverIds: readonly string[] = ['server-1', 'server-2'];
  selfAnswer: SourceSelf = { datacenter: 'dc1', nodeName: 'fake', version: '1.8.7', aclsEnabled: false };
  /** Replaces what the headers of a response tell a reader. */
  meta: Partial<ReadMeta> = {};
  /** Keys that the token may not read. Lists leave them out without saying so. */
  hidden: (key: string) => boolean = () => false;
  /** The blocking queries. Each is called after every change. */
  protected readonly waiters = new Set<() => void>();

  text(key: string): string | undefined {
    const entry = this.entries.get(key);
    return entry && Buffer.from(entry.value).toString();
  }

  /** Makes changes under one new index, and returns that index. */
  commit(change: () => void): number {
    this.index += 1;
    this.tableIndex = this.index;
    change();
    this.wake();
    return this.index;
  }

  /** Writes a key inside `commit`. */
  store(key: string, value: string, more: Partial<KvEntry> = {}): void {
    this.entries.set(key, {
      key,
      value: Buffer.from(value),
      flags: 0n,
      session: '',
      lockIndex: 0,
      createIndex: this.entries.get(key)?.createIndex ?? this.index,
      modifyIndex: this.index,
      ...more,
    });
    this.tombstones.delete(key);
  }

  /** Deletes a key inside `commit`. */
  remove(key: string): void {
    this.entries.delete(key);
    this.tombstones.set(key, this.index);
  }

  /** Deletes a tree inside `commit`. As Consul, it leaves one tombstone, at the prefix. */
  removeTree(prefix: string): void {
    for (const key of this.entries.keys()) if (key.startsWith(prefix)) this.entries.delete(key);
    this.remove(prefix);
  }

  set(key: string, value: string, more: Partial<KvEntry> = {}): number {
    return this.commit(() => this.store(key, value, more));
  }

  delete(...keys: readonly string[]): number {
    return this.commit(() => keys.forEach((key) => this.remove(key)));
  }

  deleteTree(prefix: string): void {
    this.commit(() => this.removeTree(prefix));
  }

  /** Forgets tombstones, as Consul does after 15 minutes: indexes of prefixes fall back. */
  reap(): void {
    this.tombstones.clear();
    this.wake();
  }

  snapshot(): Snapshot {
    return { entries: new Map(this.entries), tombstones: new Map(this.tombstones) };
  }

  /** As `consul snapshot restore` on a running cluster: entries get their old indexes, new writes get higher ones. */
  restore(snapshot: Snapshot): void {
    this.entries = new Map(snapshot.entries);
    this.tombstones = new Map(snapshot.tombstones);
    const known = [...this.entries.values()].map(({ modifyIndex }) => modifyIndex);
    this.tableIndex = Math.max(firstIndex, ...known, ...this.tombstones.values());
    this.index += 5;
    this.wake();
  }

  wake(): void {
    for (const each of [...this.waiters]) each();
  }

  under(prefix: string): readonly KvEntry[] {
    return [...this.entries.values()]
      .filter(({ key }) => key.startsWith(prefix) && !this.hidden(key))
      .toSorted((a, b) => compareUtf8(a.key, b.key));
  }

  names(prefix: string, separator?: string): readonly string[] {
    const names = this.under(prefix).map(({ key }) => {
      const cut = separator === undefined ? -1 : key.indexOf(separator, prefix.length);
      return cut === -1 ? key : key.slice(0, cut + 1);
    });
    return [...new Set(names)];
  }

  /** The highest index of entries and tombstones below the prefix; without any, that of all keys. */
  protected prefixIndex(prefix: string): number {
    if (prefix === '') return this.tableIndex;
    let index = 0;
    for (const { key, modifyIndex } of this.entries.values())
      if (key.startsWith(prefix)) index = Math.max(index, modifyIndex);
    for (const [key, stamp] of this.tombstones) if (key.startsWith(prefix)) index = Math.max(index, stamp);
    return index === 0 ? this.tableIndex : index;
  }

  protected metaAt(index: number): ReadMeta {
    return { index, knownLeader: true, filtered: false, ...this.meta };
  }
}
