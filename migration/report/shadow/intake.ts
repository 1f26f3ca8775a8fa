import { promisify } from 'node:util';
import { errorText } from '../../../src/kernel/error-text.ts';
import { isGatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { NodeNames } from '../../consul/rules/gateway-names.ts';
import { gunzip, gunzipSync } from 'node:zlib';
import { observedBytesMax } from '../../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../../compat/wire/http.ts';
import { atOnce, type Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { isCompared, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { AcknowledgedWrite, ObservedRead, Phases } from '../../ports/parts.ts';
import type { Evidence } from '../evidence/evidence.ts';
import type { CellKey } from '../evidence/snapshot.ts';
import type { Redactor } from '../rules/redactor.ts';
import { normalizeAnswer, type NormalizedAnswer } from './answers/normalize.ts';
import { asQuestion, readKindOf, type Question, type ReadKind } from './answers/question.ts';
import type { ClientAnswer } from './answers/both-sides.ts';
import type { Comparisons } from './comparisons.ts';
import { clientOf, type DistinctReads } from './distinct-reads.ts';
import type { ClientGuarantees } from './guarantees/client-guarantees.ts';
import { unpackedBytesMax } from './limits.ts';
import type { AdaptiveRate } from './load/adaptive-rate.ts';
import type { BackgroundQueue } from './load/background-queue.ts';
import type { GatewayVersions } from './versions/gateway-versions.ts';
import type { Arrivals } from './versions/arrivals.ts';
import type { StaleReads } from './versions/stale-reads.ts';
import { ReadSampler } from './load/read-sampler.ts';

export interface IntakeOptions {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly evidence: Evidence;
  readonly redactor: Redactor;
  readonly queue: BackgroundQueue;
  readonly rate: AdaptiveRate;
  readonly distinct: DistinctReads;
  readonly areClientsSlow: () => boolean;
  /** The highest share of reads that are sampled. If an operator has set it, it also applies to a busy gateway. */
  readonly share: { readonly percent: number; readonly isSet: boolean };
  readonly gatewayNodes: () => NodeNames;
  readonly gatewayVersions: GatewayVersions;
  readonly guarantees: ClientGuarantees;
  /** Undefined: there is no Consul to compare with. */
  readonly comparisons: Comparisons | undefined;
  readonly arrivals: Arrivals;
  readonly staleReads: StaleReads;
}

/** How many responses may wait to be taken apart. A guess, as are the other bounds. */
const waitingMax = 4_096;
/** Unpacked bytes of the responses whose comparison has not ended. Long ones get no room in the second half. */
const [keptBytesMax, longBytesMin] = [32 * 1024 * 1024, 64 * 1024];

/** A response that waits to be taken apart and compared. */
interface WaitingAnswer extends Omit<ClientAnswer, 'from' | 'answer'> {
  readonly read: ObservedRead;
  /** Unpacked. */
  readonly bytes: number;
}

/**
 * Takes in what clients read and wrote. A read is counted, and checked by its headers, at once. Its body is taken apart
 * later, when the event loop is free, and only where the response is compared.
 */
export class Intake {
  /** Until then, reads and writes are counted and no more: the evidence of the last run is still being loaded. */
  isOpen = false;
  readonly #options: IntakeOptions;
  /** Reads that were not sampled, since the last `flush`. They are too many to look their evidence up for each. */
  readonly #unsampled = new Map<PhaseRule, number>();
  readonly #sampler: ReadSampler;
  /** The statistical weight of each read that `wants` has sampled. */
  readonly #weights = new WeakMap<ApiRequest, number>();
  readonly #waiting: WaitingAnswer[] = [];
  readonly #countDropped: (by?: number) => void;
  readonly #countSampled: (by?: number) => void;
  #keptBytes = 0;
  #unpacking = 0;
  #isDraining = false;
  #onIdle: (() => void)[] = [];

  constructor(options: IntakeOptions) {
    this.#options = options;
    const { metrics, clock, random } = options.gateway;
    this.#sampler = new ReadSampler(clock.monoMs, random);
    this.#countDropped = metrics.counter('shadow.dropped');
    this.#countSampled = metrics.counter('shadow.sampled');
  }

  get waiting(): number {
    return this.#waiting.length + this.#unpacking;
  }

  /** See `EvidenceSink.wants`. */
  wants(request: ApiRequest, rules: readonly PhaseRule[]): boolean {
    const rule = rules[0];
    if (rule === undefined || rules.some(({ phase }) => phase !== rule.phase)) return false;
    const weight = this.sample(rule);
    if (weight > 0) this.#weights.set(request, weight);
    else {
      this.#unsampled.set(rule, (this.#unsampled.get(rule) ?? 0) + 1);
      this.#options.distinct.sawUnlessBusy(request, rule);
    }
    return weight > 0;
  }

  /** For how many reads the next one stands. 0: it is not sampled. After the cutover no read is compared, so few are enough. */
  sample(rule: PhaseRule): number {
    const { share, rate, areClientsSlow, evidence } = this.#options;
    if (!this.#sampler.draws(share.percent, share.isSet && rule.phase !== 'cutover')) return 0;
    if (rule.phase === 'cutover' || (!areClientsSlow() && rate.admit())) return this.#sampler.takeWeight();
    evidence.busy(rule);
    return 0;
  }

  observed(read: ObservedRead, weight = this.#weights.get(read.request) ?? 1): void {
    this.guarded(() => this.#observed(read, weight));
  }

  acknowledged(write: AcknowledgedWrite): void {
    this.guarded(() => this.#acknowledged(write));
  }

  /** Adds what was counted since the last call to the evidence. */
  flush(): void {
    for (const [rule, reads] of this.#unsampled) this.#options.evidence.read(rule, reads);
    this.#unsampled.clear();
  }

  /** Resolves when no response waits to be taken apart. */
  async idle(): Promise<void> {
    if (this.#isDraining || this.#unpacking > 0)
      await new Promise<void>((resolve) => this.#onIdle.push(resolve));
  }

  /** Runs work on evidence. An error is logged and noted, and never affects a client's request. */
  guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.noteDefect(error);
    }
  }

  noteDefect(error: unknown): void {
    const why = errorText(error);
    this.#options.gateway.log.error({ why }, 'evidence was lost by a defect');
    this.#options.evidence.note(`Evidence was lost by a defect: ${why.slice(0, 200)}`);
  }

  #observed(read: ObservedRead, weight: number): void {
    const { gateway, phases, evidence, comparisons, share, distinct, staleReads } = this.#options;
    const { request, answeredBy, status, tookMs } = read;
    const kind = readKindOf(request, gateway.datacenter);
    const rule = kind && ruleOfRead(phases, kind);
    if (kind === undefined || rule === undefined) return;
    const at = { of: rule.of, prefix: rule.prefix, phase: rule.phase, endpoint: kind.endpoint };
    evidence.read(at);
    if (!kind.blocking) evidence.latency(at, answeredBy, tookMs);
    if (!isCompared(at.phase)) return;
    distinct.saw(request, kind, rule);
    if (share.percent === 0) return;
    if (status >= 500) {
      evidence.failed(at, answeredBy, gateway.clock.fleetMs());
      return;
    }
    // A refusal by ACLs is compared as such. One for a wrong parameter says nothing.
    if (status !== 200 && status !== 404 && status !== 403) return;
    if (!this.isOpen) return;
    this.#countSampled();
    const endMs = read.endedMs ?? gateway.clock.monoMs();
    const startMs = endMs - tookMs;
    if (status !== 403) this.#checkHeaders(read, kind, at, startMs, endMs);
    if (comparisons === undefined) return;
    const [bytes, question] = [unpackedBytes(read), asQuestion(request, kind)];
    const sample = {
      at,
      answeredBy,
      startMs,
      endMs,
      weight,
      readMs: evidence.stamp(gateway.clock.fleetMs()),
    };
    if (bytes > unpackedBytesMax) evidence.tooLarge(at);
    else if (!this.#hasRoom(bytes)) {
      this.#countDropped();
      evidence.dropped(at, gateway.clock.fleetMs());
    } else if (question !== undefined) return this.#wait({ ...sample, read, question, bytes });
    staleReads.uncompared(sample, question?.path ?? '');
  }

  /** Learns versions from the index of the response, and checks what the client may expect. */
  #checkHeaders(read: ObservedRead, kind: ReadKind, at: CellKey, startMs: number, endMs: number): void {
    const { gatewayVersions, guarantees } = this.#options;
    const { request, answeredBy, status } = read;
    const { key } = kind;
    const index = indexOf(read);
    let version: number | undefined;
    if (key !== undefined && status === 200 && index > 0) {
      version = answeredBy === 'source' ? index : gatewayVersions.behindIndex(key, index);
    }
    const answer = (): NormalizedAnswer | undefined => {
      // The sample of a list shows none of its entries.
      if (key === undefined)
        return { status, index, contentType: undefined, entries: new Map(), isOrdered: false, leftOut: '' };
      const { body, encoding } = read;
      const question = body === null ? undefined : asQuestion(request, kind);
      if (body === null || question === undefined) return undefined;
      const plain = encoding === undefined ? body : unpacked(body);
      return plain === undefined ? undefined : atOnce(this.#normalize(read, question, plain));
    };
    guarantees.read({ request, kind, at, answeredBy, status, index, version, startMs, endMs, answer });
  }

  #hasRoom(bytes: number): boolean {
    if (this.waiting >= waitingMax || this.#options.queue.isFull) return false;
    return this.#keptBytes + bytes <= (bytes < longBytesMin ? keptBytesMax : keptBytesMax / 2);
  }

  #wait(answer: WaitingAnswer): void {
    this.#waiting.push(answer);
    this.#keptBytes += answer.bytes;
    if (this.#isDraining) return;
    this.#isDraining = true;
    void this.#drain();
  }

  async #drain(): Promise<void> {
    // Clients are answered first.
    await scheduler.nextTurn();
    for (let answer = this.#waiting.shift(); answer !== undefined; answer = this.#waiting.shift()) {
      void this.#takeApart(answer);
      if (this.#waiting.length > 0) await scheduler.pause();
    }
    this.#isDraining = false;
    this.#tellIdle();
  }

  /** Takes a short response apart at once, and a long one step by step. */
  async #takeApart(waiting: WaitingAnswer): Promise<void> {
    const release = (): void => void (this.#keptBytes -= waiting.bytes);
    this.#unpacking += 1;
    const answer = await this.#clientAnswer(waiting).catch((error: unknown) => this.noteDefect(error));
    if (answer === undefined) release();
    else this.guarded(() => this.#options.comparisons?.offer(answer, release));
    this.#unpacking -= 1;
    this.#tellIdle();
  }

  /** Undefined: the response is not compared. */
  async #clientAnswer(waiting: WaitingAnswer): Promise<ClientAnswer | undefined> {
    const { read, bytes: _, ...sample } = waiting;
    const { question, at, answeredBy, readMs } = sample;
    const { gateway, evidence, redactor, staleReads } = this.#options;
    const [body, { encoding }] = [read.body ?? '', read];
    const plain =
      encoding === undefined
        ? body
        : await promisify(gunzip)(body, { maxOutputLength: unpackedBytesMax }).catch(() => undefined);
    const answer =
      plain === undefined
        ? undefined
        : await scheduler.run('comparing a shadow read', this.#normalize(read, question, plain));
    if (answer === undefined) {
      evidence.failed(at, answeredBy, gateway.clock.fleetMs());
      staleReads.uncompared(sample, question.path);
      return undefined;
    }
    evidence.sampled(at, redactor.keyHmac(question.of, question.subject), readMs);
    return { ...sample, from: clientOf(read.request), answer };
  }

  #normalize(
    read: ObservedRead,
    question: Question,
    body: Uint8Array | string,
  ): Steps<NormalizedAnswer | undefined> {
    const { gatewayVersions, gatewayNodes } = this.#options;
    const { answeredBy, status, contentType } = read;
    const gatewayVersion = (key: string, shown: number): number | undefined =>
      gatewayVersions.behindIndex(key, shown);
    return normalizeAnswer(
      question,
      { status, index: indexOf(read), body, contentType },
      { gatewayNodes: gatewayNodes(), ...(answeredBy === 'here' ? { gatewayVersion } : {}) },
    );
  }

  #tellIdle(): void {
    if (this.#isDraining || this.#unpacking > 0) return;
    for (const resolve of this.#onIdle.splice(0)) resolve();
  }

  #acknowledged(write: AcknowledgedWrite): void {
    const { phases, evidence, guarantees, share, arrivals } = this.#options;
    const { key, index } = write;
    const rule = phases.ofKey(key);
    // A probe is no client.
    if (rule === undefined || isGatewayKey(key)) return;
    evidence.wrote(rule);
    if (index === 0) {
      evidence.note(
        'Some writes were counted and not timed: Consul did not tell their index, as for some deleted trees.',
      );
      return;
    }
    if (!this.isOpen || share.percent === 0) return;
    guarantees.wrote(write);
    arrivals.acknowledged(write);
  }
}

/** The rule that a read counts under. Undefined: there is none, or there are several in different phases. */
export function ruleOfRead(phases: Phases, { of, key, subject }: ReadKind): PhaseRule | undefined {
  if (of === 'catalog') return phases.catalog;
  if (key !== undefined) return phases.ofKey(key);
  const rules = phases.under(subject);
  return rules.every(({ phase }) => phase === rules[0]?.phase) ? rules[0] : undefined;
}

/** Infinity: the response cannot be compared. */
function unpackedBytes({ body, encoding }: ObservedRead): number {
  if (body === null || body.length > observedBytesMax) return Infinity;
  if (encoding !== undefined && encoding !== 'gzip') return Infinity;
  if (encoding === undefined || typeof body === 'string' || body[0] !== 0x1f || body.length < 4)
    return body.length;
  // Gzip begins with that byte, and ends with the length.
  return new DataView(body.buffer, body.byteOffset).getUint32(body.length - 4, true);
}

/** Undefined: it is too long, or no gzip. */
function unpacked(body: Uint8Array | string): Uint8Array | undefined {
  try {
    return gunzipSync(body, { maxOutputLength: unpackedBytesMax });
  } catch {
    return undefined;
  }
}

/** A gateway sends 1 where it has no index, as Consul does. */
function indexOf({ answeredBy, index }: ObservedRead): number {
  return answeredBy === 'here' ? Math.max(1, index) : index;
}
