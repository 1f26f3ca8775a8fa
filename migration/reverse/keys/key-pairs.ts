import { batchesOf } from '../../../src/kernel/batches.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { isUnnameable } from '../../consul/http/connection.ts';
import type { ConsulReader, KvEntry, ReadMeta } from '../../consul/read/consul-reader.ts';
import { LeafSizer, namesOfReader, planLeaves, type NameSource } from '../../consul/read/plan-leaves.ts';
import type { PlannedLeaf } from '../../consul/rules/leaves.ts';
import { namesHere } from '../../ports/names-here.ts';

/** A key that Consul or this replica has. */
export interface KeyPair {
  readonly key: string;
  /** Undefined: Consul has no such key. */
  readonly there: KvEntry | undefined;
  /** The index of Consul's answer. */
  readonly index: number;
}

/** What an answer should come to. Guesses. */
const bytesAim = 1024 * 1024;
const namesCeiling = 4096;
/** Callers look up several registers for each pair. Large values make that slower. */
const pairsAtOnce = 48;

/**
 * All keys below a prefix that either side has, as Consul has them, some in each turn of the event loop.
 * @throws Error when an answer does not show everything, or was given without a leader
 */
export async function* keyPairs(
  reader: ConsulReader,
  view: ReadView,
  prefix: string,
): AsyncGenerator<readonly KeyPair[]> {
  const sizer = new LeafSizer(bytesAim, namesCeiling);
  const here: NameSource = {
    names: (below) => namesHere(view, below),
    children: (below) => namesHere(view, below, '/'),
  };
  const sides = [namesOfReader(reader), here];
  for await (const leaf of planLeaves(prefix, sides, sizer.namesMax, () => {})) {
    try {
      const pairs = await pairsOf(reader, view, leaf, sizer);
      yield* scheduler.paced(batchesOf(pairs, Math.min(pairsAtOnce, sizer.namesMax())));
    } catch (error) {
      // Nobody can write such keys there, this gateway neither.
      if (!isUnnameable(error)) throw error;
    }
  }
}

async function pairsOf(
  reader: ConsulReader,
  view: ReadView,
  leaf: PlannedLeaf,
  sizer: LeafSizer,
): Promise<readonly KeyPair[]> {
  if (leaf.tree) {
    const answer = await reader.list(leaf.prefix);
    if (answer.kind === 'list') {
      const index = reliableIndex(answer.meta);
      sizer.learn(answer.entries.length, answer.bytes);
      const there = new Map(answer.entries.map((entry) => [entry.key, entry]));
      const keys = new Set([...there.keys(), ...(await namesHere(view, leaf.prefix))]);
      return [...keys].map((key) => ({ key, there: there.get(key), index }));
    }
  }
  const pairs: KeyPair[] = [];
  for (const key of leaf.names) {
    const answer = await reader.get(key);
    if (answer.kind === 'denied') throw new Error('the token may not read all keys below the prefix');
    sizer.learn(1, answer.entry?.value.length ?? 0);
    pairs.push({ key, there: answer.entry ?? undefined, index: reliableIndex(answer.meta) });
  }
  return pairs;
}

function reliableIndex(meta: ReadMeta): number {
  if (meta.filtered) throw new Error('the token may not see all keys below the prefix');
  if (!meta.knownLeader || meta.index === null) throw new Error('Consul has no leader');
  return meta.index;
}
