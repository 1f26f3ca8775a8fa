import * as z from 'zod/mini';
import { rowsMax, tiesMax, usageKinds } from './usage.ts';

const count = z.int().check(z.minimum(0));
const prefixes = z.readonly(z.array(z.string()));

/** The uses of keys, as a gateway keeps them over a restart. `idleMinutes`: the time since the last such request. */
export const savedUsageForm = z.object({
  countedMs: z.number(),
  rows: z
    .array(
      z.object({
        token: z.string(),
        host: z.string(),
        address: z.string(),
        prefix: z.string(),
        uses: z.record(z.enum(usageKinds), count),
        isFolded: z.boolean(),
        idleMinutes: count,
      }),
    )
    .check(z.maxLength(rowsMax)),
  ties: z.array(z.object({ prefixes, trees: prefixes, idleMinutes: count })).check(z.maxLength(tiesMax)),
  /** The last tie (prefixes that one request wrote together) for which there was no room. */
  lostTie: z.optional(z.object({ idleMinutes: count })),
});

export type SavedUsage = z.infer<typeof savedUsageForm>;
