import * as z from 'zod/mini';

export const displacedHostForm = z.object({
  node: z.string(),
  /**
   * `choosing`: it has not compared all regions yet. `refuge`: its own region cannot serve it. `far`:
   * it has chosen this region, and is still far from it.
   */
  why: z.enum(['choosing', 'refuge', 'far']),
  /** Set if the host is far from its gateway, for whichever reason. */
  roundTripMs: z.optional(z.number()),
});

/** A host that may be far from its gateway. Only that gateway knows this. */
export type DisplacedHost = z.infer<typeof displacedHostForm>;
