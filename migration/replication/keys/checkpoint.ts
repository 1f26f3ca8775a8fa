import { createHash } from 'node:crypto';
import type { TailDeps } from '../deps.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';

/**
 * A write at Consul before a comparison. As long as that write is still present, every later change at Consul has a higher index.
 * A restored snapshot changes keys without raising their indexes, but it also undoes the write.
 */
export interface Checkpoint {
  /** Two keys take turns, so that a checkpoint can be checked after the next one is written. */
  readonly slot: 0 | 1;
  readonly key: string;
  readonly value: string;
  readonly index: number;
  /** Just before the write, in monotonic milliseconds. */
  readonly atMs: number;
  /** What `circumstancesOf` said then. */
  readonly circumstances: string;
}

/** A delete raises the index of a prefix only until Consul forgets the tombstone, which it does after 15 minutes. */
const ageMsMax = 10 * 60_000;

/** Undefined: the token may not write or read the key. */
export async function writeCheckpoint(
  deps: TailDeps,
  rulePrefix: string,
  previous: Checkpoint | undefined,
): Promise<Checkpoint | undefined> {
  const { gateway, reader } = deps;
  const slot = previous?.slot === 0 ? 1 : 0;
  // Not every prefix can be part of a URL.
  const rule = createHash('sha256').update(rulePrefix).digest('hex').slice(0, 16);
  const key = gatewayKey.checkpoint(gateway.nodeName, `${rule}-${slot}`);
  const value = `${gateway.clock.fleetMs()} ${gateway.random()}`;
  const [atMs, circumstances] = [gateway.clock.monoMs(), circumstancesOf(deps)];
  const index = (await reader.put(key, value)) ? await indexOf(deps, key, value) : undefined;
  return index === undefined ? undefined : { slot, key, value, index, atMs, circumstances };
}

/** Whether Consul still has the checkpoint. If so, the indexes in its responses reflect every change since. */
export async function stillStands(deps: TailDeps, checkpoint: Checkpoint): Promise<boolean> {
  return (
    (await indexOf(deps, checkpoint.key, checkpoint.value)) === checkpoint.index &&
    deps.gateway.clock.monoMs() - checkpoint.atMs < ageMsMax &&
    circumstancesOf(deps) === checkpoint.circumstances &&
    deps.paused() === undefined
  );
}

/**
 * The settings that determine which keys a rule replicates and under which version. A checkpoint is valid only while they are
 * unchanged.
 */
function circumstancesOf({ timeline, termsVersion, phases }: TailDeps): string {
  return JSON.stringify([timeline(), termsVersion(), phases.rules.map(({ prefix }) => prefix)]);
}

/** Undefined: the key does not have this value. */
async function indexOf(
  { reader, signal }: TailDeps,
  key: string,
  value: string,
): Promise<number | undefined> {
  const read = await reader.get(key, { signal });
  if (read.kind === 'denied' || read.entry === null || !read.meta.knownLeader) return undefined;
  return Buffer.from(read.entry.value).toString() === value ? read.entry.modifyIndex : undefined;
}
