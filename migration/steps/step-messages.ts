import { z } from 'zod';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { evidenceDuration } from '../report/query.ts';

// An operator's order to make a step, and what its coordinator asks of the gateways that take part.

export const prefixSchema = z.string().max(64 * 1024);
/** A reason is printed within one line of a log or a table. */
export const reasonSchema = z
  .string()
  .max(4096)
  .overwrite((text) => text.replaceAll(/[\r\n]/g, ' '));
export const kindSchema = z.enum(['kv', 'catalog']);

/** Milliseconds; undefined: no duration that a hold may have. */
export function holdMsOf(text: string): number | undefined {
  const parsed = parseGoDuration(text);
  const ms = parsed.ok ? parsed.value / 1e6 : 0;
  return ms >= 100 && ms <= 10_000 ? ms : undefined;
}

export const stepOrder = z.strictObject({
  prefix: prefixSchema,
  phase: z.enum(phases),
  kind: kindSchema.default('kv'),
  dryRun: z.boolean().default(false),
  reason: reasonSchema.default(''),
  /** Names of gates that do not block the step. */
  skip: z.array(z.string().max(256)).max(64).default([]),
  /** Skips all gates but those that say otherwise (`Gate.passedBy`). */
  override: z.boolean().default(false),
  /** What the step may leave open to everybody, as the gate `access-control` names it. */
  opens: z
    .string()
    .max(64 * 1024)
    .optional(),
  /** Names of gateways that the step does not wait for. */
  without: z.array(z.string().max(256)).max(1000).default([]),
  /** How long writes may be held, as `limits.hold`, in place of it. */
  hold: z
    .string()
    .max(64)
    .refine((text) => holdMsOf(text) !== undefined, 'a hold takes 100ms to 10s')
    .optional(),
  /** How much evidence a cutover needs, in place of `report_window`. The gateways then gather it actively. */
  evidence: evidenceDuration.optional(),
  /** The rule's step as the operator saw it; left out: whatever it is. */
  expectStep: z.int().nonnegative().optional(),
});
export type StepOrder = z.infer<typeof stepOrder>;

const waitMs = z.number().min(0).max(600_000);
const step = z.int().nonnegative();
const holdId = z.string().max(128);
/** A place in the log of a gateway. */
export const logPosition = z.object({ origin: z.string().max(64), seq: z.number().int().nonnegative() });
export type LogPosition = z.infer<typeof logPosition>;
const heads = z.array(logPosition).max(10_000);

export const ruleCall = z.object({ of: kindSchema, prefix: prefixSchema });
export const actingCall = ruleCall.extend({ step, waitMs });
export const holdCall = ruleCall.extend({ id: holdId, step, forMs: z.number().min(1).max(10_000) });
export const holdAnswer = z.object({
  /** Writes that were still under way when their time was over. */
  open: z.int().nonnegative(),
  head: logPosition,
  /** Of the groups that the gateway leads. */
  groupHeads: heads.optional(),
  highestIndex: z.number(),
  /** Whether the gateway had no hold under this id when it was asked. Left out by gateways that do not tell. */
  isNew: z.boolean().optional(),
});
export type HoldAnswer = z.infer<typeof holdAnswer>;
/** How long gateways hold writes after a step was made, until all have heard of it, milliseconds. Guess. */
export const learnMs = 1000;
export const headAnswer = logPosition.extend({ groupHeads: heads.default([]) });
export const releaseCall = z.object({ id: holdId });
export const headsCall = z.object({ heads, waitMs });
export const compareCall = ruleCall.extend({ waitMs, isHeld: z.boolean().default(false) });
export const compareAnswer = z.object({
  entries: z.int().nonnegative(),
  changed: z.int().nonnegative(),
  head: logPosition,
});
export const drainCall = z.object({
  of: kindSchema.default('kv'),
  prefix: prefixSchema,
  waitMs,
  /** Logs that must have arrived before it is known what is to be copied back. */
  heads: heads.default([]),
  /** Writes are held: Consul is to take over what it needs to decide from now on. */
  isHeld: z.boolean().default(false),
  /** The operator accepts that locks are lost. */
  mayLoseLocks: z.boolean().default(false),
});
export const drainAnswer = z.object({
  drained: z.boolean(),
  /** Keys that were written at Consul past the gateways. */
  contested: z.int().nonnegative().default(0),
});
export const keptCall = z.object({ key: prefixSchema, waitMs });
export const keepAuthorityCall = z.object({ prefix: prefixSchema });
