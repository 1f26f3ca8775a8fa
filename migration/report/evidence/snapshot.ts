import { z } from 'zod';
import { phases } from '../../../src/state/migration/phases.ts';
import { subjectEvidenceSchema } from '../subjects/subject-model.ts';
import { zeroOf } from './counters.ts';

// Evidence of how well a fleet responds in Consul's place, as plain JSON. Each gateway counts its own part, and nobody
// else writes it. Parts are added up only when they are read (`sums.ts`), so they can be gathered in any order.
//
// In the schema, `here` is the side of the gateways, as opposed to Consul.
//
// A counter with a default is missing in the stored evidence of some old release (../shadow/upgrade-evidence.ts).

export const evidenceSchema = 'evidence/1';

export interface EvidenceSnapshot {
  readonly schema: typeof evidenceSchema;
  /** One part of each gateway, sorted by its id. */
  readonly parts: readonly EvidencePart[];
  /** Names of gateways that were asked and did not respond, sorted. What they saw is missing here. */
  readonly absent: readonly string[];
}

export function snapshotOf(parts: readonly EvidencePart[], absent: readonly string[]): EvidenceSnapshot {
  const sorted = parts.toSorted((x, y) => (x.gateway.id < y.gateway.id ? -1 : 1));
  return { schema: evidenceSchema, parts: sorted, absent: absent.toSorted() };
}

/** How the gateway's response differs from Consul's. */
export const differenceKinds = [
  /** Only Consul has the entry. */
  'missing',
  /** Only the gateway has the entry. */
  'extra',
  'value',
  'flags',
  'session',
  /** The entries are the same, in another order than the one that Consul promises. */
  'order',
  /** The HTTP status, or the Status of a health check. */
  'status',
  /** A response header that clients use. */
  'header',
  /** The content is the same, and an index of the entry is not. */
  'metadata-only',
  /** The gateway shows a newer version than Consul has, for instance after Consul restored a snapshot. */
  'target-newer',
] as const;

export type DifferenceKind = (typeof differenceKinds)[number];

/**
 * What a comparison finds. `access`: one side refuses, or leaves out, what the other shows to the same token. It is
 * counted as `status`, and beside that by itself.
 */
export type MismatchKind = DifferenceKind | 'access';

export const count = z.number().min(0);
export const text = z.string().max(64 * 1024);
const rule = {
  of: z.enum(['kv', 'catalog']),
  /** Prefix of the rule. */
  prefix: text,
};
const scope = { ...rule, phase: z.enum(phases) };

const cellKey = z.object({
  ...scope,
  /** Such as `kv-get`, `kv-recurse`, `health-service`. Blocking queries are counted apart, with `?index` at the end. */
  endpoint: text,
});
export type CellKey = z.infer<typeof cellKey>;
/** A rule in one phase. Every `CellKey` names one, too. */
export type ScopeKey = Omit<CellKey, 'endpoint'>;

const histogram = z.object({
  count,
  sum: count,
  max: count,
  zero: count,
  buckets: z.array(z.tuple([z.int(), count])).max(2_000),
});

const byOutcome = z.object({ transient: count, persistent: count });
const guarantee = z.object({ checked: count, violations: count });
/** Checked operations, and how many of them broke the guarantee. */
export type Guarantee = z.infer<typeof guarantee>;

const counts = z.object({
  /** matched + ignored + indeterminate + transient + persistent + open. Errors and dropped reads are not among them. */
  compared: count,
  matched: count,
  /** Differed only in what the rules leave out. */
  ignored: count,
  /** Consul changed while the responses were compared, or kept changing until the last look. */
  indeterminate: count,
  transient: count,
  persistent: count,
  /** Differed and are to be looked at again. */
  open: count,
  /** Reads that were to be compared and were not: the queue was full, or the response too large. */
  dropped: count,
  sourceErrors: count,
  hereErrors: count,
});

export const cellCounts = z.object({
  counts,
  /** Differences by kind. Each counts once it is known whether it was transient or persistent. */
  kinds: z.record(z.enum(differenceKinds), byOutcome),
  /** Those of kind `status` that are of kind `access`. */
  access: byOutcome.default({ transient: 0, persistent: 0 }),
  /** Longest time that a difference was open, those that still are included. */
  longestOpenMs: count,
  /** How long transient differences were open: from the first look to the one that found them gone. */
  openMs: histogram,
  /** Consul compared with itself. */
  noise: z.object({
    compared: count,
    differed: count,
    kinds: z.partialRecord(z.enum(differenceKinds), count),
  }),
  /** Differences per key (HMAC), since intervals must respect that differences cluster by key. The largest are kept. */
  clusters: z.array(byOutcome.extend({ key: text })).max(1_000),
  /** Differences of keys that are not among `clusters`. `keys`: how many keys those are, roughly. */
  otherClusters: byOutcome.extend({ keys: count }),
  latency: z.object({ source: histogram, here: histogram }),
  /** The counts for blocking queries. */
  wake: z.object({ indexSteps: count, missedWakes: count }),
});
const cell = cellKey.extend(cellCounts.shape);
/** What became of the comparisons of one rule, phase and endpoint. */
export type EvidenceCell = z.infer<typeof cell>;

const sessions = z.object({
  readYourWrites: guarantee,
  monotonicReads: guarantee,
  /** X-Consul-Index of one question was lower than before. */
  indexRegressions: guarantee,
  /** How often a client's record was evicted. That client's next operation could not be checked. */
  forgotten: count,
});
export type SessionCounts = z.infer<typeof sessions>;
export type GuaranteeName = 'readYourWrites' | 'monotonicReads' | 'indexRegressions';

const bounds = z.object({ low: histogram, high: histogram });
/**
 * By how many milliseconds reads were behind, at least and at most. A sample counts in the histograms for the w reads for which it
 * stands, and once in `exact` or `bounded`. `excess` is the sum of w² − w, which tells how much the weights widen an interval.
 */
const behind = bounds.extend({ exact: count, bounded: count, excess: count.default(0) });

export const scopeCounts = z.object({
  coverage: z.object({
    /** Reads and writes that clients made at this gateway, sampled or not. */
    reads: count,
    writes: count,
    /** Those of `reads` that could be drawn at random. Stored evidence of releases up to 0.8 has none. */
    drawable: count.default(0),
    sampled: count,
    /** The smallest hashes of compared keys, from which `distinct.ts` estimates how many keys there were. */
    keys: z.array(count).max(1_000),
    /** Sampled reads that were not compared because the gateway was busy. Neither in `sampled` nor `dropped`. */
    busy: count.default(0),
    /** Reads whose responses were too large to compare. They are not in `dropped`, because no setting helps. */
    tooLarge: count.default(0),
    /** Requests that got an error of the gateway's own. Only stored evidence of releases up to 0.4 has them here. */
    failed: count.default(0),
  }),
  /** The gateway's copy in compared reads of keys, also in those that Consul has served. The gate judges it. */
  staleness: behind,
  /** All sampled reads, as clients got them. */
  staleReads: behind.default(() => zeroOf(behind)),
  /** How long changes took to reach this gateway, at least and at most. */
  arrivals: bounds.default(() => zeroOf(bounds)),
  sessions,
  linearizable: z.object({ yes: count, no: count, unknown: count, operations: count }),
  /** How often operations on recorded keys were out of order, and by how many milliseconds. */
  gamma: z.object({ writes: count, violations: count, badness: histogram }),
});
const scopeEvidence = z.object({ ...scope, ...scopeCounts.shape });
/** What is counted by rule and phase, whatever the endpoint. */
export type ScopeEvidence = z.infer<typeof scopeEvidence>;

export const bucketCounts = z.object({
  compared: count,
  /** Comparisons that differed at the first look. */
  differed: count,
  transient: count,
  persistent: count,
  indeterminate: count,
  dropped: count,
  errors: count,
  readYourWrites: count,
  monotonicReads: count,
  indexRegressions: count,
  /** The greatest of the lower bounds of staleness, milliseconds. */
  stalenessMsMax: count,
});
const bucket = z.object({ ...scope, atMs: count, widthMs: count, ...bucketCounts.shape });
/** Counts of one rule in a span of time, by the gateway's wall clock. Old spans are wider, so that days fit. */
export type TimeBucket = z.infer<typeof bucket>;

const side = z.object({
  status: count,
  length: count,
  /** Empty: the response has no such entry. */
  hmac: text,
  /** ModifyIndex of a key, else X-Consul-Index. */
  index: count,
  flags: z.exactOptional(z.string().regex(/^\d+$/)),
  /** Whether a session held the key. */
  held: z.exactOptional(z.boolean()),
  text: z.exactOptional(text),
});
export type SampleSide = z.infer<typeof side>;

const shownKey = z.object({
  /** What may be shown in any case: a key's first segment, or the kind of a catalog entry. */
  prefix: text,
  hmac: text,
  key: z.exactOptional(text),
});
/** A key as samples show it. `key`: in clear, only where an operator asked for it. */
export type ShownKey = z.infer<typeof shownKey>;

const sample = z.object({
  ...cellKey.shape,
  atMs: count,
  outcome: z.enum(['open', 'transient', 'persistent', 'indeterminate', 'violation', 'noise']),
  /** For the outcome `violation`: the guarantee that was broken. */
  kind: z.enum([
    ...differenceKinds,
    'read-your-writes',
    'monotonic-reads',
    'index-regression',
    'not-linearizable',
  ]),
  /** `kind` is `status`, and the mismatch is `access`. */
  isAccess: z.exactOptional(z.boolean()),
  key: shownKey,
  source: side.nullable(),
  here: side.nullable(),
  /** Names of differing entries, as HMACs unless revealed. At most 16. */
  fields: z.array(text).max(64).readonly(),
  looks: count,
  openMs: count,
});
export type EvidenceSample = z.infer<typeof sample>;
export type SampleOutcome = EvidenceSample['outcome'];

const sweep = z.object({
  ...rule,
  startedMs: count,
  finishedMs: count,
  /** X-Consul-Index of Consul before the first read. All writes up to it were compared. */
  throughIndex: count,
  compared: count,
  matched: count,
  transient: count,
  persistent: count,
  indeterminate: count,
  /** Differed at the first look, and were not looked at again because there were too many. */
  unchecked: count,
  kinds: z.partialRecord(z.enum(differenceKinds), count),
  longestOpenMs: count,
  /** ACLs hid some entries. */
  filtered: z.boolean(),
  /** Entries that were left out, by the name of the rule. */
  ignored: z.record(text, count),
  /** Why the comparison ended early. Empty: it did not. */
  failure: text,
});
/** A comparison of all entries below a rule. */
export type SweepEvidence = z.infer<typeof sweep>;

const client = z.object({ accessor: text, address: text });
/** A client: the accessor id of its token, which is empty without one, and the address that it connects from. */
export type ClientRef = z.infer<typeof client>;

const difference = z.object({
  ...rule,
  /** The key or catalog entry in clear. It stays among the gateways: a report shows `key`, unless it reveals. */
  name: text,
  key: shownKey,
  /** A `MismatchKind`, or the guarantee that was broken. */
  kind: text,
  foundBy: z.enum(['read', 'probe', 'sweep']),
  /** When it was first and last seen. */
  beganMs: count,
  seenMs: count,
  /** `unknown`: it is no longer looked at. */
  state: z.enum(['ongoing', 'ended', 'unknown']),
  /** When the state was last found. */
  stateMs: count,
  /** Reads of clients that it affected, and the first few of these clients. */
  reads: count,
  clients: z.array(client).max(64),
});
/** An entry that differed through all re-checks, or at which a client's session guarantee was broken. */
export type LastingDifference = z.infer<typeof difference>;

const probe = z.object({
  ...rule,
  finishedMs: count,
  /** Distinct reads of clients that were repeated on both sides, and those of them that differed lastingly. */
  repeated: count,
  differed: count,
  /** Milliseconds from Consul's acknowledgement of a write until all gateways had confirmed it. */
  writes: histogram,
  /** What could not be done. Empty: nothing. */
  failure: text,
});
/** The latest round of requests that a gateway made on its own behalf for a rule. They are not among the clients' reads. */
export type ProbeEvidence = z.infer<typeof probe>;

const responses = z.exactOptional(
  z.array(z.object({ kind: text, outcome: text, by: text, fromMs: count.nullable(), count })).max(20_000),
);

const seenHashes = z.object({ seen: z.array(count).max(1_000), compared: z.array(count).max(1_000) });

const sampling = z.object({
  /** The highest share of reads that are compared, in percent. */
  percent: count,
  /** Share of compared reads for which Consul is also compared with itself. */
  noisePercent: count,
  /** Share of keys whose operations are all recorded and checked for linearizability. */
  linearizablePercent: count,
  /** When a difference is looked at again, counted from the first look. */
  recheckDelaysMs: z.array(count).max(16),
  concurrencyMax: count,
  perSecondMax: count,
});
export type Sampling = z.infer<typeof sampling>;

const mark = z.object({ atMs: count, what: text, detail: text });
export type Mark = z.infer<typeof mark>;

const distinct = z.object({ ...rule, requests: seenHashes, clients: seenHashes });
/** The smallest hashes (see distinct.ts) of all that was seen under a rule, and of what was compared of it. */
export type DistinctEvidence = z.infer<typeof distinct>;

export const partSchema = z.object({
  gateway: z.object({ id: text, name: text, region: text }),
  /** Greater with every start of the gateway: milliseconds since the epoch. */
  epoch: count,
  /** Greater with every copy of the part that is taken in one epoch. */
  seq: count,
  /** Wall clock of the gateway: when it began to count, kept across restarts, and when this copy was taken. */
  sinceMs: count,
  untilMs: count,
  /** How often the gateway was started in between. What it had not saved by then is missing here. */
  restarts: count,
  /** How keys and values are shown. One key has the same HMAC in two parts only where `secretId` is equal. */
  redaction: z.object({
    mode: z.enum(['redacted', 'revealed']),
    secretName: text,
    /** A digest of the secret, by which it cannot be guessed. */
    secretId: text,
  }),
  /** Version and hash of the rules for what comparisons leave out (measure/rules/ignore-rules.ts). */
  rules: z.object({ version: count, sha256: text }),
  sampling,
  cells: z.array(cell).max(2_000),
  scopes: z.array(scopeEvidence).max(2_000),
  timeline: z.array(bucket).max(10_000),
  marks: z.array(mark).max(2_000),
  samples: z.array(sample).max(5_000),
  sweeps: z.array(sweep).max(1_000),
  /** Caveats that travel with the numbers, each once, in the order in which they came up. */
  notes: z.array(text).max(1_000),
  /** The other gateways, and when each last told a change. */
  peers: z.exactOptional(z.array(z.object({ name: text, roundTripMs: count, changedMs: count })).max(10_000)),
  /** The responses under all rules together. */
  responses,
  /** Only if asked for: gates do not need them. */
  subjects: z.exactOptional(subjectEvidenceSchema),
  differences: z.array(difference).max(1_000),
  probes: z.array(probe).max(1_000),
  /** Known only for windows that end now, and since the gateway was started. */
  distinct: z.exactOptional(z.array(distinct).max(2_000)),
});
export type EvidencePart = z.infer<typeof partSchema>;

export const periodsSchema = z.array(
  z.object({ fromMs: count, toMs: count, cells: z.array(cell), scopes: z.array(scopeEvidence), responses }),
);
