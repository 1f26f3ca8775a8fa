import { createHash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { RecentValues } from '../../src/kernel/recent-values.ts';
import type { Consul, ConsulQuestion } from '../consul/consul.ts';
import type { NoAnswer, SourceAnswer } from '../consul/proxy/source-proxy.ts';

type Answer = SourceAnswer | NoAnswer;

/** How long the leader is asked alone. */
const leaderMs = 500;
/** Enough for as many tokens and policies as `TokenCache` holds. */
const [versionsBytesMax, versionBytes] = [16 * 1024 * 1024, 160];

/**
 * Asks Consul's leader about tokens and permissions. If it does not respond soon, the copy of any server counts, as it does for
 * Consul's agents. That copy is refused if it is older than `acl.max_stale`, or if this gateway has already seen a later version of
 * the token, role or policy, or its deletion.
 */
export class StaleFallback implements Pick<Consul, 'ask' | 'token'> {
  readonly #consul: Pick<Consul, 'ask' | 'token'>;
  readonly #staleMsMax: number;
  /** The ModifyIndex that each read has returned last; Infinity for what does not exist. */
  readonly #versions = new RecentValues<number>(versionsBytesMax);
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

  async ask(question: ConsulQuestion): Promise<Answer> {
    const ofLeader = this.#isLeaderless ? undefined : this.#askLeader(question);
    const early = ofLeader && (await Promise.race([ofLeader, delay(leaderMs, undefined, { ref: false })]));
    // A Consul that cannot be reached has no copy to offer either.
    if (early !== undefined && (early.kind !== 'answer' || isDecided(early))) return early;
    const ofCopy = this.#askCopy(question);
    const first = await Promise.race(ofLeader ? [ofLeader, ofCopy] : [ofCopy]);
    if (isDecided(first)) return first;
    return (await ofCopy) ?? ofLeader ?? this.#askLeader(question);
  }

  async #askLeader(question: ConsulQuestion): Promise<Answer> {
    const answer = await this.#consul.ask(question);
    if (isDecided(answer) && isOfAcl(question)) {
      this.#isLeaderless = false;
      this.#versions.set(keyOf(question), versionOf(answer), versionBytes);
    }
    return answer;
  }

  /** Undefined: there is no response that may count. */
  async #askCopy(question: ConsulQuestion): Promise<SourceAnswer | undefined> {
    const path = `${question.path}${question.path.includes('?') ? '&' : '?'}stale`;
    const answer = await this.#consul.ask({ ...question, path });
    if (!isDecided(answer)) return undefined;
    const knowsLeader = answer.header('x-consul-knownleader');
    if (answer.status === 200 && knowsLeader !== undefined) this.#isLeaderless = knowsLeader === 'false';
    // A token or policy that was just created may not have reached this server yet.
    if (answer.status !== 200) return this.#isLeaderless ? answer : undefined;
    if (!isOfAcl(question)) return answer;
    const [key, version] = [keyOf(question), versionOf(answer)];
    const ageMs = Number(answer.header('x-consul-lastcontact') ?? Infinity);
    if (ageMs > this.#staleMsMax || version < (this.#versions.get(key) ?? 0)) return undefined;
    this.#versions.set(key, version, versionBytes);
    return answer;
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
