import * as z from 'zod/mini';
import type { Attachment } from './attachment.ts';

/** Availability zones of a cloud region are 1 to 2 ms apart. A heartbeat also takes some work at both ends. */
const farMs = 15;

export const displacedHostForm = z.object({
  node: z.string(),
  /**
   * `choosing`: it has not compared all regions yet. `refuge`: its own region cannot serve it. `old`: its agent is of release 0.7,
   * which does not look for other regions. `far`: it has chosen this region, and is still far from it.
   */
  why: z.enum(['choosing', 'refuge', 'old', 'far']),
  /** Set if the host is far from its gateway, for whichever reason. */
  roundTripMs: z.optional(z.number()),
});

/** A host that may be far from its gateway. Only that gateway knows this. */
export type DisplacedHost = z.infer<typeof displacedHostForm>;

/** `region`: that of the host's gateway. `regions`: how many the fleet has. */
export function displacement(
  attachment: Attachment,
  region: string,
  regions: number,
): DisplacedHost | undefined {
  const { entries, home, choosesRegion, roundTripMs = 0 } = attachment;
  const host = { node: entries.node.node, ...(roundTripMs > farMs && { roundTripMs }) };
  if (!choosesRegion) return regions > 1 ? { ...host, why: 'old' } : undefined;
  if (home !== region) return { ...host, why: 'refuge' };
  if (regions > 1 && (attachment.regions ?? 0) < regions) return { ...host, why: 'choosing' };
  return roundTripMs > farMs ? { ...host, why: 'far' } : undefined;
}
