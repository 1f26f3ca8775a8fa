import { z } from 'zod';
import { uncopiedReasons } from '../consul/rules/uncopied-keys.ts';
import { problemKinds } from '../ports/problem.ts';

// The larger schemas of the calls in table.ts, and the parts that several calls share. Gateways of the last release send and
// read these messages too: add a field only with a default or as optional, and never rename one.

export const prefixSchema = z.string().max(64 * 1024);
/** A reason is printed within one line of a log or a table. */
export const reasonSchema = z
  .string()
  .max(4096)
  .overwrite((text) => text.replaceAll(/[\r\n]/g, ' '));
export const kindSchema = z.enum(['kv', 'catalog']);

/** A position in the log of a gateway or a group. */
export const logPosition = z.object({ origin: z.string().max(64), seq: z.number().int().nonnegative() });
export type LogPosition = z.infer<typeof logPosition>;
export const headsSchema = z.array(logPosition).max(10_000).readonly();

/** How a gateway confirms a write pause. */
export const pauseReplySchema = z.object({
  /** Writes that were still under way when their time was over. */
  open: z.int().nonnegative(),
  head: logPosition,
  /** The log heads of the groups that the gateway leads. */
  groupHeads: headsSchema.optional(),
  highestIndex: z.number(),
  /** Whether the gateway had no pause under this id when it was asked. */
  isNew: z.boolean().optional(),
});
export type PauseReply = z.infer<typeof pauseReplySchema>;

/** What gateways tell each other of themselves. */
export const peerFactsSchema = z.object({
  nodeId: z.string().max(64),
  hasSource: z.boolean(),
  /** It is on a swapped server whose Consul is down. */
  lacksConsul: z.boolean().optional(),
  /** From the copier: Consul was told of all deregistrations below this index. */
  catalogTold: z.number(),
  /** The rules that the gateway has applied. */
  rules: z
    .array(
      z.object({
        of: z.enum(['kv', 'catalog']),
        prefix: z.string().max(64 * 1024),
        step: z.int().nonnegative(),
        /** Requests under way that were routed before the rule was at this step. */
        older: z.int().nonnegative(),
      }),
    )
    .max(10_000),
});

export type PeerFacts = z.infer<typeof peerFactsSchema>;

/** JSON and MessagePack have null where a fact is missing. */
export const maybe = <T extends z.ZodType>(schema: T) =>
  schema.nullish().transform((value): z.infer<T> | undefined => value ?? undefined);
const text = z.string().max(4096);
const cause = maybe(
  z.object({
    kind: z.enum(problemKinds).catch('other'),
    names: maybe(z.array(z.string()).readonly().or(z.literal('catalog'))).optional(),
    count: maybe(z.number()).optional(),
  }),
).optional();
const uncopied = z.object({
  count: z.number(),
  some: z
    .array(z.object({ key: z.string(), why: z.enum(uncopiedReasons) }))
    .max(100)
    .readonly(),
});

/** What one gateway knows of a rule, as gateways tell each other and `status` shows it. */
export const ownGateFactsSchema = z.object({
  repairs: z.object({ keys: z.number(), oldestMs: z.number() }),
  highestIndex: z.number(),
  sourceIndex: z.number(),
  /** DNS has no token, while Consul denies by default. */
  dnsTokenless: z.boolean().optional(),
  /** Why replication is paused. */
  paused: maybe(text),
  rehearsal: maybe(z.object({ atMs: z.number(), ok: z.boolean(), term: z.number() })),
  reverse: maybe(
    z.object({
      pending: z.number(),
      lagMs: z.number().or(z.literal(Infinity)),
      /** Contested keys. */
      quarantined: z.number(),
      lost: z.boolean(),
      uncopied: maybe(uncopied).optional(),
      problem: maybe(text),
      cause,
    }),
  ),
  tail: maybe(
    z.object({
      backfilled: z.boolean(),
      items: z.number(),
      bytes: z.number(),
      itemsTotal: maybe(z.number()),
      itemsPerSecond: z.number(),
      lagMs: z.number().or(z.literal(Infinity)),
      lagCause: maybe(z.string().max(64)).optional(),
      auditAgeMs: maybe(z.number()).optional(),
      etaMs: maybe(z.number()),
      throttledBy: z.array(text).max(100).readonly(),
      breaker: maybe(text),
      problem: maybe(text),
      cause,
      verifiedThroughIndex: z.number(),
      parts: z.object({ all: z.number(), read: z.number(), polled: z.number() }).optional(),
      uncopied: maybe(uncopied).optional(),
    }),
  ),
});

export type OwnGateFacts = z.infer<typeof ownGateFactsSchema>;

export const problemLengthMax = 4096;

/** What each gateway adds to a report beside its evidence. */
export const gatewayFactsSchema = z.object({
  version: z.string().max(64),
  repairs: z.object({ keys: z.number(), oldestMs: z.number() }),
  /** Told by the copier alone, as the next two; null: by another gateway, or not known yet. */
  lagP99Ms: z.number().nullable(),
  heldLocks: z.number().nullable(),
  /** When the lag last exceeded its default limit. */
  lastLateMs: z.number().nullish(),
  /** What mostly caused that lag: a `LagCause`. */
  lagCause: z.string().max(64).nullish(),
  /** When the last write that bypassed the gateways was seen. */
  lastBypassMs: z.number().nullish(),
  /** The `-evidence` of a command that is making steps through this gateway. */
  evidenceMs: z.number().positive().nullish(),
  /** Keys of the rules below the prefix whose reads are compared. */
  keys: z.number().nullish(),
  /** Trouble with replication, of each rule. It names no key or service. */
  copyTroubles: z.array(z.string().max(problemLengthMax)).max(1000).nullish(),
  usedEndpoints: z.record(z.string().max(1024), z.number()),
  /** Contested keys. */
  quarantined: z.number(),
  /** The first of them. */
  contestedKeys: z.array(z.string()).max(100).optional(),
  /** Keys that were written directly at Consul, while writes went to both sides, as any gateway found. */
  bypass: z.number(),
  rehearsals: z.array(z.object({ atMs: z.number(), ok: z.boolean(), term: z.number() })).max(100),
});

export type GatewayFacts = z.infer<typeof gatewayFactsSchema>;

const writeAtConsul = z.object({ key: z.string().max(65_536), index: z.number(), deleted: z.boolean() });
export const openWriteSchema = writeAtConsul.extend({
  /** If no session holds the key after the write: the index of the last version that was seen before it, or 0. */
  freeAfterIndex: z.number().optional(),
});
const bypassWrite = writeAtConsul.extend({
  atMs: z.number(),
  /** A gateway was lost or restarted at about that time, and may have made the write. */
  isOriginUnknown: z.boolean().optional(),
});
/** What one gateway has found. Only that gateway changes it, and each change raises `revision`. */
export const bypassFindingsSchema = z.object({
  nodeId: z.string().max(64),
  revision: z.number(),
  found: z.array(bypassWrite).max(10_000).readonly(),
  open: z.array(openWriteSchema).max(10_000).readonly(),
});
export type BypassFindings = z.infer<typeof bypassFindingsSchema>;

export const rehearsalSchema = z.object({
  /** Wall clock of its end, milliseconds. */
  atMs: z.number(),
  ok: z.boolean(),
  /** The term that its cutover raised. */
  term: z.number(),
  /** What was done, or what went wrong. */
  text: z.string().max(4096),
  /** The gateway that rehearsed. A stored rehearsal may lack it. */
  by: z.string().max(256).optional(),
});

/** How a rehearsal of a cutover and a rollback went. */
export type Rehearsal = z.infer<typeof rehearsalSchema>;
