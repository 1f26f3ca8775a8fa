import type { Version } from '../../crdt/version.ts';
import { ownNodeTerm } from '../kinds.ts';

// Registers under a gateway's node name have a term above that of every zone (`ownNodeTerm`). During a migration
// a host may switch between a gateway and a Consul agent of the same name, several times. The present holder of the
// name must win over the one before, so the timeline of such registers has three parts: a generation that rises with
// each switch, Consul's own timeline, and a code for the writer.

/** Number of Consul's timelines that fit into a generation. */
const timelinesPerGeneration = 2 ** 20;
const writerCount = 4;
const writerCode = { gateway: 0, source: 1, zone: 2 } as const;

export function generationOf({ timeline }: Version): number {
  return Math.floor(timeline / (timelinesPerGeneration * writerCount));
}

/** The timeline of a gateway's writes in this generation. Each attachment of a light agent begins a generation. */
export function firstTimelineOf(generation: number): number {
  return generation * timelinesPerGeneration * writerCount;
}

function isOf(version: Version, owner: keyof typeof writerCode): boolean {
  return version.term === ownNodeTerm && version.timeline % writerCount === writerCode[owner];
}

/** Whether the version was written by the gateway of that name, for a light agent, or for either after it had left. */
export function isGatewayVersion(version: Version): boolean {
  return isOf(version, 'gateway');
}

/** Whether the name went back to Consul's agent after a gateway or light agent had it. */
export function isWrittenOverGateway(version: Version): boolean {
  return isOf(version, 'source') || isOf(version, 'zone');
}

/**
 * Consul's own timeline of a version that Consul wrote after a gateway had the name; undefined for other
 * versions.
 */
export function sourceTimelineOf(version: Version): number | undefined {
  return isOf(version, 'source')
    ? Math.floor(version.timeline / writerCount) % timelinesPerGeneration
    : undefined;
}

/**
 * The timeline of a write under `ownNodeTerm` over the present row, by the gateway of that name or by the owner of
 * the zone of external nodes.
 */
export function nextOwnNodeTimeline(existing: Version | undefined, by: 'gateway' | 'zone'): number {
  if (existing?.term !== ownNodeTerm) return 0;
  if (isOf(existing, 'gateway') || isOf(existing, by)) return existing.timeline;
  return by === 'gateway' ? firstTimelineOf(generationOf(existing) + 1) : existing.timeline + 1;
}

/**
 * The version that a write of Consul gets over the present row. `told`: its version if no gateway had the name.
 */
export function sourceVersionOver(
  existing: (Version & { readonly value: Uint8Array | null }) | undefined,
  told: Version,
): Version {
  // Only the gateway itself removes its entries.
  if (
    existing?.term !== ownNodeTerm ||
    told.term === 0 ||
    (isGatewayVersion(existing) && existing.value !== null)
  )
    return told;
  const generation = generationOf(existing) + (isOf(existing, 'zone') ? 1 : 0);
  const timeline =
    (generation * timelinesPerGeneration + (told.timeline % timelinesPerGeneration)) * writerCount +
    writerCode.source;
  return { term: ownNodeTerm, timeline, stamp: told.stamp };
}

/** In the metadata of the service `consul`, at a gateway that shares its node with one of Consul's servers. */
export const sharedNodeMeta = 'grapevine_swapped';
