import { originForm, type OriginId } from '../crdt/log-entry.ts';
import { endpoint, sameEndpoint, type Endpoint } from '../wire/endpoint.ts';
import { hexId, struct, text, textMap, uint, type Schema } from '../wire/schema.ts';

export const nodeIdForm = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;

/** What a member tells of itself. Only the member itself changes it, always under a higher incarnation. */
export interface MemberFacts {
  /** Node name: unique in the pool among those that live, compared without case. In a WAN pool `name.datacenter`. */
  readonly name: string;
  /** Node id, a UUID in lower case. */
  readonly id: string;
  readonly endpoint: Endpoint;
  readonly datacenter: string;
  /** Where it runs: replication saves traffic between regions. */
  readonly region: string;
  /** Id of the log that it writes now. */
  readonly origin: OriginId;
  /** Serf's tags, which Consul's clients see. */
  readonly tags: Readonly<Record<string, string>>;
  /** The versions of the gossip protocol that it speaks, both included. */
  readonly protocolMin: number;
  readonly protocolMax: number;
}

export const memberFacts: Schema<MemberFacts> = struct<MemberFacts>({
  name: text(256),
  id: hexId(nodeIdForm),
  endpoint,
  datacenter: text(128),
  region: text(128),
  origin: hexId<OriginId>(originForm),
  tags: textMap(64, 512),
  protocolMin: uint(255),
  protocolMax: uint(255),
});

/** SWIM's states, and Serf's `left` for a member that left on purpose. Outside SWIM a suspect counts as alive. */
export type MemberState = 'alive' | 'suspect' | 'failed' | 'left';

export interface Member {
  readonly facts: MemberFacts;
  readonly state: MemberState;
  /** Only the member itself raises it, with every change of its facts and every refutation. */
  readonly incarnation: number;
  /**
   * The incarnation of `facts`. It is lower than `incarnation` when a suspicion of a later one arrived before its
   * facts.
   */
  readonly factsIncarnation: number;
}

/** A member as it is stored on disk. */
export interface PersistedMember extends Member {
  /** How long it had been failed or left when it was written, in milliseconds. Absent for live members. */
  readonly goneForMs?: number;
}

/** Whether a member counts as alive outside SWIM. */
export function isLive({ state }: { readonly state: string }): boolean {
  return state === 'alive' || state === 'suspect';
}

export function sameFacts(a: MemberFacts, b: MemberFacts): boolean {
  if (a === b) return true;
  const tagsOfA = Object.entries(a.tags);
  return (
    a.name === b.name &&
    a.id === b.id &&
    sameEndpoint(a.endpoint, b.endpoint) &&
    a.datacenter === b.datacenter &&
    a.region === b.region &&
    a.origin === b.origin &&
    a.protocolMin === b.protocolMin &&
    a.protocolMax === b.protocolMax &&
    tagsOfA.length === Object.keys(b.tags).length &&
    tagsOfA.every(([key, value]) => b.tags[key] === value)
  );
}

// Members are values. In a simulation thousands of machines hold equal ones, so the newest of each facts object is
// shared.
const newestOf = new WeakMap<MemberFacts, Member>();

export function memberOf(
  facts: MemberFacts,
  state: MemberState,
  incarnation: number,
  factsIncarnation: number,
): Member {
  const known = newestOf.get(facts);
  if (
    known !== undefined &&
    known.state === state &&
    known.incarnation === incarnation &&
    known.factsIncarnation === factsIncarnation
  ) {
    return known;
  }
  const member: Member = { facts, state, incarnation, factsIncarnation };
  if (known === undefined || known.incarnation <= incarnation) newestOf.set(facts, member);
  return member;
}

const lowered = new WeakMap<MemberFacts, string>();

/** The name in the form that is compared: Consul's node names are equal when they differ in case only. */
export function nameKey(facts: MemberFacts): string {
  let key = lowered.get(facts);
  if (key === undefined) {
    key = facts.name.toLowerCase();
    lowered.set(facts, key);
  }
  return key;
}

/** What to do about a member that has no version of the protocol in common with this one. */
export const upgradeAdvice =
  'a fleet may mix only two consecutive releases. Upgrade every older gateway and light agent to 0.9 first (docs/upgrade.md)';
