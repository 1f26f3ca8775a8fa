import { batchesOf } from '../../../src/kernel/batches.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { ConsulReader, KvEntry, ReadMeta } from '../../consul/read/consul-reader.ts';
import { LeafSizer, namesOfReader, type NameSource } from '../../consul/read/plan-leaves.ts';
import type { PlannedLeaf } from '../../consul/rules/leaves.ts';
import { localKeyNames } from '../../ports/local-keys.ts';
import { walkLeaves } from '../../consul/read/walk-leaves.ts';

/** A key that Consul or this replica has. */
export interface KeyPair {
  readonly key: string;
  /** Undefined: Consul has no such key. */
  readonly there: KvEntry | undefined;
  /** The index of Consul's response. */
  readonly index: number;
}

/** What a response should come to. The values are estimates. */
const bytesAim = 1024 * 1024;
const namesCeiling = 4096;
/** Callers look up several registers for each pair. Large values make that slower. */
const pairsAtOnce = 48;

/**
 * All keys below a prefix that either side has, as Consul has them, some in each turn of the event loop.
 * @throws Error when a response does not show everything, or was given without a leader
 */
export async function* keyPairs(
  reader: ConsulReader,
  view: ReadView,
  prefix: string,
): AsyncGenerator<readonly KeyPair[]> {
  const sizer = new LeafSizer(bytesAim, namesCeiling);
  const here: NameSource = {
    names: (below) => localKeyNames(view, below),
    children: (below) => localKeyNames(view, below, '/'),
  };
  const leaves = walkLeaves({
    prefixes: [prefix],
    sides: [namesOfReader(reader), here],
    sizer,
    ahead: 1,
    read: (leaf) => pairsOf(reader, view, leaf, sizer),
  });
  for await (const walked of leaves) {
    // Keys that no URL can name cannot be written at Consul either.
    if (walked.kind === 'unnameable') continue;
    yield* scheduler.paced(batchesOf(walked.value, Math.min(pairsAtOnce, sizer.namesMax())));
  }
}

/** Null: the leaf is too large. */
async function pairsOf(
  reader: ConsulReader,
  view: ReadView,
  leaf: PlannedLeaf,
  sizer: LeafSizer,
): Promise<readonly KeyPair[] | null> {
  if (!leaf.tree) {
    const read = await reader.get(leaf.prefix);
    if (read.kind === 'denied') throw new Error('the token may not read all keys below the prefix');
    sizer.learn(1, read.entry?.value.length ?? 0);
    return [{ key: leaf.prefix, there: read.entry ?? undefined, index: reliableIndex(read.meta) }];
  }
  const list = await reader.list(leaf.prefix);
  if (list.kind === 'too-large') return null;
  const index = reliableIndex(list.meta);
  sizer.learn(list.entries.length, list.bytes);
  const there = new Map(list.entries.map((entry) => [entry.key, entry]));
  const keys = new Set([...there.keys(), ...(await localKeyNames(view, leaf.prefix))]);
  return [...keys].map((key) => ({ key, there: there.get(key), index }));
}

function reliableIndex(meta: ReadMeta): number {
  if (meta.filtered) throw new Error('the token may not see all keys below the prefix');
  if (!meta.knownLeader || meta.index === null) throw new Error('Consul has no leader');
  return meta.index;
}
