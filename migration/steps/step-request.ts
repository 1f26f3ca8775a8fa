import { z } from 'zod';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { evidenceDuration } from '../report/query.ts';
import { kindSchema, prefixSchema, reasonSchema } from '../calls/schemas.ts';

// An operator's command to make a step.

/** Milliseconds; undefined: no duration that a write pause may have. */
export function writePauseMsOf(text: string): number | undefined {
  const parsed = parseGoDuration(text);
  const ms = parsed.ok ? parsed.value / 1e6 : 0;
  return ms >= 100 && ms <= 10_000 ? ms : undefined;
}

export const stepRequest = z.strictObject({
  prefix: prefixSchema,
  phase: z.enum(phases),
  kind: kindSchema.default('kv'),
  dryRun: z.boolean().default(false),
  reason: reasonSchema.default(''),
  /** Names of gates that do not block the step. */
  skip: z.array(z.string().max(256)).max(64).default([]),
  /** The UI of release 0.9 sends `false` with every step. */
  override: z.literal(false, 'it was removed: name each gate that you skip with -skip').optional(),
  /** Names of gateways that the step does not wait for. */
  without: z.array(z.string().max(256)).max(1000).default([]),
  /** How long writes may be paused, as `limits.hold`, in place of it. */
  hold: z
    .string()
    .max(64)
    .refine((text) => writePauseMsOf(text) !== undefined, 'the write pause may be 100ms to 10s')
    .optional(),
  /** How much evidence a cutover needs, in place of `report_window`. The gateways then gather it actively. */
  evidence: evidenceDuration.optional(),
  /** The rule's step as the operator saw it; left out: whatever it is. */
  expectStep: z.int().nonnegative().optional(),
});
export type StepRequest = z.infer<typeof stepRequest>;
