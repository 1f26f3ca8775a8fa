import { errorText } from '../../../src/kernel/error-text.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { Evidence } from '../evidence/evidence.ts';
import type { SampleOutcome } from '../evidence/snapshot.ts';
import { lastLookSinceMs } from '../rules/recheck.ts';
import { firstSegment, type Redactor } from '../rules/redactor.ts';
import { needsAnotherLook, type BothSides, type ClientAnswer, type Look } from './answers/both-sides.ts';
import { compareAnswers } from './answers/compare-answers.ts';
import { withEntry, type NormalizedAnswer } from './answers/normalize.ts';
import { lookAgain, openDifference, type OpenDifference } from './answers/open-difference.ts';
import type { Question } from './answers/question.ts';
import type { UntilScanned } from './scan-wait.ts';
import type { DifferenceWatch } from './difference-watch.ts';
import { MissedWakes } from './guarantees/missed-wakes.ts';
import { shadowLimits } from './limits.ts';
import type { BackgroundQueue } from './load/background-queue.ts';
import { sampleSide } from './sample-side.ts';
import type { GatewayVersions } from './versions/gateway-versions.ts';
import type { Clock } from '../../../src/kernel/clock.ts';
import type { StaleReads } from './versions/stale-reads.ts';

export interface ComparisonsOptions {
  readonly evidence: Evidence;
  readonly redactor: Redactor;
  readonly queue: BackgroundQueue;
  readonly bothSides: BothSides;
  readonly staleReads: StaleReads;
  readonly gatewayVersions: GatewayVersions;
  readonly watch: DifferenceWatch;
  /** Is told of each read that both sides responded to. */
  readonly onCompared: (read: ClientAnswer) => void;
  /** Whether the rules still have responses to this question compared. */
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

/** Compares clients' responses in the background, looks again at those that differ, and counts what becomes of them. */
export class Comparisons {
  readonly #options: ComparisonsOptions;
  readonly #open = new Set<Open>();
  readonly #missedWakes = new MissedWakes();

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
    const { queue, evidence, clock, staleReads } = this.#options;
    const isTaken = queue.offer(() => this.#guarded(() => this.#compare(client)).then(onDone));
    if (isTaken) return;
    evidence.dropped(client.at, clock.fleetMs());
    staleReads.uncompared(client, client.question.path);
    onDone();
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

  /** The client's response is the first response of Consul. */
  async #compareSourceAnswer(client: ClientAnswer): Promise<Look | undefined> {
    const { bothSides, staleReads, clock } = this.#options;
    const look = await bothSides.look(client.question, client.at, client.answer);
    const sourceMs = look?.verdict.kind === 'differs' ? client.endMs : clock.monoMs();
    if (look === undefined) staleReads.uncompared(client, client.question.path);
    else staleReads.compared(client, look, look.atMs, sourceMs);
    return look;
  }

  /** Undefined: a side did not respond. */
  async #compareGatewayAnswer(client: ClientAnswer): Promise<Look | undefined> {
    const { question, at, answer, startMs, endMs } = client;
    const { bothSides, staleReads, clock } = this.#options;
    const source = await bothSides.readSource(question, at);
    if (source === undefined) {
      staleReads.uncompared(client, question.path);
      return undefined;
    }
    const sourceMs = clock.monoMs();
    const verdict = await scheduler.run('comparing a shadow read', compareAnswers(source, answer, source));
    // A blocking query shows the state at its end.
    const first = { source, here: answer, verdict, atMs: question.blocking ? endMs : startMs };
    staleReads.compared(client, first, endMs, sourceMs);
    if (!needsAnotherLook(verdict)) return first;
    const look = await bothSides.look(question, at, source);
    if (look === undefined || needsAnotherLook(look.verdict)) return look;
    // The gateway agrees with Consul by now. Whether the client's response was stale is for `staleReads` to say.
    return { ...look, verdict: { kind: 'undecided' } };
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
      case 'ignored':
        evidence.matched(at, readMs, verdict.kind);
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
    this.#sample(open, outcome, openMs);
    if (outcome === 'persistent') watch.found(at, question, difference.entries, readMs, client.from);
  }

  /** Does the work in the queue when it is due, and tries again each second while the queue is full. */
  async #later(dueMs: number, work: () => Promise<void>): Promise<void> {
    const { clock, queue } = this.#options;
    await clock.sleep(Math.max(0, dueMs - clock.monoMs()), queue.signal);
    if (queue.signal.aborted) return;
    if (!queue.offer(() => this.#guarded(work))) await this.#later(clock.monoMs() + 1_000, work);
  }

  /** How long a difference that has cleared was open: until the version arrived at this gateway, or else until the look. */
  #openMs(open: Open, untilLookMs: number): number {
    const arrivedMs = this.#options.gatewayVersions.ofIndex(
      open.client.question.key ?? '',
      open.version ?? 0,
    )?.atMs;
    if (arrivedMs === undefined) return untilLookMs;
    return Math.min(untilLookMs, Math.max(0, arrivedMs - open.difference.recheck.openSinceMs));
  }

  #sample({ client, difference, ...sides }: Open, outcome: SampleOutcome, openMs: number): void {
    const { question, at } = client;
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
