import { z } from 'zod';
import { evidenceDuration } from '../report/query.ts';
import { kindSchema, prefixSchema, reasonSchema } from '../calls/schemas.ts';

// The bodies of operators' requests over HTTP, except that of a step. Names are those of the command line's flags.

const statedReason = reasonSchema.min(1, 'say why');

export const pauseRequest = z.strictObject({ reason: statedReason });
export const resumeRequest = z.strictObject({});
export const breakerRequest = z.strictObject({ prefix: prefixSchema, allow: z.boolean() });
export const panicRequest = z.strictObject({
  prefix: prefixSchema.default(''),
  reason: reasonSchema.default('panic'),
});
export const verifyRequest = z.strictObject({
  prefix: prefixSchema.default(''),
  /** If omitted: keys, and where the prefix is empty the catalog as well while it is moved. */
  kind: kindSchema.optional(),
});
export type VerifyRequest = z.infer<typeof verifyRequest>;
export const repairRequest = z.strictObject({ keys: z.array(prefixSchema).max(1_000_000) });
export const acceptSourceRequest = z.strictObject({ reason: statedReason });
export const rehearseRequest = z.strictObject({ reason: reasonSchema.default('') });
/** Without a prefix these are about all rules. */
const reportScope = { prefix: prefixSchema.optional(), kind: kindSchema.optional() };
export const restartRequest = z.strictObject({
  ...reportScope,
  reason: z.string().trim().pipe(statedReason),
});
export const probeRequest = z.strictObject({ ...reportScope, evidence: evidenceDuration });
export const keepHereRequest = z.strictObject({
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
