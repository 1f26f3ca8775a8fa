import { z } from 'zod';
import { healthModel } from './subjects/health-model.ts';
import { subjectsModel } from './subjects/subject-model.ts';
import { usageModel } from './usage/usage-model.ts';
import { coverage, operations, run } from './model-run.ts';
import {
  count,
  share,
  ms,
  time,
  hmac,
  counts,
  bothCounts,
  rate,
  histogram,
  quantiles,
  bothQuantiles,
  type Immutable,
} from './model-values.ts';

// The definition of a report. Its types and the published JSON Schema (docs/report-schema) are made from it. Readers
// of any minor version ignore what they do not know, and names of kinds, phases, endpoints and gates may be new ones. Blocks
// that a mode does not have are absent.

export const reportSchemaName = 'readconsistency/1';
/** The minor version of reports of shadow reads. Reports of `migrate compare` do not name theirs, which is 0. */
export const reportMinor = 10;

const countedShape = {
  compared: count,
  matched: count.describe('Equal at the first look.'),
  transient: count.describe('Differed, then cleared by itself.'),
  persistent: count.describe('Differed through all re-checks with nothing changing.'),
  indeterminate: count.describe('Kept changing for as long as was looked.'),
  unchecked: count.describe('Differed at the first look; too many to look again.'),
  byKind: counts.describe(
    'Kinds of all that did not match in the end: missing, extra, value, flags, session, order, status, header, metadata-only, target-newer; access: one side refuses or hides what the other shows.',
  ),
  ignored: count.optional().describe('Differed only in what the rules ignore.'),
  open: count.optional().describe('Differed and are still to be checked again.'),
  dropped: count.optional().describe('Sampled, not compared. Not among `compared`.'),
  errors: bothCounts.optional().describe('Reads that failed. Not among `compared`.'),
  transientByKind: counts.optional(),
  longestOpenMs: ms.optional(),
};

const noise = z
  .object({ compared: count, differed: count, rate, byKind: counts })
  .meta({ id: 'noise', description: 'Source against source: what differs with no gateway involved.' });

const guarantee = z
  .object({ checked: count, violations: count, perMillion: z.number().nullable(), rate })
  .meta({ id: 'guarantee' });

const shownEntry = z
  .object({
    length: count,
    hmac,
    modifyIndex: count,
    status: count.optional(),
    flags: z.string().regex(/^\d+$/).optional(),
    held: z.boolean().optional(),
    text: z.string().optional(),
  })
  .nullable()
  .meta({ id: 'entry', description: 'null: not there.' });

const shownKey = z.object({ prefix: z.string(), hmac, key: z.string().optional() });

const sample = z
  .object({
    outcome: z.string(),
    entry: z.string(),
    mismatch: z.string(),
    key: shownKey,
    source: shownEntry,
    target: shownEntry,
    fields: z.array(z.string()),
    looks: count,
    openMs: ms,
    at: time.optional(),
    rule: z.string().optional(),
    phase: z.string().optional(),
    endpoint: z.string().optional(),
    gateway: z.string().optional(),
  })
  .meta({ id: 'sample' });

const difference = z
  .object({
    entry: z.string(),
    rule: z.string().optional(),
    key: shownKey,
    mismatch: z.string(),
    foundBy: z
      .string()
      .describe("read: a client's; probe: a repeated read; sweep: a comparison of all entries."),
    state: z.string().describe('ongoing, ended, or unknown where it is no longer looked at.'),
    beganAt: time.optional().describe('When it was first seen.'),
    lastSeenAt: time.optional(),
    endedAt: time.optional().describe('When both sides were first found equal again.'),
    reads: count.optional(),
    clients: z.array(
      z.object({
        accessor: z.string(),
        address: z.string(),
        host: z.string().optional().describe('The gateway on whose machine the client runs.'),
        description: z.string().optional(),
      }),
    ),
    gateways: z.array(z.string()),
    cause: z.object({ name: z.string(), text: z.string() }).optional().describe('The likely one.'),
  })
  .meta({ id: 'difference', description: 'An entry that differed lastingly, or broke a session guarantee.' });

const decision = z
  .object({
    answer: z.enum(['yes', 'no', 'not-yet']),
    phase: z.string().describe('The next step: `local-reads`, `swap-hosts` or `cutover`.'),
    gates: z.array(z.string()).describe('Those that stop the step.'),
    waitMs: ms
      .nullable()
      .describe('How much longer evidence is needed; null: waiting does not help, or is not needed.'),
  })
  .meta({ id: 'decision', description: 'Whether the report allows the next step.' });

const probes = z
  .object({
    finishedAt: time,
    repeated: count.describe('Distinct reads of clients, made again with the migration token.'),
    differed: count,
    writes: quantiles.describe(
      "From Consul's acknowledgement of a test write until every gateway had confirmed it.",
    ),
  })
  .meta({
    id: 'probes',
    description: "What the gateways asked on their own behalf. Not among the clients' reads.",
  });

const gateStates = ['green', 'red', 'unknown', 'off'] as const;

const gate = z
  .object({
    name: z.string(),
    title: z.string(),
    state: z.enum(gateStates),
    observed: z.string(),
    limit: z.string(),
    why: z.string().describe('What makes it so, and what would change it.'),
    waitMs: ms.optional().describe('In about how long it turns green if nothing goes wrong.'),
  })
  .meta({ id: 'gate' });

const staleness = z.object({
  low: histogram,
  high: histogram,
  exact: count,
  bounded: count.describe('Samples of which only bounds are known. A time of 1e9 has no bound.'),
  excess: count
    .optional()
    .describe('From 1.9 on a sample counts for the w reads for which it stands. This is the sum of w² − w.'),
});

export const reportModel = z.object({
  schema: z.literal(reportSchemaName),
  minor: count.optional(),
  verdict: z.object({
    result: z.enum(['equal', 'different', 'unknown']),
    reasons: z.array(z.string()),
  }),
  decision: decision.optional(),
  run,
  coverage,
  totals: z.object({
    ...countedShape,
    retries: bothCounts.optional(),
    rate: rate.describe('Differences that did not clear, per comparison.'),
    firstLook: rate
      .optional()
      .describe('Stale reads, from `histograms.staleness`. Before 1.9: what differed at the first look.'),
    noise: noise.optional(),
  }),
  prefixes: z.array(
    z.object({
      ...countedShape,
      kind: z.string(),
      prefix: z.string(),
      phase: z.string().optional(),
      upper95: share,
      rate: rate.optional(),
      keys: count.optional(),
      staleness: quantiles.optional(),
      latency: bothQuantiles.optional(),
    }),
  ),
  endpoints: z
    .array(
      z.object({
        ...countedShape,
        kind: z.string(),
        endpoint: z.string(),
        rate,
        latency: bothQuantiles,
        wake: z
          .object({ later: quantiles, earlier: quantiles, missed: count, indexSteps: z.number() })
          .optional()
          .describe(
            'Of blocking reads. From 1.9 on `later` is the time of `arrivals`, and `earlier` is empty.',
          ),
      }),
    )
    .optional(),
  gateways: z
    .array(
      z.object({
        ...countedShape,
        id: z.string(),
        name: z.string(),
        region: z.string(),
        version: z.string().optional(),
        alive: z.boolean().optional(),
        since: time,
        until: time,
        restarts: count,
        arrivals: z
          .object({ low: histogram, high: histogram })
          .optional()
          .describe('How long changes of keys and of the catalog took to reach it, at least and at most.'),
        peers: z
          .array(z.object({ name: z.string(), roundTripMs: ms, changedAt: time }))
          .optional()
          .describe('The other gateways, and when each last made a change.'),
        startedAt: time.optional().describe('Of its process. Left out by releases that count no responses.'),
        rate,
        latency: bothQuantiles,
      }),
    )
    .optional(),
  histograms: z
    .object({
      staleness,
      latency: z.object({ source: histogram, target: histogram }),
      open: histogram,
    })
    .optional(),
  staleness: z
    .object({ low: quantiles, high: quantiles })
    .optional()
    .describe(
      'How far the copy was behind in compared reads of keys, since the last write that bypassed the gateways.',
    ),
  sessions: z
    .object({
      readYourWrites: guarantee,
      monotonicReads: guarantee,
      indexRegressions: guarantee,
      forgotten: count,
    })
    .optional(),
  lin: z
    .object({ yes: count, no: count, unknown: count, operations: count, rate: rate.describe('of `no`') })
    .optional(),
  gamma: z.object({ writes: count, violations: count, rate, badness: quantiles }).optional(),
  timeline: z
    .array(
      z.object({
        at: time,
        widthMs: ms,
        kind: z.string(),
        prefix: z.string(),
        phase: z.string(),
        compared: count,
        differed: count,
        transient: count,
        persistent: count,
        indeterminate: count,
        dropped: count,
        errors: count,
        violations: count,
        stalenessMsMax: ms,
      }),
    )
    .optional(),
  marks: z
    .array(z.object({ at: time, what: z.string(), detail: z.string(), gateway: z.string() }))
    .optional(),
  responses: z
    .array(
      z.object({
        gateway: z.string(),
        kind: z.string(),
        outcome: z
          .string()
          .describe(
            'ok, an HTTP status, a DNS code, left: the client hung up, two-owners: 409 for a transaction with keys of two owners, or hidden: from the DNS token.',
          ),
        by: z.string().describe('Who made the response: gateway, consul or agent.'),
        fromMs: ms
          .nullable()
          .describe('They took at least so long: 0, 25, 50, 100 and so on. null: meant to wait.'),
        count,
      }),
    )
    .optional()
    .describe('All responses to clients, of all rules and phases. Not sampled.'),
  subjects: subjectsModel.optional(),
  health: healthModel.optional(),
  redStepGates: z
    .array(z.object({ name: z.string(), detail: z.string() }))
    .optional()
    .describe("Red gates of the next step beside the report's own. Read only if those allow the step."),
  operations: operations.optional(),
  probes: probes.optional(),
  usage: usageModel.optional(),
  differences: z.array(difference).optional(),
  samples: z.array(sample),
  gate: z.array(gate).optional(),
  notes: z.array(z.string()),
});

export type Report = Immutable<z.infer<typeof reportModel>>;
export type ReportRate = Report['totals']['rate'];
export type ReportQuantiles = NonNullable<Report['staleness']>['low'];
export type ReportHistogram = NonNullable<Report['histograms']>['open'];
export type ReportSample = Report['samples'][number];
export type ReportDifference = NonNullable<Report['differences']>[number];
export type Gate = NonNullable<Report['gate']>[number];
export type GateState = Gate['state'];
export type Guarantee = NonNullable<Report['sessions']>['readYourWrites'];
export type Counted = Pick<Report['totals'], keyof typeof countedShape>;
export type RunFactsOperations = NonNullable<Report['operations']>;
