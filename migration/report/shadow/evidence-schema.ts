import { z } from 'zod';
import { count, text } from '../evidence/snapshot.ts';

export const restartSchema = z.object({
  rule: z.object({ of: text, prefix: text }).nullable(),
  atMs: count,
  reason: text,
  by: text,
});

/** How one gateway asks another for its evidence. */
export const evidenceRequestSchema = z.object({
  window: z.object({
    fromMs: count,
    toMs: count.nullable(),
    restarts: z.array(restartSchema).max(1_000).readonly(),
    lastBypassMs: count.optional(),
  }),
  settleMs: count.max(60_000),
  withSubjects: z.boolean().optional(),
});
