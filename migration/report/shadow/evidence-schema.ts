import { z } from 'zod';
import { count, partSchema, periodsSchema, text, type EvidencePart } from '../evidence/snapshot.ts';
import type { SavedPeriod } from '../evidence/periods.ts';

// Parts of evidence come from other gateways and from disk, so their shape is checked before they are added up.

/** Throws a ZodError that says what is wrong. */
export function parsePart(value: unknown): EvidencePart {
  return partSchema.parse(value);
}

/** Throws a ZodError that says what is wrong. */
export function parsePeriods(value: unknown): readonly SavedPeriod[] {
  return periodsSchema.parse(value);
}

export const restartSchema = z.object({
  rule: z.object({ of: text, prefix: text }).nullable(),
  atMs: count,
  reason: text,
  by: text,
});

/** How one gateway asks another for its evidence. Earlier releases send null, and get that of all time. */
export const evidenceRequestSchema = z
  .object({
    window: z.object({
      fromMs: count,
      toMs: count.nullable(),
      restarts: z.array(restartSchema).max(1_000).readonly(),
    }),
    settleMs: count.max(60_000),
    withSubjects: z.boolean().optional(),
  })
  .nullish();
