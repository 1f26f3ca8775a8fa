import { addHash, hashOfDigest } from './distinct.ts';
import { addValue } from './histogram.ts';
import { LastingDifferences, type DifferenceRef, type Sighting } from './lasting-differences.ts';
import { Periods, type SavedPeriod } from './periods.ts';
import { otherPrefixes, Rows, trimClusters } from './rows.ts';
import { Samples } from './samples.ts';
import type {
  CellKey,
  MismatchKind,
  EvidenceCell,
  EvidencePart,
  EvidenceSample,
  GuaranteeName,
  LastingDifference,
  Mark,
  ProbeEvidence,
  Sampling,
  ScopeEvidence,
  ScopeKey,
  SweepEvidence,
} from './snapshot.ts';
import { CountsByTime, emptied } from './counts-by-time.ts';
import { allTime, isSameRule, restartedMs, type EvidenceWindow, type RuleRef } from './window.ts';
import type { ResponseCount } from '../../../compat/wire/response-counts.ts';
import { isCompared } from '../../../src/state/migration/phases.ts';

export interface EvidenceIdentity {
  readonly gateway: EvidencePart['gateway'];
  readonly rules: EvidencePart['rules'];
  readonly redaction: EvidencePart['redaction'];
  readonly sampling: Sampling;
}

/** The bounds of a time that `many` changes or reads have in common. */
export interface Delay {
  readonly at: ScopeKey;
  readonly lowMs: number;
  readonly highMs: number;
  readonly many: number;
}

export type Settled = 'transient' | 'persistent' | 'indeterminate';

const marksMax = 512;
const sweepsMax = 64;
const notesMax = 64;
const crowdedNote = `There were more rules and endpoints than are kept apart: the rest is under ${otherPrefixes}.`;

/**
 * Counts what one gateway observes. Beyond the bounds things are counted together, and a note says so. Times are
 * arguments: `atMs` is wall clock and only tells which part of the timeline an event belongs to, durations are measured
 * by the caller. Counts go to the current period, which `advance` moves on.
 */
export class Evidence {
  readonly #gateway: EvidencePart['gateway'];
  readonly #rules: EvidencePart['rules'];
  #periods: Periods;
  #differences = new LastingDifferences([]);
  #probes: ProbeEvidence[] = [];
  #timeline = new CountsByTime([]);
  #samples = new Samples([]);
  #marks: Mark[] = [];
  readonly #notes = new Set<string>();
  #sweeps: SweepEvidence[] = [];
  readonly #sampling: Sampling;
  #redaction: EvidencePart['redaction'];
  #epoch: number;
  #sinceMs: number;
  #restarts = 0;
  #seq = 0;

  constructor({ gateway, rules, redaction, sampling }: EvidenceIdentity, nowMs: number) {
    this.#gateway = gateway;
    this.#rules = rules;
    this.#redaction = redaction;
    this.#sampling = sampling;
    this.#epoch = this.#sinceMs = nowMs;
    this.#periods = new Periods(nowMs);
  }

  /**
   * Continues from the part that was saved last, in a later epoch. What this object has counted until now is discarded. Differences
   * that were open in that part are indeterminate, since nobody saw how they ended.
   */
  resume(saved: EvidencePart, periods: readonly SavedPeriod[]): void {
    this.#periods = new Periods(this.#epoch, periods);
    this.#epoch = Math.max(this.#epoch, saved.epoch + 1);
    this.#sinceMs = saved.sinceMs;
    this.#restarts = saved.restarts + 1;
    const { timeline, samples, marks, notes, sweeps, rules, redaction, differences, probes } =
      structuredClone(saved);
    this.#differences = new LastingDifferences(differences);
    this.#probes = probes;
    this.#timeline = new CountsByTime(timeline);
    this.#samples = new Samples(samples);
    this.#marks = marks;
    this.#sweeps = sweeps;
    for (const { counts } of this.#periods.saved(this.#epoch).flatMap(({ cells }) => cells)) {
      counts.indeterminate += counts.open;
      counts.open = 0;
    }
    for (const note of notes) this.note(note);
    this.note('A gateway was restarted: what it saw since it last stored its counts is missing.');
    if (redaction.secretId !== this.#redaction.secretId) {
      this.note(
        'The secret of redaction changed during the window: keys of before and after do not correlate.',
      );
    }
    if (rules.sha256 !== this.#rules.sha256) {
      this.note('The rules by which differences are ignored changed during the window.');
    }
  }

  // Time

  /** To be called a few times a second, and after a window was restarted. */
  advance(nowMs: number, restartsMs: readonly number[]): void {
    this.#periods.advance(nowMs, restartsMs);
  }

  /** Ends the current period, so that a window can end exactly here. Returns its end. */
  split(nowMs: number): number {
    return this.#periods.split(nowMs);
  }

  /** All periods, for saving. They are not copied. */
  periods(nowMs: number): readonly SavedPeriod[] {
    return this.#periods.saved(nowMs);
  }

  // Comparisons

  /**
   * The timestamp of a read that is compared later. The result counts in the period of the read. So a window has no comparison
   * without its read, and no difference from an earlier read.
   */
  stamp(nowMs: number): number {
    return this.#periods.stamp(nowMs);
  }

  /** `ignored`: the responses differed only in what the rules leave out. */
  matched(at: CellKey, readMs: number, how: 'matched' | 'ignored' = 'matched'): void {
    this.#compared(at, readMs).counts[how] += 1;
  }

  /** Consul changed while the responses were compared. */
  indeterminate(at: CellKey, readMs: number): void {
    this.#compared(at, readMs).counts.indeterminate += 1;
    this.#timeline.at(at, readMs).indeterminate += 1;
  }

  /** The responses differed at the first look. `settled` tells what became of the difference. */
  opened(at: CellKey, readMs: number): void {
    this.#compared(at, readMs).counts.open += 1;
    this.#timeline.at(at, readMs).differed += 1;
  }

  stillOpen(at: CellKey, openMs: number, readMs: number): void {
    const cell = this.#periods.at(readMs).cell(at);
    cell.longestOpenMs = Math.max(cell.longestOpenMs, openMs);
  }

  settled(
    at: CellKey,
    kind: MismatchKind,
    outcome: Settled,
    keyHmac: string,
    openMs: number,
    readMs: number,
  ): void {
    const cell = this.#periods.at(readMs).cell(at);
    cell.counts.open -= 1;
    cell.counts[outcome] += 1;
    cell.longestOpenMs = Math.max(cell.longestOpenMs, openMs);
    this.#timeline.at(at, readMs)[outcome] += 1;
    if (outcome === 'indeterminate') return;
    cell.kinds[kind === 'access' ? 'status' : kind][outcome] += 1;
    if (kind === 'access') cell.access[outcome] += 1;
    if (outcome === 'transient') addValue(cell.openMs, openMs);
    this.#cluster(cell, keyHmac, outcome);
  }

  /** Reads that were to be compared and were not. */
  dropped(at: CellKey, atMs: number): void {
    this.#cell(at).counts.dropped += 1;
    this.#timeline.at(at, atMs).dropped += 1;
  }

  /** A side did not respond to a read that was to be compared. */
  failed(at: CellKey, side: 'source' | 'here', atMs: number): void {
    this.#cell(at).counts[side === 'source' ? 'sourceErrors' : 'hereErrors'] += 1;
    this.#timeline.at(at, atMs).errors += 1;
  }

  /** Consul was compared with itself. `kind` null: its responses were equal. */
  noise(at: CellKey, found: MismatchKind | null): void {
    const kind = found === 'access' ? 'status' : found;
    const { noise } = this.#cell(at);
    noise.compared += 1;
    if (kind === null) return;
    noise.differed += 1;
    noise.kinds[kind] = (noise.kinds[kind] ?? 0) + 1;
  }

  latency(at: CellKey, side: 'source' | 'here', tookMs: number): void {
    addValue(this.#cell(at).latency[side], tookMs);
  }

  /** Content changed at this gateway. `missed`: its index did not grow, so a blocking query would not have woken. */
  indexStep(at: CellKey, missed: boolean): void {
    const { wake } = this.#cell(at);
    wake.indexSteps += 1;
    if (missed) wake.missedWakes += 1;
  }

  // What is counted by rule and phase, whatever the endpoint

  read(at: ScopeKey, by = 1): void {
    this.#scope(at).coverage.reads += by;
    this.#scope(at).coverage.drawable += by;
  }

  /** Sampled reads that were not compared, because the gateway had no time to spare. */
  busy(at: ScopeKey): void {
    this.#scope(at).coverage.busy += 1;
    this.note(
      'Some sampled reads were not compared because the gateway was busy, or Consul was slow for clients: full load is covered less.',
    );
  }

  tooLarge(at: ScopeKey): void {
    this.#scope(at).coverage.tooLarge += 1;
  }

  wrote(at: ScopeKey): void {
    this.#scope(at).coverage.writes += 1;
  }

  responded(responses: readonly ResponseCount[]): void {
    for (const each of responses) this.#periods.current.sent.add(each);
  }

  sampled(at: ScopeKey, keyHmac: string, readMs: number): void {
    const { coverage } = this.#periods.at(readMs).scope(at);
    coverage.sampled += 1;
    addHash(coverage.keys, hashOfDigest(keyHmac));
  }

  /** By how long a sampled read was stale. */
  stale(read: Delay, readMs: number): void {
    const { at, lowMs } = read;
    addSample(this.#periods.at(readMs).scope(at).staleReads, read);
    // A span in the timeline says that reads were being compared.
    if (!isCompared(at.phase)) return;
    const bucket = this.#timeline.at(at, readMs);
    bucket.stalenessMsMax = Math.max(bucket.stalenessMsMax, lowMs);
  }

  /** How far the copy was behind in a compared read of keys. */
  behind(read: Delay, readMs: number): void {
    addSample(this.#periods.at(readMs).scope(read.at).staleness, read);
  }

  arrived(delay: Delay, atMs: number): void {
    addArrival(this.#periods.at(atMs).scope(delay.at), delay);
  }

  guarantee(at: ScopeKey, which: GuaranteeName, violated: boolean, atMs: number): void {
    const counts = this.#scope(at).sessions[which];
    counts.checked += 1;
    if (!violated) return;
    counts.violations += 1;
    this.#timeline.at(at, atMs)[which] += 1;
  }

  /** What was known of a client was evicted to make room. */
  forgot(at: ScopeKey): void {
    this.#scope(at).sessions.forgotten += 1;
  }

  linearizable(at: ScopeKey, verdict: 'yes' | 'no' | 'unknown', operations: number): void {
    const counts = this.#scope(at).linearizable;
    counts[verdict] += 1;
    counts.operations += operations;
  }

  gamma(at: ScopeKey, writes: number, violationsMs: readonly number[]): void {
    const { gamma } = this.#scope(at);
    gamma.writes += writes;
    gamma.violations += violationsMs.length;
    for (const ms of violationsMs) addValue(gamma.badness, ms);
  }

  // What explains the numbers

  mark(mark: Mark): void {
    this.#marks.push(mark);
    if (this.#marks.length <= marksMax) return;
    // Many marks of one kind must not displace the few marks of other kinds, which explain differences.
    const same = this.#marks.filter(({ what }) => what === mark.what);
    const oldest = same.length > marksMax / 2 ? same[0] : this.#marks[0];
    this.#marks = this.#marks.filter((each) => each !== oldest);
  }

  differed(sighting: Sighting): void {
    if (this.#differences.saw(sighting) === undefined) return;
    this.note(
      'More entries differed than a gateway lists: the counts are of all, the list is of the latest.',
    );
  }

  lookedAgain(of: DifferenceRef, state: LastingDifference['state'], atMs: number): void {
    this.#differences.looked(of, state, atMs);
  }

  probed(probe: ProbeEvidence): void {
    this.#probes = [...this.#probes.filter((each) => !isSameRule(each, probe)), probe].slice(-sweepsMax);
  }

  /** The sample is redacted already. */
  sample(sample: EvidenceSample): void {
    this.#samples.add(sample);
  }

  sweep(sweep: SweepEvidence): void {
    this.#sweeps.push(sweep);
    // The newest two of each rule are kept, then the newest of all.
    const ofRule = this.#sweeps.filter((each) => each.of === sweep.of && each.prefix === sweep.prefix);
    const oldest = ofRule.length > 2 ? ofRule[0] : undefined;
    this.#sweeps = this.#sweeps.filter((each) => each !== oldest).slice(-sweepsMax);
  }

  note(text: string): void {
    if (this.#notes.size < notesMax) this.#notes.add(text);
  }

  setRedaction(redaction: EvidencePart['redaction']): void {
    this.#redaction = redaction;
  }

  /** A copy of what was counted in a window. Each copy has a greater `seq` than the one before. */
  part(nowMs: number, window: EvidenceWindow = allTime, overdue: readonly Delay[] = []): EvidencePart {
    this.#seq += 1;
    const { cells, scopes, responses = [], fromMs, toMs } = this.#periods.within(window, nowMs);
    const startOf = (rule: RuleRef): number => Math.max(fromMs, restartedMs(window.restarts, rule));
    const overlaps = (rule: RuleRef, firstMs: number, lastMs = firstMs): boolean =>
      lastMs >= startOf(rule) && firstMs < (window.toMs === null ? Infinity : toMs + 1);
    const isCrowded = [...cells, ...scopes].some(({ prefix }) => prefix === otherPrefixes);
    const others = structuredClone({
      gateway: this.#gateway,
      epoch: this.#epoch,
      seq: this.#seq,
      sinceMs: Math.max(this.#sinceMs, fromMs),
      untilMs: toMs,
      restarts: this.#restarts,
      redaction: this.#redaction,
      rules: this.#rules,
      sampling: this.#sampling,
      timeline: this.#timeline
        .buckets()
        .filter((bucket) => overlaps(bucket, bucket.atMs, bucket.atMs + bucket.widthMs - 1))
        .map((bucket) => (bucket.atMs < restartedMs(window.restarts, bucket) ? emptied(bucket) : bucket)),
      // Marks from before the window may explain a difference in it.
      marks: this.#marks,
      samples: this.#samples.all().filter((each) => overlaps(each, each.atMs - each.openMs)),
      sweeps: this.#sweeps.filter((each) => overlaps(each, each.startedMs)),
      differences: this.#differences.all().filter((each) => overlaps(each, each.beganMs, each.seenMs)),
      probes: this.#probes.filter((each) => overlaps(each, each.finishedMs)),
      notes: [...(isCrowded ? [crowdedNote] : []), ...this.#notes].slice(0, notesMax),
    });
    const all = Rows.sumOf([{ cells: [], scopes }]);
    for (const delay of overdue) addArrival(all.scope(delay.at), delay);
    return { ...others, cells: [...cells], scopes: all.scopes, responses: [...responses] };
  }

  /** A gateway is ready to compare reads under a rule, whether or not there are any. */
  listening(at: Omit<CellKey, 'endpoint'>, atMs: number): void {
    this.#timeline.at(at, atMs);
  }

  #compared(at: CellKey, readMs: number): EvidenceCell {
    const cell = this.#periods.at(readMs).cell(at);
    cell.counts.compared += 1;
    this.#timeline.at(at, readMs).compared += 1;
    return cell;
  }

  #cell(at: CellKey): EvidenceCell {
    return this.#periods.current.cell(at);
  }

  #scope(at: ScopeKey): ScopeEvidence {
    return this.#periods.current.scope(at);
  }

  #cluster(cell: EvidenceCell, key: string, outcome: 'transient' | 'persistent'): void {
    let cluster = cell.clusters.find((each) => each.key === key);
    if (cluster === undefined) {
      cluster = { key, transient: 0, persistent: 0 };
      cell.clusters.push(cluster);
    }
    cluster[outcome] += 1;
    trimClusters(cell);
  }
}

function addSample(times: ScopeEvidence['staleness'], { lowMs, highMs, many }: Delay): void {
  addValue(times.low, lowMs, many);
  addValue(times.high, highMs, many);
  times[lowMs === highMs ? 'exact' : 'bounded'] += 1;
  times.excess += many * (many - 1);
}

function addArrival({ arrivals }: ScopeEvidence, { lowMs, highMs, many }: Delay): void {
  addValue(arrivals.low, lowMs, many);
  addValue(arrivals.high, highMs, many);
}
