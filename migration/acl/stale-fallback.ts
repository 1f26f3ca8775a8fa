import { createHash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import type { Consul, ConsulQuestion } from '../consul/consul.ts';
import type { NoAnswer, SourceAnswer } from '../consul/proxy/source-proxy.ts';
import { flat } from '../../src/kernel/flat-text.ts';

type Answer = SourceAnswer | NoAnswer;

/** How long the leader is asked alone, and how often that is extended while it decides other requests. */
const [leaderMs, extensionsMax] = [500, 5];
/** Enough for as many tokens and policies as `TokenCache` holds. */
const [versionsBytesMax, versionBytes] = [20 * 1024 * 1024, 200];

/** What this gateway knows of one token, role or policy. Times are ticks of `StaleFallback`. */
interface Known {
  /** Its ModifyIndex; Infinity if it does not exist. */
  readonly version: number;
  /** When the request that showed this version began. */
  readonly askedAt: number;
  /** When the last request began that the leader has decided. */
  readonly confirmedAt: number;
}

const unknown: Known = { version: 0, askedAt: 0, confirmedAt: 0 };

/**
 * Asks Consul's leader about tokens and permissions. If it does not respond soon, the copy of any server counts, as it does for
 * Consul's agents. A copy of a token, role or policy is refused:
 *
 * - if it is older than `acl.max_stale`;
 * - if any server has shown a later version, or its deletion;
 * - after a change through this gateway, until the leader has shown the result.
 */
export class StaleFallback implements Pick<Consul, 'ask' | 'token'> {
  /** Is called with the ID of a token, role or policy whose copy has counted, if the leader's late response differs. */
  onOutdated: (id: string) => void = () => undefined;
  readonly #consul: Pick<Consul, 'ask' | 'token'>;
  readonly #staleMsMax: number;
  /** By request. */
  readonly #known = new LRUCache<string, Known>({ maxSize: versionsBytesMax });
  /** By ID. */
  readonly #changedAt = new LRUCache<string, number>({ maxSize: versionsBytesMax });
  /** Orders requests and changes. */
  #ticks = 0;
  /** How many requests the leader has decided. */
  #decisions = 0;
  /** As the last stale response has said. */
  #isLeaderless = false;

  /** `staleMsMax`: 0 for no limit. */
  constructor(consul: Pick<Consul, 'ask' | 'token'>, staleMsMax: number) {
    this.#consul = consul;
    this.#staleMsMax = staleMsMax || Infinity;
  }

  get token(): string {
    return this.#consul.token;
  }

  /** To be called when Consul has acknowledged a change of a token, role or policy. */
  changed(id: string): void {
    this.#changedAt.set(flat(id), ++this.#ticks, { size: versionBytes });
  }

  async ask(question: ConsulQuestion): Promise<Answer> {
    const ofLeader = this.#isLeaderless ? undefined : this.#askLeader(question);
    const early = ofLeader && (await this.#whileLeaderResponds(ofLeader));
    // A Consul that cannot be reached has no copy to offer either.
    if (early !== undefined && (early.kind !== 'answer' || isDecided(early))) return early;
    const ofCopy = this.#askCopy(question);
    const first = await Promise.race(ofLeader ? [ofLeader, ofCopy] : [ofCopy]);
    const answer = isDecided(first) ? first : await ofCopy;
    if (answer === undefined) return ofLeader ?? this.#askLeader(question);
    if (isOfAcl(question)) void ofLeader?.then((late) => this.#compare(answer, late));
    return answer;
  }

  /** A leader that responds to others is only busy, as with a crowd of new clients. A second request would add to its load. */
  async #whileLeaderResponds(ofLeader: Promise<Answer>): Promise<Answer | undefined> {
    for (let left = extensionsMax; ; left--) {
      const before = this.#decisions;
      const answer = await Promise.race([ofLeader, delay(leaderMs, undefined, { ref: false })]);
      if (answer !== undefined || left === 0 || this.#decisions === before) return answer;
    }
  }

  #compare(counted: SourceAnswer, ofLeader: Answer): void {
    const id = idOf(counted);
    if (id !== undefined && isDecided(ofLeader) && versionOf(ofLeader) > versionOf(counted))
      this.onOutdated(id);
  }

  async #askLeader(question: ConsulQuestion): Promise<Answer> {
    const askedAt = ++this.#ticks;
    const answer = await this.#consul.ask(question);
    if (!isDecided(answer) || !isOfAcl(question)) return answer;
    this.#isLeaderless = false;
    this.#decisions += 1;
    const key = keyOf(question);
    const known = this.#known.get(key) ?? unknown;
    // A token can be created again, so the leader may lower the version. A response that was overtaken may not.
    const version = Math.max(versionOf(answer), askedAt < known.askedAt ? known.version : 0);
    this.#known.set(
      flat(key),
      {
        version,
        askedAt: Math.max(askedAt, known.askedAt),
        confirmedAt: Math.max(askedAt, known.confirmedAt),
      },
      { size: versionBytes },
    );
    return answer;
  }

  /** Undefined: there is no response that may count. */
  async #askCopy(question: ConsulQuestion): Promise<SourceAnswer | undefined> {
    const path = `${question.path}${question.path.includes('?') ? '&' : '?'}stale`;
    const askedAt = ++this.#ticks;
    const answer = await this.#consul.ask({ ...question, path });
    if (!isDecided(answer)) return undefined;
    const knowsLeader = answer.header('x-consul-knownleader');
    if (answer.status === 200 && knowsLeader !== undefined) this.#isLeaderless = knowsLeader === 'false';
    // A token or policy that was just created may not have reached this server yet.
    const mayCount = answer.status === 200 || this.#isLeaderless;
    if (!isOfAcl(question)) return mayCount ? answer : undefined;
    const [key, version] = [keyOf(question), versionOf(answer)];
    const known = this.#known.get(key) ?? unknown;
    if (version < known.version) return undefined;
    this.#known.set(
      flat(key),
      { ...known, version, askedAt: Math.max(askedAt, known.askedAt) },
      { size: versionBytes },
    );
    if (answer.status !== 200) return mayCount ? answer : undefined;
    const ageMs = Number(answer.header('x-consul-lastcontact') ?? Infinity);
    const changedAt = this.#changedAt.get(idOf(answer) ?? '') ?? 0;
    return ageMs > this.#staleMsMax || changedAt > known.confirmedAt ? undefined : answer;
  }
}

function isDecided(answer: Answer | undefined): answer is SourceAnswer {
  return answer?.kind === 'answer' && answer.status < 500 && answer.status !== 429;
}

function isOfAcl({ path }: ConsulQuestion): boolean {
  return path.startsWith('/v1/acl/');
}

function keyOf({ path, token }: ConsulQuestion): string {
  return createHash('sha256').update(`${path} ${token}`).digest('base64');
}

function versionOf({ status, body }: SourceAnswer): number {
  return status === 200 ? Number(/"ModifyIndex":\s*(\d+)/.exec(body.toString())?.[1] ?? 0) : Infinity;
}

/** Consul writes the ID of a token, role or policy before those that it links to. */
function idOf({ status, body }: SourceAnswer): string | undefined {
  return status === 200 ? /"(?:Accessor)?ID":\s*"([^"]+)"/.exec(body.toString())?.[1] : undefined;
}
