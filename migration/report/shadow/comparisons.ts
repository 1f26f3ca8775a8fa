import { errorText } from '../../../src/kernel/error-text.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { Evidence } from '../evidence/evidence.ts';
import { ageTimesMs, type CellKey, type ClientRef, type SampleOutcome } from '../evidence/snapshot.ts';
import { lastLookSinceMs } from '../rules/recheck.ts';
import { firstSegment, type Redactor } from '../rules/redactor.ts';
import { needsAnotherLook, type BothSides, type Look } from './answers/both-sides.ts';
import { compareAnswers } from './answers/compare-answers.ts';
import { withEntry, type NormalizedAnswer } from './answers/normalize.ts';
import { isFoundAgain, lookAgain, openDifference, type OpenDifference } from './answers/open-difference.ts';
import type { Question } from './answers/question.ts';
import type { UntilScanned } from './scan-wait.ts';
import type { DifferenceWatch } from './difference-watch.ts';
import { MissedWakes } from './guarantees/missed-wakes.ts';
import { shadowLimits } from './limits.ts';
import type { BackgroundQueue } from './load/background-queue.ts';
import { sampleSide } from './sample-side.ts';
import type { GatewayVersions } from './versions/gateway-versions.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

/** A response that a client got, to be compared with the other side's. Times are monotonic milliseconds. */
export interface ClientAnswer {
  readonly question: Question;
  readonly at: CellKey;
  readonly from: ClientRef;
  readonly answeredBy: 'source' | 'here';
  readonly answer: NormalizedAnswer;
  /** When the request came, and when it was answered. */
  readonly startMs: number;
  readonly endMs: number;
  /** Wall clock, from `Evidence.stamp`. */
  readonly readMs: number;
  /** Whether it was a blocking query that a change woke. */
  readonly woken: boolean;
}

export interface ComparisonsOptions {
  readonly evidence: Evidence;
  readonly redactor: Redactor;
  readonly queue: BackgroundQueue;
  readonly bothSides: BothSides;
  /** How much later than at Consul a blocking query would have woken at this gateway. */
  readonly onWake: (laterMs: number) => void;
  readonly gatewayVersions: GatewayVersions;
  readonly watch: DifferenceWatch;
  /** Is told of each read that both sides answered. */
  readonly onCompared: (read: ClientAnswer) => void;
  /** Whether the rules still have answers to this question compared. */
  readonly isCompared: (question: Question) => boolean;
  readonly clock: Clock;
  readonly random: () => number;
  readonly recheckDelaysMs: readonly number[];
  readonly untilScanned: UntilScanned;
  /** Share of comparisons for which Consul is also compared with itself. */
  readonly noisePercent: number;
}

/** A comparison that differed, until it is known what became of the difference. Its responses have only the entry of its sample. */
interface Open {
  readonly client: ClientAnswer;
  /** Consul's version of the key when the difference was seen. */
  readonly version: number | undefined;
  difference: OpenDifference;
  source: NormalizedAnswer;
  here: NormalizedAnswer;
  /** Looks for which a side did not respond. */
  failures: number;
}

type Sides = Pick<Look, 'source' | 'here'>;

const failuresMax = 5;
const retryMs = 5_000;
/** Consul is asked for its index only for so long after the latest comparison. */
const activeMs = 10_000;

/** Compares clients' answers in the background, looks again at those that differ, and counts what becomes of them. */
export class Comparisons {
  readonly #options: ComparisonsOptions;
  readonly #open = new Set<Open>();
  readonly #missedWakes = new MissedWakes();
  /** Persistent differences that are still looked at, at the ages that reports show. */
  #followed = 0;
  #offeredMs = -Infinity;

  constructor(options: ComparisonsOptions) {
    this.#options = options;
  }

  /** How many differences are to be looked at again. */
  get open(): number {
    return this.#open.size;
  }

  /** Whether the difference of a read before this wall-clock time is still to be looked at again. */
  hasOpenBefore(atMs: number): boolean {
    return [...this.#open].some(({ client }) => client.readMs < atMs);
  }

  /** Never waits, never throws. `onDone`: called when the response is not needed any more. */
  offer(client: ClientAnswer, onDone: () => void): void {
    const { queue, evidence, clock } = this.#options;
    this.#offeredMs = clock.monoMs();
    const isTaken = queue.offer(() => this.#guarded(() => this.#compare(client)).then(onDone));
    if (isTaken) return;
    evidence.dropped(client.at, clock.fleetMs());
    onDone();
  }

  /** Called a few times a second. */
  tick(): void {
    const { queue, clock, bothSides } = this.#options;
    // If the request waited behind other work, the index would arrive too late to date any write.
    if (clock.monoMs() - this.#offeredMs > activeMs || queue.waiting > 0) return;
    queue.offer(() => this.#guarded(() => bothSides.noteSourceIndex()));
  }

  async #guarded(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (this.#options.queue.signal.aborted) return;
      const why = errorText(error);
      this.#options.evidence.note(`A comparison failed by a defect: ${why.slice(0, 200)}`);
    }
  }

  async #compare(client: ClientAnswer): Promise<void> {
    const { evidence, random, noisePercent, bothSides } = this.#options;
    const look =
      client.answeredBy === 'source'
        ? await this.#compareSourceAnswer(client)
        : await this.#compareGatewayAnswer(client);
    if (look !== undefined) await this.#judged(client, look);
    if (random() * 100 < noisePercent) {
      const kind = await bothSides.compareSourceWithItself(client.question, client.at);
      if (kind !== undefined) evidence.noise(client.at, kind);
    }
  }

  /** The client's answer is the first answer of Consul. */
  async #compareSourceAnswer({ question, at, answer }: ClientAnswer): Promise<Look | undefined> {
    const look = await this.#options.bothSides.look(question, at, answer);
    if (look !== undefined) this.#countStaleness(at, question, look.here, look.atMs);
    return look;
  }

  /** Undefined: a side did not respond, or the difference is counted already. */
  async #compareGatewayAnswer(client: ClientAnswer): Promise<Look | undefined> {
    const { question, at, answer, startMs, readMs } = client;
    const { evidence, redactor, bothSides } = this.#options;
    const source = await bothSides.readSource(question, at);
    if (source === undefined) return undefined;
    this.#countStaleness(at, question, answer, startMs);
    const verdict = await scheduler.run('comparing a shadow read', compareAnswers(source, answer, source));
    if (!needsAnotherLook(verdict)) return { source, here: answer, verdict, atMs: startMs };
    const look = await bothSides.look(question, at, source);
    if (look === undefined || needsAnotherLook(look.verdict)) return look;
    // The gateway agrees with Consul by now. The versions tell whether the client's response was stale, or Consul changed
    // afterwards.
    const staleMs = bothSides.staleness(question, answer, startMs)?.lowMs ?? 0;
    if (verdict.kind !== 'differs' || staleMs === 0) return { ...look, verdict: { kind: 'undecided' } };
    evidence.opened(at, readMs);
    const keyHmac = redactor.keyHmac(question.of, question.subject);
    evidence.settled(at, verdict.difference, 'transient', keyHmac, staleMs, readMs);
    this.#countAges(at, staleMs, readMs);
    this.#sample(
      client,
      'transient',
      openDifference(verdict, startMs, []),
      { source, here: answer },
      staleMs,
    );
    return undefined;
  }

  async #judged(client: ClientAnswer, look: Look): Promise<void> {
    const { verdict, source, here, atMs } = look;
    const { at, question, readMs } = client;
    const { evidence, recheckDelaysMs, onCompared } = this.#options;
    onCompared(client);
    if (question.blocking) {
      const isMissed = await scheduler.run(
        'comparing a shadow read',
        this.#missedWakes.check(question.id, here, atMs),
      );
      if (isMissed !== undefined) evidence.indexStep(at, isMissed);
    }
    switch (verdict.kind) {
      case 'matched':
        evidence.matched(at, readMs);
        this.#countWake(client);
        return;
      case 'ignored':
        evidence.ignored(at, readMs);
        return;
      case 'undecided':
        evidence.indeterminate(at, readMs);
        return;
      case 'differs': {
        evidence.opened(at, readMs);
        const difference = openDifference(verdict, atMs, recheckDelaysMs);
        const version = question.key === undefined ? undefined : source.entries.get(question.key)?.version;
        const open: Open = {
          client: { ...client, answer: withEntry(client.answer, sampledId(question, difference)) },
          version,
          difference,
          failures: 0,
          ...sampledSides(question, difference, look),
        };
        if (recheckDelaysMs.length === 0) {
          this.#settle(open, 'persistent', 0);
        } else if (this.#open.size >= shadowLimits.openMax) {
          evidence.note(
            'More responses differed at once than could be checked again: the rest is indeterminate.',
          );
          this.#settle(open, 'indeterminate', 0);
        } else {
          this.#open.add(open);
          void this.#whenDue(open);
        }
      }
    }
  }

  async #whenDue(open: Open): Promise<void> {
    const { recheckDelaysMs, untilScanned } = this.#options;
    const { recheck } = open.difference;
    const { of, prefix } = open.client.at;
    const sinceMs = lastLookSinceMs(recheck, recheckDelaysMs);
    if (sinceMs !== undefined) await untilScanned(of, prefix, sinceMs);
    await this.#later(recheck.dueMs, () => this.#again(open));
  }

  async #again(open: Open): Promise<void> {
    const { evidence, clock, recheckDelaysMs, isCompared, bothSides } = this.#options;
    const { question, at, readMs } = open.client;
    const { openSinceMs } = open.difference.recheck;
    if (!isCompared(question)) {
      this.#settle(open, 'indeterminate', clock.monoMs() - openSinceMs);
      return;
    }
    const look = await bothSides.look(question, at);
    if (look === undefined) {
      open.failures += 1;
      if (open.failures > failuresMax) this.#settle(open, 'indeterminate', clock.monoMs() - openSinceMs);
      else void this.#later(clock.monoMs() + retryMs, () => this.#again(open));
      return;
    }
    const { verdict, atMs } = look;
    const { outcome, openMs, difference } = lookAgain(open.difference, verdict, atMs, recheckDelaysMs);
    if (outcome === 'transient') {
      this.#settle(open, outcome, this.#openMs(open, openMs));
      return;
    }
    Object.assign(open, { difference }, sampledSides(question, difference, look));
    if (outcome === 'again') {
      evidence.stillOpen(at, openMs, readMs);
      void this.#whenDue(open);
    } else this.#settle(open, outcome, openMs);
  }

  #settle(open: Open, outcome: 'transient' | 'persistent' | 'indeterminate', openMs: number): void {
    const { evidence, redactor, watch } = this.#options;
    const { client, difference } = open;
    const { at, question, readMs } = client;
    this.#open.delete(open);
    const keyHmac = redactor.keyHmac(question.of, question.subject);
    evidence.settled(at, difference.kind, outcome, keyHmac, openMs, readMs);
    this.#sample(client, outcome, difference, open, openMs);
    if (outcome === 'transient') {
      this.#countAges(at, openMs, readMs);
      this.#countWake(client);
    } else if (outcome === 'persistent') {
      watch.found(at, question, difference.entries, readMs, client.from);
      if (this.#followed < shadowLimits.followedMax) {
        this.#followed += 1;
        this.#follow(open, 0);
      } else for (const ageMs of ageTimesMs) evidence.aged(at, ageMs, true, readMs);
    }
  }

  /** Looks at a persistent difference once more at each age that reports show. */
  #follow(open: Open, age: number): void {
    const ageMs = ageTimesMs[age];
    if (ageMs === undefined) {
      this.#followed -= 1;
      return;
    }
    const { evidence, isCompared, bothSides } = this.#options;
    const { question, at, readMs } = open.client;
    const { recheck } = open.difference;
    void this.#later(recheck.openSinceMs + ageMs, async () => {
      const look = isCompared(question) ? await bothSides.look(question, at) : undefined;
      if (look !== undefined) {
        const { verdict, atMs } = look;
        const isOpen = isFoundAgain(open.difference, verdict);
        evidence.aged(at, ageMs, isOpen, readMs);
        if (isOpen) evidence.stillOpen(at, atMs - recheck.openSinceMs, readMs);
      }
      this.#follow(open, age + 1);
    });
  }

  /** Does the work in the queue when it is due, and tries again each second while the queue is full. */
  async #later(dueMs: number, work: () => Promise<void>): Promise<void> {
    const { clock, queue } = this.#options;
    await clock.sleep(Math.max(0, dueMs - clock.monoMs()), queue.signal);
    if (queue.signal.aborted) return;
    if (!queue.offer(() => this.#guarded(work))) await this.#later(clock.monoMs() + 1_000, work);
  }

  /** How long a difference that has cleared was open: until the version arrived here, or else until the look. */
  #openMs(open: Open, untilLookMs: number): number {
    const arrivedMs = this.#arrivedMs(open.client.question, open.version);
    if (arrivedMs === undefined) return untilLookMs;
    return Math.min(untilLookMs, Math.max(0, arrivedMs - open.difference.recheck.openSinceMs));
  }

  /** When Consul's version of a key arrived at this gateway. Undefined: it has not, or nobody remembers. */
  #arrivedMs({ key }: Question, version: number | undefined): number | undefined {
    if (key === undefined || version === undefined) return undefined;
    const { gatewayVersions, clock } = this.#options;
    const { sinceMs } = gatewayVersions.since(key, version);
    return sinceMs === null ? undefined : clock.monoMs() - sinceMs;
  }

  #countAges(at: CellKey, openMs: number, readMs: number): void {
    for (const ageMs of ageTimesMs) this.#options.evidence.aged(at, ageMs, openMs > ageMs, readMs);
  }

  #countStaleness(at: CellKey, question: Question, shown: NormalizedAnswer, shownMs: number): void {
    const { bothSides, evidence, clock } = this.#options;
    const staleness = bothSides.staleness(question, shown, shownMs);
    if (staleness === undefined) return;
    evidence.stale(at, staleness.lowMs, staleness.highMs, clock.fleetMs());
    evidence.behind(at, staleness.versionsBehind);
  }

  /** Counts how much later than the client a blocking query for one key would have woken here. */
  #countWake({ question, at, answer, endMs, woken }: ClientAnswer): void {
    if (!woken || question.key === undefined) return;
    const arrivedMs = this.#arrivedMs(question, answer.entries.get(question.key)?.version);
    if (arrivedMs === undefined) return;
    this.#options.evidence.woke(at, arrivedMs - endMs);
    this.#options.onWake(arrivedMs - endMs);
  }

  #sample(
    { question, at }: ClientAnswer,
    outcome: SampleOutcome,
    difference: OpenDifference,
    sides: Sides,
    openMs: number,
  ): void {
    const { evidence, redactor, clock } = this.#options;
    const ids = [...difference.entries.keys()];
    const shownId = sampledId(question, difference);
    evidence.sample({
      ...at,
      atMs: clock.fleetMs(),
      outcome,
      kind: difference.kind === 'access' ? 'status' : difference.kind,
      ...(difference.kind === 'access' ? { isAccess: true } : {}),
      key: redactor.key(question.of, question.subject, firstSegment(question.subject)),
      source: sampleSide(redactor, sides.source, shownId),
      here: sampleSide(redactor, sides.here, shownId),
      fields: ids.slice(0, 16).map((id) => shownEntryId(redactor, id)),
      looks: difference.recheck.looks,
      openMs,
    });
  }
}

/** The entry that the sample of a difference shows. */
function sampledId({ key }: Question, { entries }: OpenDifference): string {
  return key ?? entries.keys().next().value ?? '';
}

function sampledSides(question: Question, difference: OpenDifference, { source, here }: Sides): Sides {
  const id = sampledId(question, difference);
  return { source: withEntry(source, id), here: withEntry(here, id) };
}

function shownEntryId(redactor: Redactor, id: string): string {
  return redactor.mode === 'revealed' ? id : redactor.hmac(`name\n${id}`).slice(0, 16);
}
