import { hash } from 'node:crypto';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { ReplicationDeps } from '../deps.ts';

/**
 * A write at Consul before a pass. A restored snapshot changes entries without any write, but it also undoes this one. So while it
 * stands, all that the pass has not seen was written since.
 */
export interface Checkpoint {
  readonly key: string;
  readonly value: string;
}

/** Undefined: the token may not write the key. */
export async function writeCheckpoint(
  { gateway, stepReader }: ReplicationDeps,
  name: string,
): Promise<Checkpoint | undefined> {
  // Not every prefix can be part of a URL.
  const key = gatewayKey.checkpoint(gateway.nodeName, hash('sha256', name).slice(0, 16));
  const value = `${gateway.clock.fleetMs()} ${gateway.random()}`;
  return (await stepReader.put(key, value)) ? { key, value } : undefined;
}

export async function stillStands(
  { stepReader, paused }: ReplicationDeps,
  { key, value }: Checkpoint,
): Promise<boolean> {
  const read = await stepReader.get(key);
  if (read.kind === 'denied' || read.entry === null || !read.meta.knownLeader) return false;
  return Buffer.from(read.entry.value).toString() === value && paused() === undefined;
}
