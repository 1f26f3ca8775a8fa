import type { MigrationKind, Phase } from '../../../src/state/migration/phases.ts';
import type { SubjectEvidence } from '../subjects/subject-model.ts';
import type { Histogram } from './histogram.ts';
import type { ResponseCount } from '../../../compat/wire/response-counts.ts';

// Evidence of how well a fleet answers in Consul's place, as plain JSON. Each gateway counts its own part, and nobody
// else writes it. Where two copies of a part meet, the newer one stays (`mergeSnapshots`). Parts are added up only when
// they are read (`sums.ts`). So gathering is associative, commutative and idempotent, whoever gathers from whom.
//
// Two names belong to the schema and mean less than elsewhere: `here` is the side of the gateways, as opposed to
// Consul, and `zone` is the region of the gateway that counted.

export const evidenceSchema = 'evidence/1';

export interface EvidenceSnapshot {
  readonly schema: typeof evidenceSchema;
  /** One part of each gateway, sorted by its id. */
  readonly parts: readonly EvidencePart[];
  /** Names of gateways that were asked and did not respond, sorted. What they saw is missing here. */
  readonly absent: readonly string[];
}

/** How the gateway's answer differs from Consul's. */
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
 * What a comparison finds. `access`: one side refuses, or leaves out, what the other shows to the same token. Gateways of earlier
 * releases take no evidence of a kind that they do not know: it is counted as `status`, and beside that by itself.
 */
export type MismatchKind = DifferenceKind | 'access';

export interface EvidencePart {
  readonly gateway: { readonly id: string; readonly name: string; readonly region: string };
  /** Greater with every start of the gateway: milliseconds since the epoch. */
  epoch: number;
  /** Greater with every copy of the part that is taken in one epoch. */
  seq: number;
  /** Wall clock of the gateway: when it began to count, kept across restarts, and when this copy was taken. */
  sinceMs: number;
  untilMs: number;
  /** How often the gateway was started in between. What it had not saved by then is missing here. */
  restarts: number;
  /** How keys and values are shown. One key has the same HMAC in two parts only where `secretId` is equal. */
  redaction: {
    mode: 'redacted' | 'revealed';
    secretName: string;
    /** A digest of the secret, by which it cannot be guessed. */
    secretId: string;
  };
  /** Version and hash of the rules for what comparisons leave out (measure/rules/ignore-rules.ts). */
  rules: { version: number; sha256: string };
  sampling: Sampling;
  cells: EvidenceCell[];
  scopes: ScopeEvidence[];
  timeline: TimeBucket[];
  marks: Mark[];
  samples: EvidenceSample[];
  sweeps: SweepEvidence[];
  /** Caveats that travel with the numbers, each once, in the order in which they came up. */
  notes: string[];
  // Gateways of earlier releases leave out the fields below, and tell of all time whatever window they are asked for.
  differences?: LastingDifference[];
  /** Of all rules together. */
  responses?: ResponseCount[];
  /** Only if asked for: gates do not need them. */
  subjects?: SubjectEvidence;
  probes?: ProbeEvidence[];
  /** Known only for windows that end now, and since the gateway was started. */
  distinct?: DistinctEvidence[];
}

export interface Sampling {
  /** Share of keys whose reads are compared, in percent. */
  percent: number;
  /** Share of compared reads for which Consul is also compared with itself. */
  noisePercent: number;
  /** Share of keys whose operations are all recorded and checked for linearizability. */
  linearizablePercent: number;
  /** When a difference is looked at again, counted from the first look. */
  recheckDelaysMs: number[];
  concurrencyMax: number;
  perSecondMax: number;
}

export interface CellKey {
  readonly of: MigrationKind;
  /** Prefix of the rule. */
  readonly prefix: string;
  readonly phase: Phase;
  /** Such as `kv-get`, `kv-recurse`, `health-service`. Blocking queries are counted apart, with `?index` at the end. */
  readonly endpoint: string;
}

/** A rule in one phase. Every `CellKey` names one, too. */
export type ScopeKey = Omit<CellKey, 'endpoint'>;

/** What became of the comparisons of one rule, phase and endpoint. */
export interface EvidenceCell extends CellKey {
  counts: Counts;
  /** Differences by kind. Each counts once it is known whether it was transient or persistent. */
  kinds: Record<DifferenceKind, { transient: number; persistent: number }>;
  /** Those of kind `status` that are of kind `access`. */
  access: { transient: number; persistent: number };
  /** Longest time that a difference was open, those that still are included. */
  longestOpenMs: number;
  /** How long transient differences were open: from the first look to the one that found them gone. */
  openMs: Histogram;
  /** Consul compared with itself. */
  noise: { compared: number; differed: number; kinds: Partial<Record<DifferenceKind, number>> };
  /** Differences per key (HMAC), since intervals must respect that differences cluster by key. The largest are kept. */
  clusters: Cluster[];
  /** Differences of keys that are not among `clusters`. `keys`: how many keys those are, roughly. */
  otherClusters: { keys: number; transient: number; persistent: number };
  latency: { source: Histogram; here: Histogram };
  /** Blocking queries: by how many milliseconds the gateway would have woken later, or earlier, than Consul. */
  wake: { later: Histogram; earlier: Histogram; indexSteps: number; missedWakes: number };
  /** Of `n` comparisons that are at least `ageMs` old, `open` still differed at that age. */
  ages: { readonly ageMs: number; n: number; open: number }[];
}

export interface Counts {
  /** matched + ignored + indeterminate + transient + persistent + open. Errors and dropped reads are not among them. */
  compared: number;
  matched: number;
  /** Differed only in what the rules leave out. */
  ignored: number;
  /** Consul changed while the responses were compared, or kept changing until the last look. */
  indeterminate: number;
  transient: number;
  persistent: number;
  /** Differed and are to be looked at again. */
  open: number;
  /** Reads that were to be compared and were not: the queue was full, or the response too large. */
  dropped: number;
  sourceErrors: number;
  hereErrors: number;
}

export interface Cluster {
  readonly key: string;
  transient: number;
  persistent: number;
}

/** What is counted by rule and phase, whatever the endpoint. */
export interface ScopeEvidence {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly phase: Phase;
  coverage: {
    /** Reads and writes that clients made here, sampled or not. */
    reads: number;
    writes: number;
    /** Requests that got an error of the gateway's own. Only releases up to 0.4 count them here. */
    failed: number;
    sampled: number;
    /** Reads of sampled keys that were not compared because the gateway was busy. Neither in `sampled` nor `dropped`. */
    busy: number;
    /** Reads whose responses were too large to compare. They are not in `dropped`, because no setting helps. */
    tooLarge: number;
    /** The smallest hashes of compared keys, from which `distinct.ts` estimates how many keys there were. */
    keys: number[];
  };
  /**
   * How many milliseconds the gateway's answers were behind Consul. Exact for writes that went through this fleet. Of
   * writes past it only a lower and an upper bound are known, and both are counted.
   */
  staleness: { low: Histogram; high: Histogram; exact: number; bounded: number };
  /** Reads whose response was 0, 1, 2 … 15 versions behind, and 16 or more. */
  versionsBehind: number[];
  /** Whether a write was visible t after its acknowledgement: on the own gateway, in its region, on all gateways. */
  visibility: { own: VisibilityBin[]; zone: VisibilityBin[]; all: VisibilityBin[] };
  /** How often all gateways, of the own region or of the fleet, held the same version of a key that was read. */
  agreement: { zone: Agreement; all: Agreement };
  sessions: SessionCounts;
  linearizable: { yes: number; no: number; unknown: number; operations: number };
  /** How often operations on recorded keys were out of order, and by how many milliseconds. */
  gamma: { writes: number; violations: number; badness: Histogram };
}

export interface VisibilityBin {
  readonly tMs: number;
  fresh: number;
  stale: number;
  /** The time that asking took leaves it open. */
  unknown: number;
}

export const visibilityTimesMs = [
  1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 30_000, 60_000,
] as const;

export const ageTimesMs = [60_000, 300_000, 600_000] as const;

export interface Agreement {
  asked: number;
  agreed: number;
  /** A gateway did not respond, or the key changed meanwhile. Not in `asked`. */
  unknown: number;
}

/** Checked operations, and how many of them broke the guarantee. */
export interface Guarantee {
  checked: number;
  violations: number;
}

export interface SessionCounts {
  readYourWrites: Guarantee;
  monotonicReads: Guarantee;
  /** X-Consul-Index of one question was lower than before. */
  indexRegressions: Guarantee;
  /** Of the probes that go from server to server: reads of a test write, and `?cas=` with the index of that read. */
  probeReads: Guarantee;
  probeCas: Guarantee;
  /** How often a client's record was evicted. That client's next operation could not be checked. */
  forgotten: number;
}

export type GuaranteeName = 'readYourWrites' | 'monotonicReads' | 'indexRegressions';

/** Counts of one rule in a span of time. Old spans are wider, so that days fit. */
export interface TimeBucket {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly phase: Phase;
  /** Wall clock of the gateway. */
  readonly atMs: number;
  readonly widthMs: number;
  compared: number;
  /** Comparisons that differed at the first look. */
  differed: number;
  transient: number;
  persistent: number;
  indeterminate: number;
  dropped: number;
  errors: number;
  readYourWrites: number;
  monotonicReads: number;
  indexRegressions: number;
  /** The greatest of the lower bounds of staleness, milliseconds. */
  stalenessMsMax: number;
}

export interface Mark {
  readonly atMs: number;
  readonly what: string;
  readonly detail: string;
}

export type SampleOutcome = 'open' | 'transient' | 'persistent' | 'indeterminate' | 'violation' | 'noise';

export interface EvidenceSample extends CellKey {
  readonly atMs: number;
  readonly outcome: SampleOutcome;
  /** `kind` is `status`, and the mismatch is `access`. */
  readonly isAccess?: boolean;
  /** Of outcome `violation`: the guarantee that was broken. */
  readonly kind:
    | DifferenceKind
    | 'read-your-writes'
    | 'monotonic-reads'
    | 'index-regression'
    | 'not-linearizable';
  readonly key: ShownKey;
  readonly source: SampleSide | null;
  readonly here: SampleSide | null;
  /** Names of differing entries, as HMACs unless revealed. At most 16. */
  readonly fields: readonly string[];
  readonly looks: number;
  readonly openMs: number;
}

/** A key as samples show it. `key`: in clear, only where an operator asked for it. */
export interface ShownKey {
  /** What may be shown in any case: a key's first segment, or the kind of a catalog entry. */
  readonly prefix: string;
  readonly hmac: string;
  readonly key?: string;
}

export interface SampleSide {
  readonly status: number;
  readonly length: number;
  /** Empty: the response has no such entry. */
  readonly hmac: string;
  /** ModifyIndex of a key, else X-Consul-Index. */
  readonly index: number;
  readonly flags?: string;
  /** Whether a session held the key. */
  readonly held?: boolean;
  readonly text?: string;
}

/** A comparison of all entries below a rule. */
export interface SweepEvidence {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly startedMs: number;
  readonly finishedMs: number;
  /** X-Consul-Index of Consul before the first read. All writes up to it were compared. */
  readonly throughIndex: number;
  readonly compared: number;
  readonly matched: number;
  readonly transient: number;
  readonly persistent: number;
  readonly indeterminate: number;
  /** Differed at the first look, and were not looked at again because there were too many. */
  readonly unchecked: number;
  readonly kinds: Readonly<Partial<Record<DifferenceKind, number>>>;
  readonly longestOpenMs: number;
  /** ACLs hid some entries. */
  readonly filtered: boolean;
  /** Entries that were left out, by the name of the rule. */
  readonly ignored: Readonly<Record<string, number>>;
  /** Why the comparison ended early. Empty: it did not. */
  readonly failure: string;
}

/** A client: the accessor id of its token, which is empty without one, and the address that it connects from. */
export interface ClientRef {
  readonly accessor: string;
  readonly address: string;
}

/** An entry that differed through all re-checks, or at which a client's session guarantee was broken. */
export interface LastingDifference {
  readonly of: MigrationKind;
  /** Prefix of the rule. */
  readonly prefix: string;
  /** The key or catalog entry in clear. It stays among the gateways: a report shows `key`, unless it reveals. */
  readonly name: string;
  readonly key: ShownKey;
  /** A `MismatchKind`, or the guarantee that was broken. */
  readonly kind: string;
  readonly foundBy: 'read' | 'probe' | 'sweep';
  /** When it was first and last seen. */
  readonly beganMs: number;
  seenMs: number;
  /** `unknown`: it is no longer looked at. */
  state: 'ongoing' | 'ended' | 'unknown';
  /** When the state was last found. */
  stateMs: number;
  /** Reads of clients that it affected, and the first few of these clients. */
  reads: number;
  readonly clients: ClientRef[];
}

/** The latest round of requests that a gateway made on its own behalf for a rule. They are not among the clients' reads. */
export interface ProbeEvidence {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly finishedMs: number;
  /** Distinct reads of clients that were repeated on both sides, and those of them that differed lastingly. */
  readonly repeated: number;
  readonly differed: number;
  /** Milliseconds from Consul's acknowledgement of a write until all gateways had confirmed it. */
  readonly writes: Histogram;
  /** What could not be done. Empty: nothing. */
  readonly failure: string;
}

/** The smallest hashes (see distinct.ts) of all that was seen under a rule, and of what was compared of it. */
export interface DistinctEvidence {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly requests: SeenHashes;
  readonly clients: SeenHashes;
}

export interface SeenHashes {
  readonly seen: number[];
  readonly compared: number[];
}
