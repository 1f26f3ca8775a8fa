// Makes a revocation at Consul take effect at the gateways, which cache tokens.
//
// 1. A gateway trusts its cache only for a second after it began to read Consul's indexes of ACLs. A new index outdates the cache.
// 2. A gateway that has forwarded a change tells the others before it acknowledges the change. If one of its region does not
//    reply, it waits until that gateway's second is over (tell-acl-change.ts).
// 3. If Consul does not show its indexes within a second, the cache counts as during any outage of Consul (source-access.ts, A3).

import { inTime, type Clock } from '../../src/kernel/clock.ts';
import type { Consul } from '../consul/consul.ts';
import { anonymousAccessorId } from '../../compat/acl/token-record.ts';
import { aclsTrustedMs } from '../../compat/acl/revocations.ts';

/** Each rises with every change in its table, also with a deletion. */
export interface AclIndexes {
  readonly tokens: number;
  readonly policies: number;
  readonly roles: number;
}

const managementPolicyId = '00000000-0000-0000-0000-000000000001';

/** These responses are small, and have the index of the whole table. A blocking query would wake only for the entries in them. */
export async function readAclIndexes(consul: Pick<Consul, 'ask'>): Promise<AclIndexes> {
  const indexOf = async (path: string): Promise<number> => {
    const answer = await consul.ask({ method: 'GET', path });
    if (answer.kind !== 'answer') throw new Error(answer.why);
    if (answer.status !== 200) throw new Error(`Consul responds to ${path} with ${answer.status}`);
    return Number(answer.header('x-consul-index') ?? 0);
  };
  const [tokens, policies, roles] = await Promise.all([
    indexOf(`/v1/acl/token/${anonymousAccessorId}`),
    indexOf(`/v1/acl/policy/${managementPolicyId}`),
    indexOf(`/v1/acl/roles?policy=${managementPolicyId}`),
  ]);
  return { tokens, policies, roles };
}

/** Rules 1 and 3. It reads the indexes only while requests come. */
export class AclWatch {
  readonly #clock: Clock;
  readonly #read: () => Promise<AclIndexes>;
  readonly #outdate: (what: 'tokens' | 'all') => void;
  #indexes: AclIndexes | undefined;
  /** When the latest read began, and the latest one that has succeeded. */
  #askedMs = -Infinity;
  #checkedMs = -Infinity;
  #reading: Promise<void> | undefined;
  #isSilent = false;
  #endedMs = -Infinity;

  constructor(clock: Clock, read: () => Promise<AclIndexes>, outdate: (what: 'tokens' | 'all') => void) {
    this.#clock = clock;
    this.#read = read;
    this.#outdate = outdate;
  }

  /** Undefined: the cache may be used now. Otherwise ask again once the promise has resolved. */
  untilChecked(): Promise<void> | undefined {
    const nowMs = this.#clock.monoMs();
    if (this.#reading === undefined && nowMs - this.#askedMs >= aclsTrustedMs / 2) this.#check(nowMs);
    return this.#isSilent || nowMs - this.#checkedMs < aclsTrustedMs ? undefined : this.#reading;
  }

  #check(askedMs: number): void {
    this.#askedMs = askedMs;
    // Consul may have returned since the last request.
    if (askedMs - this.#endedMs > aclsTrustedMs) this.#isSilent = false;
    const read = this.#read().then(
      (indexes) => this.#compare(indexes, askedMs),
      () => false,
    );
    this.#reading = inTime(this.#clock, aclsTrustedMs, read).then((isRead) => {
      this.#isSilent = isRead !== true;
      return isRead === undefined ? void read.then(() => this.#end()) : this.#end();
    });
  }

  #end(): void {
    this.#reading = undefined;
    this.#endedMs = this.#clock.monoMs();
  }

  #compare(now: AclIndexes, askedMs: number): true {
    const before = this.#indexes;
    if (now.policies !== before?.policies || now.roles !== before.roles) this.#outdate('all');
    else if (now.tokens !== before.tokens) this.#outdate('tokens');
    this.#indexes = now;
    this.#checkedMs = askedMs;
    return true;
  }
}
