import { z } from 'zod';
import { count, ms, time, counts, bothCounts } from './model-values.ts';

// The parts of a report that say how it was made, what it covers, and in what state the fleet was.

const side = z
  .object({ address: z.string(), datacenter: z.string(), node: z.string(), version: z.string() })
  .meta({ id: 'side' });

const override = z
  .object({
    of: z.string(),
    prefix: z.string(),
    phase: z.string(),
    at: time,
    by: z.string(),
    reason: z.string(),
    gates: z.array(z.string()),
  })
  .meta({ id: 'override' });

const rulePhase = z
  .object({
    of: z.string(),
    prefix: z.string(),
    phase: z.string(),
    step: count,
    term: count,
    since: time,
    reason: z.string(),
  })
  .meta({ id: 'rulePhase' });

const window = z
  .object({
    kind: z
      .string()
      .describe('current: since the last restart, as gates judge it; chosen: by -since or -from.'),
    evidenceMs: ms.optional().describe('The evidence that the operator asked for, in place of the default.'),
    restarts: z.array(
      z.object({
        rule: z.object({ of: z.string(), prefix: z.string() }).optional().describe('Left out: all rules.'),
        at: time,
        by: z.string(),
        reason: z.string(),
      }),
    ),
  })
  .meta({ id: 'window' });

const comparedShare = z.object({ seen: count, compared: count }).meta({ id: 'comparedShare' });

export const run = z.object({
  id: z.string().min(1),
  mode: z.enum(['sweep', 'shadow']),
  trial: z
    .boolean()
    .optional()
    .describe('Made by `grapevine try`: writes were only forwarded, and no step is judged.'),
  startedAt: time,
  finishedAt: time,
  durationMs: ms,
  window: window.optional(),
  tool: z.object({ name: z.string(), version: z.string() }),
  source: side,
  target: side,
  sourceId: z.string().optional(),
  timeline: count.optional().describe("How often Consul's history was replaced by another one."),
  phases: z.array(rulePhase).optional(),
  scope: z
    .object({ of: z.string(), prefix: z.string() })
    .optional()
    .describe('The one rule that this is about.'),
  sampling: z.object({
    kind: z.string(),
    percent: z.number().optional(),
    noisePercent: z.number().optional(),
    linearizablePercent: z.number().optional(),
  }),
  reads: z.string().describe('How one comparison is made.'),
  recheck: z.object({ delaysMs: z.array(ms), resetsMax: count.optional() }),
  rules: z.object({
    version: count,
    sha256: z.string(),
    names: z.array(z.string()).optional(),
  }),
  redaction: z.object({
    mode: z.enum(['redacted', 'revealed']),
    secret: z.string().describe("The secret's name, never the secret."),
    secretId: z.string().optional().describe('Keys of two reports correlate where this is equal.'),
  }),
  load: z.object({ readsPerSecond: z.number().min(0), writesPerSecond: z.number().min(0) }).optional(),
  clockSkewMsMax: ms.nullable().optional().describe('Bound of what wall clocks differ; null: not known.'),
  overrides: z.array(override).optional(),
});

const sweep = z
  .object({
    of: z.string(),
    prefix: z.string(),
    startedAt: time,
    finishedAt: time,
    throughIndex: count,
    compared: count,
    persistent: count,
    transient: count,
    indeterminate: count,
    unchecked: count,
    filtered: z.boolean(),
    failure: z.string(),
  })
  .meta({ id: 'sweep', description: 'The latest full comparison of a rule, both ways.' });

export const coverage = z.object({
  kv: z.boolean(),
  catalog: z.boolean(),
  prefixes: z.array(z.string()),
  leaves: count.optional(),
  seen: z.object({ source: counts, target: counts }).optional(),
  bytes: bothCounts.optional(),
  ignored: counts.optional(),
  filteredByAcl: z.object({ source: z.boolean(), target: z.boolean() }).optional(),
  reads: count.optional(),
  writes: count.optional(),
  failed: count
    .optional()
    .describe(
      "Requests of clients that got an error of the gateway's own, such as that Consul did not respond.",
    ),
  sampled: count.optional(),
  sampledByName: count
    .optional()
    .describe('Those of `reads` of which a release up to 0.8 sampled only some names.'),
  tooLarge: count
    .optional()
    .describe('Reads whose responses were too large to compare. They do not count as dropped.'),
  busy: count
    .optional()
    .describe('Drawn reads that were not looked at because the gateway was busy: none of `sampled`.'),
  keys: count.optional().describe('Distinct compared keys, estimated.'),
  shares: z
    .object({
      requests: comparedShare.optional(),
      clients: comparedShare.optional(),
      keys: comparedShare.optional(),
    })
    .optional()
    .describe('How many distinct ones there were, and were compared. Estimated above 128.'),
  gateways: count.optional(),
  hosts: z
    .object({ swapped: count, direct: count.nullable() })
    .optional()
    .describe("Light agents, and Consul's client agents; null: not known."),
  absent: z
    .array(z.string())
    .optional()
    .describe('Gateways that were asked for their evidence and did not answer.'),
  continuousMs: ms.optional().describe('How long, up to the end, without a gap in comparing.'),
  sweeps: z.array(sweep).optional(),
});

export const operations = z
  .object({
    repairQueue: z.object({ length: count, oldestMs: ms }).nullable(),
    tailLagP99Ms: ms.nullable(),
    lastLateAt: time.optional().describe('When the lag last exceeded 5 s.'),
    lagCause: z
      .string()
      .optional()
      .describe('What mostly caused that lag: `core`, `bound`, `consul` or `link`.'),
    copyTroubles: z
      .array(z.string())
      .nullable()
      .optional()
      .describe('What is wrong with replication from Consul, rule by rule.'),
    bypassWrites: count.nullable(),
    lastBypassAt: time.optional().describe('When the last of them was seen.'),
    bypassWindowMs: ms.optional().describe('For how long each of them counts. Left out: ten minutes.'),
    lastSwapAt: time.optional().describe('When the newest light agent first attached.'),
    bypassed: z
      .array(z.object({ key: z.string(), at: time, deleted: z.boolean() }))
      .optional()
      .describe('The latest writes that bypassed the gateways, the newest first. Only in a revealed report.'),
    contested: z
      .object({ count, keys: z.array(z.string()).describe('Some of them. Only in a revealed report.') })
      .optional()
      .describe('Keys that were written directly at Consul after their cutover.'),
    heldLocks: count.nullable(),
    unsupportedCalls: count.nullable(),
    changedSinceSweep: count
      .nullable()
      .describe('Keys that changed since they were last swept, deleted ones too; null: not known.'),
    rehearsals: z.array(z.object({ of: z.string(), prefix: z.string(), term: count, at: time })).nullable(),
    terms: z
      .array(z.object({ gateway: z.string(), of: z.string(), prefix: z.string(), term: count }))
      .nullable()
      .describe('What each gateway has applied.'),
  })
  .meta({ id: 'operations', description: 'What the gates ask beside comparisons; null: not known.' });
