import { z } from 'zod';
import { evidenceDuration } from '../report/query.ts';
import { kindSchema, prefixSchema, reasonSchema } from '../calls/schemas.ts';

// The bodies of what operators order over HTTP, beside the step. Names are those of the command line's flags.

const statedReason = reasonSchema.min(1, 'say why');

export const pauseOrder = z.strictObject({ reason: statedReason });
export const resumeOrder = z.strictObject({});
export const breakerOrder = z.strictObject({ prefix: prefixSchema, allow: z.boolean() });
export const panicOrder = z.strictObject({
  prefix: prefixSchema.default(''),
  reason: reasonSchema.default('panic'),
});
export const verifyOrder = z.strictObject({
  prefix: prefixSchema.default(''),
  /** If omitted: keys, and where the prefix is empty the catalog as well while it is moved. */
  kind: kindSchema.optional(),
});
export type VerifyOrder = z.infer<typeof verifyOrder>;
export const repairOrder = z.strictObject({ keys: z.array(prefixSchema).max(1_000_000) });
export const acceptSourceOrder = z.strictObject({ reason: statedReason });
export const rehearseOrder = z.strictObject({ reason: reasonSchema.default('') });
/** Without a prefix these are about all rules. */
const reportScope = { prefix: prefixSchema.optional(), kind: kindSchema.optional() };
export const restartOrder = z.strictObject({ ...reportScope, reason: z.string().trim().pipe(statedReason) });
export const probeOrder = z.strictObject({ ...reportScope, evidence: evidenceDuration });
export const keepHereOrder = z.strictObject({
  keys: z.array(prefixSchema).min(1).max(10_000),
  /** Consul's values stay, in place of those of the gateways. */
  fromConsul: z.boolean().optional(),
});

/** What is wrong with a body, in one line. */
export function schemaProblem(error: z.ZodError): string {
  return error.issues
    .slice(0, 5)
    .map(({ path, message }) => (path.length === 0 ? message : `${path.join('.')}: ${message}`))
    .join('; ');
}
