import type { PersistMembers } from '../../node/machine-port.ts';
import type { Store } from '../../state/store.ts';
import { memberFacts, type MemberState, type PersistedMember } from '../../swim/member.ts';
import { removedMembersMax, type RemovedMember } from '../../swim/removed-members.ts';
import {
  extended,
  flag,
  fromBytes,
  list,
  MalformedError,
  oneOf,
  struct,
  toBytes,
  uint,
} from '../../wire/schema.ts';

// The members of a gateway's last run, as stored in its database. When it starts, it looks for them, and continues
// above its own last incarnation. Without them it can still join by an address.

interface PersistedMembers {
  /** This gateway's own, 0 when nothing was stored. */
  readonly incarnation: number;
  readonly members: readonly PersistedMember[];
  /** Left out where there are none. */
  readonly removed?: readonly RemovedMember[];
  /** Members were left out, since the gateway had left them. */
  readonly hasLeft?: boolean;
}

type Stored = Required<PersistedMember>;

const membersMax = 20_000;
const incarnation = uint(2 ** 48);
const stored = extended<{
  incarnation: number;
  members: readonly Stored[];
  removed?: readonly RemovedMember[];
}>(
  {
    incarnation,
    members: list(
      struct<Stored>({
        facts: memberFacts,
        state: oneOf<MemberState>('alive', 'suspect', 'failed', 'left'),
        incarnation,
        factsIncarnation: incarnation,
        goneForMs: uint(2 ** 42),
      }),
      membersMax,
    ),
  },
  {
    removed: list(
      struct<RemovedMember>({ facts: memberFacts, goneForMs: uint(2 ** 42), isSought: flag }),
      removedMembersMax,
    ),
  },
);

const metaName = 'members';

/**
 * Reads what `memberKeeper` stored. A gateway that left on purpose gets no members, so that it does not look for the
 * pool, unless the operator wants that (`rejoin_after_leave`).
 */
export function loadMembers(store: Store, rejoinAfterLeave: boolean): PersistedMembers {
  const text = store.getMeta(metaName);
  if (text === undefined) return { incarnation: 0, members: [] };
  try {
    const kept = fromBytes(stored, Buffer.from(text, 'base64'), metaName);
    const hasLeft = store.getMeta('left') === '1' && !rejoinAfterLeave;
    if (!hasLeft) return { ...kept, members: kept.members.map(asPersisted) };
    return {
      incarnation: kept.incarnation,
      members: [],
      hasLeft: kept.members.some(({ state }) => state !== 'left'),
    };
  } catch (error) {
    // Written by a newer version, for instance. Any member can tell what was in it.
    if (error instanceof MalformedError) return { incarnation: 0, members: [] };
    throw error;
  }
}

/** 0 is stored for living members, so a member that has just gone is stored as gone for 1 ms. */
function asStored(member: PersistedMember): Stored {
  const { goneForMs } = member;
  return { ...member, goneForMs: goneForMs === undefined ? 0 : Math.max(1, Math.round(goneForMs)) };
}

function asPersisted({ goneForMs, ...member }: Stored): PersistedMember {
  return goneForMs === 0 ? member : { ...member, goneForMs };
}

/** Stores whether this gateway left on purpose. To be called inside a transaction. */
export function rememberLeaving(store: Store, left: boolean): void {
  store.setMeta('left', left ? '1' : '0');
}

/** Returns a function that stores changes of members. It has to be called inside a transaction. */
export function memberKeeper(store: Store, kept: PersistedMembers): (members: PersistMembers) => void {
  const byId = new Map(kept.members.map((member) => [member.facts.id, member]));
  return ({ incarnation: own, put, remove, removed }) => {
    for (const member of put) byId.set(member.facts.id, member);
    for (const id of remove) byId.delete(id);
    const members = [...byId.values()].map(asStored);
    const bytes = toBytes(stored, { incarnation: own, members, ...(removed.length > 0 && { removed }) });
    store.setMeta(metaName, Buffer.from(bytes).toString('base64'));
  };
}
