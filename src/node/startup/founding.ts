import { hashText } from '../../replication/hash.ts';
import type { MemberState } from '../../swim/member.ts';

/** A gateway with what membership knows of it. */
export interface FoundingMember {
  readonly id: string;
  readonly name: string;
  readonly state: MemberState;
  readonly tags: Readonly<Record<string, string>>;
}

export interface FoundingView {
  /** `bootstrap_expect`, 2 or more. */
  readonly expect: number;
  readonly selfId: string;
  /** All known gateways, this one and failed ones included. */
  readonly members: readonly FoundingMember[];
}

export interface Founding {
  /** A digest of the waiting gateways that this one knows. It must be in this gateway's tags: see `foundingTags`. */
  readonly sees: string;
  /** This gateway founds the cluster now. */
  readonly found: boolean;
  /** Why it does not, for the log; empty when it does. */
  readonly reason: string;
  /** Node ids of gateways to join about every second, since one of them may have founded the cluster. */
  readonly ask: readonly string[];
}

/** Consul's tag of a server that waits for others. */
const expectTag = 'expect';
const seesTag = 'sees';
/** How many gateways are to be joined at a time. */
const askMax = 8;

/**
 * The tags of a gateway that waits for the cluster to be founded. Once it belongs to a cluster, it must drop `sees`.
 */
export function foundingTags(expect: number, sees: string): Readonly<Record<string, string>> {
  return { [expectTag]: String(expect), [seesTag]: sees };
}

/**
 * Decides whether this gateway founds the datacenter, where all gateways are started with the same `bootstrap_expect`
 * and none with `bootstrap`, like Consul's servers. There is no quorum to ask, and two founders would make two
 * clusters. So the gateway with the lowest node id founds, once there are enough of them and *each of them reports that
 * it sees exactly the same ones*.
 *
 * There are never two founders that knew a common gateway. For what a waiting gateway sees only grows, since failed
 * gateways stay in it until an operator removes them, and a gateway reports it no more once it has founded. Let F found
 * on the set S, G on the set T, and X be in both. X has reported both, so one set contains the other, say T contains S.
 * Then F is in T, and has reported T. But when F founded it had reported S at last, so S = T, and both founders are the
 * lowest id of the same set. Two sets without a common gateway make two clusters, as they would with Consul's servers.
 */
export function decideFounding({ expect, selfId, members }: FoundingView): Founding {
  const waiting = members.filter(({ id, state, tags }) => {
    return id === selfId || (state !== 'left' && tags[expectTag] === String(expect));
  });
  const ids = waiting.map(({ id }) => id).toSorted();
  const sees = digestOf(ids);
  const others = members.filter(({ id, state }) => id !== selfId && state !== 'left');
  const ask = others
    // A founder stops talking to gateways outside its cluster, so it looks failed to them. Gateways that seem failed are
    // therefore asked first.
    .toSorted((a, b) => Number(a.state === 'alive') - Number(b.state === 'alive') || (a.id < b.id ? -1 : 1))
    .slice(0, askMax)
    .map(({ id }) => id);
  const problem =
    disagreement(expect, selfId, members) ??
    (waiting.length < expect ? `${waiting.length} of ${expect} expected gateways have met` : undefined) ??
    unready(selfId, sees, waiting);
  const lowest = ids[0] === selfId;
  if (problem !== undefined) return { sees, found: false, reason: problem, ask };
  if (lowest) return { sees, found: true, reason: '', ask: [] };
  const founder = waiting.find(({ id }) => id === ids[0]);
  return { sees, found: false, reason: `${founder?.name} founds the cluster`, ask };
}

/** 64 bits in hex. A weak hash is enough, since node ids are random. */
function digestOf(ids: readonly string[]): string {
  const text = ids.join(' ');
  const hex = (hash: number): string => (hash >>> 0).toString(16).padStart(8, '0');
  return hex(hashText(text)) + hex(hashText(`#${text}`));
}

/** Names a gateway that expects another number: one of the configurations is wrong, and nobody may found. */
function disagreement(
  expect: number,
  selfId: string,
  members: readonly FoundingMember[],
): string | undefined {
  for (const { id, name, state, tags } of members) {
    const theirs = tags[expectTag];
    if (id === selfId || state === 'left' || theirs === undefined || theirs === String(expect)) continue;
    return `${name} expects ${theirs} gateways, and this one ${expect}: give all the same bootstrap_expect`;
  }
  return undefined;
}

function unready(selfId: string, sees: string, waiting: readonly FoundingMember[]): string | undefined {
  const away = waiting.find(({ id, state }) => id !== selfId && state === 'failed');
  if (away !== undefined) {
    return (
      `${away.name} cannot be reached, and may have founded the cluster: start it again, or if it is gone ` +
      `permanently, run \`grapevine force-leave ${away.name}\``
    );
  }
  const other = waiting.find(({ id, tags }) => id !== selfId && tags[seesTag] !== sees);
  return other === undefined ? undefined : `${other.name} does not see the same gateways yet`;
}
