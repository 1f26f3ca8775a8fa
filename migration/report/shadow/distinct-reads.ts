import { LRUCache } from 'lru-cache';
import type { ApiRequest } from '../../../compat/wire/http.ts';
import { isCompared, type MigrationKind, type PhaseRule } from '../../../src/state/migration/phases.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { addHash } from '../evidence/distinct.ts';
import type { ClientRef, DistinctEvidence } from '../evidence/snapshot.ts';
import { isSameRule, restartedMs, type EvidenceWindow, type RuleRef } from '../evidence/window.ts';
import { asQuestion, questionId, readKindOf, type Question, type ReadKind } from './answers/question.ts';
import type { AdaptiveRate } from './load/adaptive-rate.ts';
import { numberHashOf } from './load/sampling.ts';

/** Something that clients did under a rule. Times are wall clock; 0: never. */
interface Seen {
  readonly of: MigrationKind;
  readonly prefix: string;
  readonly hash: number;
  seenMs: number;
  comparedMs: number;
}

interface SeenRead extends Seen {
  /** Without the client's token. */
  readonly question: Question;
  hasDiffered?: true;
}

const readsMax = 10_000;
const clientsMax = 2_000;
/** Longer requests are not remembered, so that all of them take some megabytes at most. */
const pathLengthMax = 1_024;

export function clientOf({ caller, remoteAddress }: ApiRequest): ClientRef {
  return { accessor: caller.accessorId, address: remoteAddress };
}

/**
 * Remembers the latest distinct reads and clients, sampled or not. Probes repeat the reads, and a report says which share of
 * both was compared. No token is kept.
 */
export class DistinctReads {
  readonly #gateway: Pick<GatewayPort, 'clock' | 'datacenter'>;
  readonly #rate: AdaptiveRate;
  readonly #reads: LRUCache<string, SeenRead>;
  readonly #clients = new LRUCache<string, Seen>({ max: clientsMax });

  /** `onForgotten`: a read had to make room. */
  constructor(
    gateway: Pick<GatewayPort, 'clock' | 'datacenter'>,
    rate: AdaptiveRate,
    onForgotten: () => void,
  ) {
    this.#gateway = gateway;
    this.#rate = rate;
    this.#reads = new LRUCache({ max: readsMax, dispose: (_, __, why) => why === 'evict' && onForgotten() });
  }

  /** As `saw`, for a read that nothing else looks at. Most are skipped while clients need the event loop. */
  sawUnlessBusy(request: ApiRequest, rule: PhaseRule): void {
    const kind = this.#rate.admit() ? readKindOf(request, this.#gateway.datacenter) : undefined;
    if (kind !== undefined) this.saw(request, kind, rule);
  }

  saw(request: ApiRequest, kind: ReadKind, rule: PhaseRule): void {
    if (!isCompared(rule.phase)) return;
    const seenMs = this.#gateway.clock.fleetMs();
    const client = clientId(rule, clientOf(request));
    const known = this.#clients.get(client);
    if (known === undefined)
      this.#clients.set(client, seenOf(rule, clientId(anyRule, clientOf(request)), seenMs));
    else known.seenMs = seenMs;

    const id = questionId(request);
    const read = this.#reads.get(id);
    if (read !== undefined && isSameRule(read, rule)) {
      read.seenMs = seenMs;
      return;
    }
    const question = asQuestion(request, kind);
    if (question === undefined || question.path.length > pathLengthMax) return;
    this.#reads.set(id, { ...seenOf(rule, id, seenMs), question: { ...question, token: '' } });
  }

  /** `client`: left out for a probe, which says nothing of what a client's token may see. */
  compared(rule: RuleRef, { id }: Question, client?: ClientRef): void {
    const nowMs = this.#gateway.clock.fleetMs();
    for (const seen of [this.#reads.peek(id), client && this.#clients.peek(clientId(rule, client))]) {
      if (seen !== undefined) seen.comparedMs = nowMs;
    }
  }

  differed({ id }: Question): void {
    const read = this.#reads.peek(id);
    if (read !== undefined) read.hasDiffered = true;
  }

  /** The reads under a rule, those that were compared longest ago first. A read that has differed must have been made since `startMs`. */
  questionsOf(rule: RuleRef, startMs: number): readonly Question[] {
    return [...this.#reads.values()]
      .toReversed()
      .filter((read) => isSameRule(read, rule) && !(read.hasDiffered && read.seenMs < startMs))
      .toSorted((a, b) => a.comparedMs - b.comparedMs)
      .map(({ question }) => question);
  }

  /** What was seen in a window that ends now, by rule. */
  within({ fromMs, restarts }: EvidenceWindow): DistinctEvidence[] {
    const byRule = new Map<string, DistinctEvidence>();
    const add = (what: 'requests' | 'clients', seen: Seen): void => {
      const { of, prefix, hash } = seen;
      const startMs = Math.max(1, fromMs, restartedMs(restarts, seen));
      if (Math.max(seen.seenMs, seen.comparedMs) < startMs) return;
      const id = `${of} ${prefix}`;
      const row = byRule.get(id) ?? {
        of,
        prefix,
        requests: { seen: [], compared: [] },
        clients: { seen: [], compared: [] },
      };
      byRule.set(id, row);
      addHash(row[what].seen, hash);
      if (seen.comparedMs >= startMs) addHash(row[what].compared, hash);
    };
    for (const read of this.#reads.values()) add('requests', read);
    for (const client of this.#clients.values()) add('clients', client);
    return [...byRule.values()];
  }
}

/** A client has one hash under all rules, so that a report on several counts it once. */
const anyRule = { of: '', prefix: '' };

function clientId({ of, prefix }: RuleRef, { accessor, address }: ClientRef): string {
  return `${accessor} ${address} ${of} ${prefix}`;
}

function seenOf({ of, prefix }: PhaseRule, id: string, seenMs: number): Seen {
  return { of, prefix, hash: numberHashOf(id), seenMs, comparedMs: 0 };
}
