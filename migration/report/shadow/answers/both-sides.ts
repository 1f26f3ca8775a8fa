import { isUnrestricted, unrestricted, type Caller } from '../../../../compat/acl/access-control.ts';
import type { NodeNames } from '../../../consul/rules/gateway-names.ts';
import { scheduler } from '../../../../src/runtime/scheduler.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { CellKey, ClientRef, MismatchKind } from '../../evidence/snapshot.ts';
import type { BackgroundQueue } from '../load/background-queue.ts';
import type { GatewayVersions } from '../versions/gateway-versions.ts';
import { compareAnswers, differs, type Difference, type AnswerComparison } from './compare-answers.ts';
import type { GatewayReader } from './gateway-reader.ts';
import { normalizeAnswer, type NormalizedAnswer, type SideAnswer } from './normalize.ts';
import type { Question } from './question.ts';
import type { Consul, ConsulQuestion } from '../../../consul/consul.ts';
import { unpackedBytesMax } from '../limits.ts';
import { tooLarge } from '../../../../compat/proxy/bodies.ts';
import { metaOf } from '../../../consul/read/consul-requests.ts';
import type { Clock } from '../../../../src/kernel/clock.ts';

export interface BothSidesOptions {
  readonly evidence: Evidence;
  readonly queue: BackgroundQueue;
  readonly consul: Consul;
  readonly gatewayReader: GatewayReader;
  readonly gatewayVersions: GatewayVersions;
  readonly gatewayNodes: () => NodeNames;
  readonly clock: Clock;
  /** What a token allows by now. */
  readonly callerOf: (token: string) => Caller | Promise<Caller>;
}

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
  /** For how many reads this sample stands. */
  readonly weight: number;
}

/** One comparison of both sides: Consul, the gateway, and Consul again where they differ. */
export interface Look {
  /** The latest response of Consul. */
  readonly source: NormalizedAnswer;
  readonly here: NormalizedAnswer;
  readonly verdict: AnswerComparison;
  /** When the gateway was read (monotonic milliseconds). */
  readonly atMs: number;
}

/**
 * Asks both sides a client's question again and compares their responses. What the responses tell beside their content is
 * counted, too: latencies and errors. Undefined: a side did not respond, or at too great a length.
 */
export class BothSides {
  readonly #options: BothSidesOptions;

  constructor(options: BothSidesOptions) {
    this.#options = options;
  }

  async readSource(question: Question, at: CellKey): Promise<NormalizedAnswer | undefined> {
    const { queue, consul, evidence, clock } = this.#options;
    let startMs = clock.monoMs();
    const { path, token } = question;
    const answer = await readSource(consul, { path, token, onSend: () => (startMs = clock.monoMs()) });
    const endMs = clock.monoMs();
    if (answer === 'too-large') return this.#tooLarge(at);
    const normalized = answer && (await this.#normalizedAtConsul(question, answer));
    if (normalized === undefined) {
      if (!queue.signal.aborted) evidence.failed(at, 'source', clock.fleetMs());
      return undefined;
    }
    evidence.latency(at, 'source', endMs - startMs);
    return normalized;
  }

  async #readGateway(question: Question, at: CellKey, caller: Caller): Promise<NormalizedAnswer | undefined> {
    const { evidence, clock, gatewayReader } = this.#options;
    const startMs = clock.monoMs();
    const answer = await gatewayReader.read(question.path, caller);
    if (answer === 'too-large') return this.#tooLarge(at);
    const tookMs = clock.monoMs() - startMs;
    const normalized = answer && (await this.#normalizedAtGateway(question, answer));
    if (normalized === undefined) evidence.failed(at, 'here', clock.fleetMs());
    else evidence.latency(at, 'here', tookMs);
    return normalized;
  }

  #tooLarge(at: CellKey): undefined {
    this.#options.evidence.tooLarge(at);
  }

  /** What this gateway has, whatever the client may see of it. */
  async #allAtGateway(question: Question): Promise<NormalizedAnswer | undefined> {
    const answer = await this.#options.gatewayReader.read(question.path, unrestricted);
    return answer === 'too-large' ? undefined : answer && this.#normalizedAtGateway(question, answer);
  }

  async #normalizedAtGateway(question: Question, answer: SideAnswer): Promise<NormalizedAnswer | undefined> {
    const { gatewayVersions, gatewayNodes } = this.#options;
    return scheduler.run(
      'comparing a shadow read',
      normalizeAnswer(question, answer, {
        gatewayNodes: gatewayNodes(),
        gatewayVersion: (key, index) => gatewayVersions.behindIndex(key, index),
      }),
    );
  }

  /** What Consul has, whatever the client may see of it. */
  async #allAtSource(question: Question): Promise<NormalizedAnswer | undefined> {
    const answer = await readSource(this.#options.consul, { path: question.path });
    if (answer === 'too-large') return undefined;
    return answer && this.#normalizedAtConsul(question, answer);
  }

  async #normalizedAtConsul(question: Question, answer: SideAnswer): Promise<NormalizedAnswer | undefined> {
    return scheduler.run(
      'comparing a shadow read',
      normalizeAnswer(question, answer, { gatewayNodes: this.#options.gatewayNodes() }),
    );
  }

  /** An entry that only one side shows, and that the other side has but hides from this client, is a difference of kind `access`. */
  async #withPermissions(
    question: Question,
    verdict: AnswerComparison,
    caller: Caller,
  ): Promise<AnswerComparison> {
    if (verdict.kind !== 'differs') return verdict;
    const kinds = new Set([...verdict.entries.values()].map(({ kind }) => kind));
    const mayGatewayHide = kinds.has('missing') && !isUnrestricted(caller);
    const mayConsulHide = kinds.has('extra') && question.token !== this.#options.consul.token;
    if (!mayGatewayHide && !mayConsulHide) return verdict;
    const here = mayGatewayHide ? await this.#allAtGateway(question) : undefined;
    const there = mayConsulHide ? await this.#allAtSource(question) : undefined;
    const isHidden = (id: string, { kind }: Difference): boolean =>
      (kind === 'missing' && here?.entries.has(id) === true) ||
      (kind === 'extra' && there?.entries.has(id) === true);
    return differs(
      new Map(
        [...verdict.entries].map(([id, each]) => [
          id,
          isHidden(id, each) ? { ...each, kind: 'access' } : each,
        ]),
      ),
    );
  }

  /** `before`: Consul's response, where it is known already. */
  async look(question: Question, at: CellKey, before?: NormalizedAnswer): Promise<Look | undefined> {
    const first = before ?? (await this.readSource(question, at));
    const caller = await this.#options.callerOf(question.token);
    // Nobody knows now what the client may see.
    if (caller.refusal?.status === 500) return undefined;
    const atMs = this.#options.clock.monoMs();
    const here = first && (await this.#readGateway(question, at, caller));
    if (first === undefined || here === undefined) return undefined;
    const verdict = await compared(first, here, first);
    if (!needsAnotherLook(verdict)) return { source: first, here, verdict, atMs };
    const after = await this.readSource(question, at);
    if (after === undefined) return undefined;
    const confirmed = await compared(first, here, after);
    const found = await this.#withPermissions(question, confirmed, caller);
    return { source: after, here, verdict: found, atMs };
  }

  /** Compares Consul with itself, as `look` compares both sides. Null: no difference. */
  async compareSourceWithItself(question: Question, at: CellKey): Promise<MismatchKind | null | undefined> {
    const first = await this.readSource(question, at);
    const second = first && (await this.readSource(question, at));
    if (first === undefined || second === undefined) return undefined;
    if (!needsAnotherLook(await compared(first, second, first))) return null;
    const third = await this.readSource(question, at);
    const verdict = third && (await compared(first, second, third));
    if (verdict === undefined || verdict.kind === 'undecided') return undefined;
    return verdict.kind === 'differs' ? verdict.difference : null;
  }
}

/** Undefined: Consul did not respond, failed, or refused the request for its rate. */
async function readSource(
  consul: Consul,
  question: Pick<ConsulQuestion, 'path' | 'token' | 'onSend'>,
): Promise<SideAnswer | 'too-large' | undefined> {
  const answer = await consul.ask({ method: 'GET', bytesMax: unpackedBytesMax, ...question });
  if (answer.kind !== 'answer') return answer.why === tooLarge ? 'too-large' : undefined;
  const { status, body, header } = answer;
  if (status >= 500 || status === 429) return undefined;
  return { status, index: metaOf(answer).index ?? 0, body, contentType: header('content-type') };
}

/** Whether a comparison found anything but equal responses. */
export function needsAnotherLook(verdict: AnswerComparison): boolean {
  return verdict.kind === 'differs' || verdict.kind === 'undecided';
}

async function compared(...answers: Parameters<typeof compareAnswers>): Promise<AnswerComparison> {
  return scheduler.run('comparing a shadow read', compareAnswers(...answers));
}
