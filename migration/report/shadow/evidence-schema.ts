import { z } from 'zod';
import { ageTimesMs, differenceKinds, visibilityTimesMs, type EvidencePart } from '../evidence/snapshot.ts';
import type { SavedPeriod } from '../evidence/periods.ts';
import { phases } from '../../../src/state/migration/phases.ts';
import { subjectEvidenceSchema } from '../subjects/subject-model.ts';

// Parts of evidence come from other gateways and from disk, so their shape is checked before they are added up.

const count = z.number().min(0);
const text = z.string().max(64 * 1024);
const scope = { of: z.enum(['kv', 'catalog']), prefix: text, phase: z.enum(phases) };

const histogram = z.object({
  count,
  sum: count,
  max: count,
  zero: count,
  buckets: z.array(z.tuple([z.int(), count])).max(2_000),
});

const byOutcome = z.object({ transient: count, persistent: count });
const guarantee = z.object({ checked: count, violations: count });
/** Older gateways do not count it. */
const laterGuarantee = guarantee.default(() => ({ checked: 0, violations: 0 }));
const agreement = z.object({ asked: count, agreed: count, unknown: count });
const bins = z
  .array(z.object({ tMs: count, fresh: count, stale: count, unknown: count }))
  .length(visibilityTimesMs.length);

const cell = z.object({
  ...scope,
  endpoint: text,
  counts: z.object({
    compared: count,
    matched: count,
    ignored: count,
    indeterminate: count,
    transient: count,
    persistent: count,
    open: count,
    dropped: count,
    sourceErrors: count,
    hereErrors: count,
  }),
  kinds: z.record(z.enum(differenceKinds), byOutcome),
  // Older gateways do not count it.
  access: byOutcome.default({ transient: 0, persistent: 0 }),
  longestOpenMs: count,
  openMs: histogram,
  noise: z.object({
    compared: count,
    differed: count,
    kinds: z.partialRecord(z.enum(differenceKinds), count),
  }),
  clusters: z.array(z.object({ key: text, transient: count, persistent: count })).max(1_000),
  otherClusters: z.object({ keys: count, transient: count, persistent: count }),
  latency: z.object({ source: histogram, here: histogram }),
  wake: z.object({ later: histogram, earlier: histogram, indexSteps: count, missedWakes: count }),
  ages: z.array(z.object({ ageMs: count, n: count, open: count })).length(ageTimesMs.length),
});

const scopeEvidence = z.object({
  ...scope,
  coverage: z.object({
    reads: count,
    writes: count,
    sampled: count,
    keys: z.array(count).max(1_000),
    // Older gateways do not count these three.
    busy: count.default(0),
    tooLarge: count.default(0),
    failed: count.default(0),
  }),
  staleness: z.object({ low: histogram, high: histogram, exact: count, bounded: count }),
  versionsBehind: z.array(count).max(64),
  visibility: z.object({ own: bins, zone: bins, all: bins }),
  agreement: z.object({ zone: agreement, all: agreement }),
  sessions: z.object({
    readYourWrites: guarantee,
    monotonicReads: guarantee,
    indexRegressions: guarantee,
    probeReads: laterGuarantee,
    probeCas: laterGuarantee,
    forgotten: count,
  }),
  linearizable: z.object({ yes: count, no: count, unknown: count, operations: count }),
  gamma: z.object({ writes: count, violations: count, badness: histogram }),
});

const bucket = z.object({
  ...scope,
  atMs: count,
  widthMs: count,
  compared: count,
  differed: count,
  transient: count,
  persistent: count,
  indeterminate: count,
  dropped: count,
  errors: count,
  readYourWrites: count,
  monotonicReads: count,
  indexRegressions: count,
  stalenessMsMax: count,
});

const side = z.object({
  status: count,
  length: count,
  hmac: text,
  index: count,
  flags: z.exactOptional(z.string().regex(/^\d+$/)),
  held: z.exactOptional(z.boolean()),
  text: z.exactOptional(text),
});

const shownKey = z.object({ prefix: text, hmac: text, key: z.exactOptional(text) });

const sample = z.object({
  ...scope,
  endpoint: text,
  atMs: count,
  outcome: z.enum(['open', 'transient', 'persistent', 'indeterminate', 'violation', 'noise']),
  kind: z.enum([
    ...differenceKinds,
    'read-your-writes',
    'monotonic-reads',
    'index-regression',
    'not-linearizable',
  ]),
  isAccess: z.exactOptional(z.boolean()),
  key: shownKey,
  source: side.nullable(),
  here: side.nullable(),
  fields: z.array(text).max(64),
  looks: count,
  openMs: count,
});

const sweep = z.object({
  of: scope.of,
  prefix: text,
  startedMs: count,
  finishedMs: count,
  throughIndex: count,
  compared: count,
  matched: count,
  transient: count,
  persistent: count,
  indeterminate: count,
  unchecked: count,
  kinds: z.partialRecord(z.enum(differenceKinds), count),
  longestOpenMs: count,
  filtered: z.boolean(),
  ignored: z.record(text, count),
  failure: text,
});

const rule = { of: scope.of, prefix: text };

const difference = z.object({
  ...rule,
  name: text,
  key: shownKey,
  kind: text,
  foundBy: z.enum(['read', 'probe', 'sweep']),
  beganMs: count,
  seenMs: count,
  state: z.enum(['ongoing', 'ended', 'unknown']),
  stateMs: count,
  reads: count,
  clients: z.array(z.object({ accessor: text, address: text })).max(64),
});

const probe = z.object({
  ...rule,
  finishedMs: count,
  repeated: count,
  differed: count,
  writes: histogram,
  failure: text,
});

const responses = z.exactOptional(
  z.array(z.object({ kind: text, outcome: text, by: text, fromMs: count.nullable(), count })).max(20_000),
);

const seenHashes = z.object({ seen: z.array(count).max(1_000), compared: z.array(count).max(1_000) });

export const partSchema: z.ZodType<EvidencePart> = z.object({
  gateway: z.object({ id: text, name: text, region: text }),
  epoch: count,
  seq: count,
  sinceMs: count,
  untilMs: count,
  restarts: count,
  redaction: z.object({ mode: z.enum(['redacted', 'revealed']), secretName: text, secretId: text }),
  rules: z.object({ version: count, sha256: text }),
  sampling: z.object({
    percent: count,
    noisePercent: count,
    linearizablePercent: count,
    recheckDelaysMs: z.array(count).max(16),
    concurrencyMax: count,
    perSecondMax: count,
  }),
  cells: z.array(cell).max(2_000),
  scopes: z.array(scopeEvidence).max(2_000),
  timeline: z.array(bucket).max(10_000),
  marks: z.array(z.object({ atMs: count, what: text, detail: text })).max(2_000),
  samples: z.array(sample).max(5_000),
  sweeps: z.array(sweep).max(1_000),
  notes: z.array(text).max(1_000),
  responses,
  subjects: z.exactOptional(subjectEvidenceSchema),
  differences: z.exactOptional(z.array(difference).max(1_000)),
  probes: z.exactOptional(z.array(probe).max(1_000)),
  distinct: z.exactOptional(
    z.array(z.object({ ...rule, requests: seenHashes, clients: seenHashes })).max(2_000),
  ),
});

/** Throws a ZodError that says what is wrong. */
export function parsePart(value: unknown): EvidencePart {
  return partSchema.parse(value);
}

const periodsSchema = z.array(
  z.object({ fromMs: count, toMs: count, cells: z.array(cell), scopes: z.array(scopeEvidence), responses }),
);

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
