import type { ApiRequest } from '../../../../compat/wire/http.ts';
import type { PhaseRule } from '../../../../src/state/migration/phases.ts';
import type { AcknowledgedWrite } from '../../../ports/parts.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import { checkLinearizable, gammaOf } from '../../evidence/linearizability.ts';
import type { CellKey, EvidenceSample, GuaranteeName } from '../../evidence/snapshot.ts';
import { firstSegment, type Redactor } from '../../rules/redactor.ts';
import type { NormalizedAnswer } from '../answers/normalize.ts';
import { questionId, type ReadKind } from '../answers/question.ts';
import { clientOf } from '../distinct-reads.ts';
import { isSampled, wideHashOf } from '../load/sampling.ts';
import { sampleSide } from '../sample-side.ts';
import type { GatewayVersions } from '../versions/gateway-versions.ts';
import { KeyHistories, type KeyHistory } from './key-histories.ts';
import { SessionGuarantees } from './session-guarantees.ts';
import type { Clock } from '../../../../src/kernel/clock.ts';

export interface ClientGuaranteesOptions {
  readonly evidence: Evidence;
  readonly redactor: Redactor;
  readonly gatewayVersions: GatewayVersions;
  readonly ruleOf: (key: string) => PhaseRule | undefined;
  readonly clock: Clock;
  /** Share of keys whose histories are checked for linearizability. */
  readonly linearizablePercent: number;
}

/** A client's read, with what its status and headers tell. Bodies are not looked into. */
export interface ReadSummary {
  readonly request: ApiRequest;
  readonly kind: ReadKind;
  readonly at: CellKey;
  readonly answeredBy: 'source' | 'here';
  readonly status: number;
  readonly index: number;
  /** Consul's ModifyIndex of the key that was read; undefined: not known. */
  readonly version: number | undefined;
  /** Monotonic milliseconds. */
  readonly startMs: number;
  readonly endMs: number;
  /** The response itself, for a sample; undefined: it is not at hand. */
  readonly answer: () => NormalizedAnswer | undefined;
}

const sampleKinds = {
  readYourWrites: 'read-your-writes',
  monotonicReads: 'monotonic-reads',
  indexRegressions: 'index-regression',
} as const;

/** Checks what clients may expect of their own operations at the gateways: session guarantees, and linearizability of some keys. */
export class ClientGuarantees {
  readonly #options: ClientGuaranteesOptions;
  readonly #sessions: SessionGuarantees;
  readonly #histories: KeyHistories;

  constructor(options: ClientGuaranteesOptions) {
    this.#options = options;
    this.#histories = new KeyHistories((history) => this.#check(history));
    this.#sessions = new SessionGuarantees((at) => options.evidence.forgot(at));
  }

  read(read: ReadSummary): void {
    const { request, kind, at, status, index, startMs, endMs } = read;
    // Like a follower of Consul, the copy may lack the client's own write, and its indexes are not Consul's.
    if (allowsStale(request)) return;
    const client = sessionOf(request);
    if (index > 0) {
      const hasFallen = this.#sessions.index(client, at, questionId(request), index, startMs, endMs);
      this.#count(read, 'indexRegressions', hasFallen);
    }
    const { key } = kind;
    if (key === undefined) return;
    const version = this.#versionOf(key, read);
    if (version !== undefined) {
      const checks = this.#sessions.read(client, at, key, version, startMs, endMs);
      this.#count(read, 'readYourWrites', checks.readYourWrites);
      this.#count(read, 'monotonicReads', checks.monotonicReads);
    }
    if (version === undefined && status !== 404) return;
    if (this.#isRecorded(key)) {
      this.#histories.add(key, { kind: 'read', version, startMs, endMs }, endMs);
    }
  }

  /** A write without a request is a repair: it belongs to the key's history, and to no client. */
  wrote({ key, index, deleted, request, startedMs, hereMs, sourceMs }: AcknowledgedWrite): void {
    const rule = this.#options.ruleOf(key);
    // The client is answered once Consul has the write. But without `startedMs`, the index may be that of a later write.
    const endMs = startedMs === undefined ? hereMs : sourceMs;
    if (request !== undefined && rule !== undefined) {
      this.#sessions.wrote(sessionOf(request), rule, key, index, endMs);
    }
    if (!this.#isRecorded(key)) return;
    const startMs = startedMs ?? -Infinity;
    this.#histories.add(key, { kind: 'write', version: index, deleted, startMs, endMs }, hereMs);
  }

  /** Called a few times a second. */
  tick(nowMs: number): void {
    this.#histories.tick(nowMs);
  }

  /** See `SessionGuarantees.clear`. */
  clear(): void {
    this.#sessions.clear();
    this.#histories.clear();
  }

  #versionOf(key: string, { answeredBy, status, version }: ReadSummary): number | undefined {
    if (status === 200) return version;
    if (status !== 404 || answeredBy !== 'here') return undefined;
    const current = this.#options.gatewayVersions.current(key);
    return current?.deleted === true ? current.version : undefined;
  }

  #isRecorded(key: string): boolean {
    return isSampled(key, this.#options.linearizablePercent, 'linearizable');
  }

  #count({ request, at, kind, answer }: ReadSummary, which: GuaranteeName, violated?: boolean): void {
    if (violated === undefined) return;
    const { evidence, clock, redactor } = this.#options;
    evidence.guarantee(at, which, violated, clock.fleetMs());
    if (!violated) return;
    this.#sample(at, kind.subject, sampleKinds[which], answer());
    if (which === 'indexRegressions') return;
    const { of, subject: name } = kind;
    const broken = { of, name, kind: sampleKinds[which] };
    const nowMs = clock.fleetMs();
    evidence.differed({
      ...broken,
      prefix: at.prefix,
      key: redactor.key(of, name, firstSegment(name)),
      foundBy: 'read',
      beganMs: nowMs,
      seenMs: nowMs,
      client: clientOf(request),
    });
    // A broken guarantee is an event: there is nothing to look at again.
    evidence.lookedAgain(broken, 'unknown', nowMs);
  }

  #check({ key, operations }: KeyHistory): void {
    const { evidence, ruleOf } = this.#options;
    const rule = ruleOf(key);
    if (rule === undefined) return;
    const verdict = checkLinearizable(operations);
    evidence.linearizable(rule, verdict, operations.length);
    const { writes, violations } = gammaOf(operations);
    evidence.gamma(rule, writes, violations);
    if (verdict !== 'no') return;
    const at = { of: rule.of, prefix: rule.prefix, phase: rule.phase, endpoint: 'kv-get' };
    this.#sample(at, key, 'not-linearizable', undefined);
  }

  #sample(
    at: CellKey,
    subject: string,
    kind: EvidenceSample['kind'],
    answer: NormalizedAnswer | undefined,
  ): void {
    const { evidence, redactor, clock } = this.#options;
    evidence.sample({
      ...at,
      atMs: clock.fleetMs(),
      outcome: 'violation',
      kind,
      key: redactor.key(at.of, subject, firstSegment(subject)),
      source: null,
      here: answer === undefined ? null : sampleSide(redactor, answer, subject),
      fields: [],
      looks: 1,
      openMs: 0,
    });
  }
}

function allowsStale({ query }: ApiRequest): boolean {
  return query.has('stale') || query.has('max_stale');
}

/** Identifies the client of a request. Tokens are not kept in clear. */
function sessionOf({ remoteAddress, token }: ApiRequest): string {
  return wideHashOf(`${remoteAddress}\n${token}`);
}
