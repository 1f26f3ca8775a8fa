import type { OriginId } from '../crdt/log-entry.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import type { JoinFailure, SwimEffect } from '../swim/effects.ts';
import type { MemberFacts, PersistedMember } from '../swim/member.ts';
import type { SwimProfile } from '../swim/profile.ts';
import type { RemovedMember } from '../swim/removed-members.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import type { GroupSettings } from './groups/group-forming.ts';
import type { CallResult } from './requests/calls.ts';
import type { Confirmation } from './requests/confirmation.ts';
import type { Channel } from '../wire/channel.ts';
import type { Message } from './message.ts';
import type { Replica } from './replica/replica.ts';
import type { CallService, LogPosition } from './requests/rpc-messages.ts';

/** Consul's LAN pool has all gateways of one datacenter, its WAN pool those of all datacenters. */
export type Pool = 'lan' | 'wan';

/** A member joined, changed, or is seen in another state. */
export type MemberChange = Extract<SwimEffect, { readonly kind: 'event' }>;

/** Members to store for the next start. */
export type PersistMembers = Extract<SwimEffect, { readonly kind: 'persist' }>;

export interface MachineOptions {
  readonly replica: Replica;
  /** What this gateway tells others about itself. Its origin is the replica's. */
  readonly self: Omit<MemberFacts, 'origin'>;
  /** 16 hex digits; empty while the gateway belongs to no cluster. */
  readonly cluster: string;
  /** As last stored; 0 for a new gateway. */
  readonly incarnation: number;
  /** The members as last stored. They are contacted first. */
  readonly known: readonly PersistedMember[];
  /** The removed members as last stored. */
  readonly removed?: readonly RemovedMember[] | undefined;
  /** The gateway has left its fleet, so `known` is empty, and is configured to join again. */
  readonly rejoins?: boolean;
  readonly profile: SwimProfile;
  /** Left out where this gateway takes no part in the WAN pool. */
  readonly wan?: { readonly name: string; readonly endpoint: Endpoint; readonly profile: SwimProfile };
  readonly random: () => number;
  readonly now: Instant;
  /** How long a request waits for the owner of a zone. */
  readonly ownerWaitMs: number;
  /** If omitted: `defaultGroupSettings`. */
  readonly groups?: GroupSettings;
  /** Milliseconds of a session's TTL, such as "15s"; 0 when the text is empty. */
  readonly ttlMsOf: (ttl: string) => number;
  /** A new random origin id. Needed when the database turns out to be a restored backup. */
  readonly newOrigin: () => OriginId;
  /** Stores members for the next start. Called inside the batch's transaction. */
  readonly persist: (members: PersistMembers) => void;
  /** Set where the caller drives `GatewayMachine.large`. Otherwise large commands are decided like all others. */
  readonly postponesLarge?: boolean;
  /** How long unneeded logs stay once all members have agreed to their removal. If omitted: 30 days. */
  readonly logRemovalWaitMs?: number;
  /** Why a gateway may not join this pool; undefined when it may. */
  readonly refuses?: (facts: MemberFacts) => string | undefined;
}

/** One leadership of a group. */
export interface Ballot {
  readonly groupId: string;
  readonly ballot: number;
}

/** The inputs of a gateway's machine. The caller chooses the `token`; the effect that answers the input repeats it. */
export type Input =
  | {
      readonly kind: 'command';
      readonly token: number;
      readonly command: Command;
      /** Set for a command of a group's leader. It is never forwarded, and ends with this ballot. */
      readonly as?: Ballot;
    }
  | {
      readonly kind: 'received';
      readonly pool: Pool;
      readonly from: Endpoint;
      readonly cluster: string;
      readonly messages: readonly Message[];
    }
  | { readonly kind: 'tick' }
  /** A message over the stream could not be delivered. */
  | { readonly kind: 'lost'; readonly pool: Pool; readonly to: Endpoint; readonly reason: string }
  /** Asks whether this replica has everything that a consistent read of this scope must see. */
  | {
      readonly kind: 'confirm';
      readonly token: number;
      readonly scope: ConfirmScope;
      /** See `Confirm.session`. */
      readonly session?: string;
    }
  | {
      readonly kind: 'join';
      readonly token: number;
      readonly pool: Pool;
      readonly endpoints: readonly Endpoint[];
    }
  /** Before a planned stop: hands the groups that this server leads to others. If it `leaves`, it gives up its seats too. */
  | { readonly kind: 'withdraw'; readonly token: number; readonly leaves: boolean }
  | { readonly kind: 'leave'; readonly token: number }
  | { readonly kind: 'force-leave'; readonly token: number; readonly name: string; readonly prune: boolean }
  /** Sets or removes one tag of this member. */
  | { readonly kind: 'set-tag'; readonly name: string; readonly value: string | undefined }
  | { readonly kind: 'update-self'; readonly tags: Readonly<Record<string, string>> }
  | {
      readonly kind: 'call';
      readonly token: number;
      readonly pool: Pool;
      /** Node id of a member. */
      readonly to: string;
      readonly service: CallService;
      readonly body: Uint8Array;
      readonly waitMs: number;
    }
  | {
      readonly kind: 'call-answer';
      readonly pool: Pool;
      readonly to: Endpoint;
      readonly id: number;
      /** The service that the call is for. */
      readonly service?: CallService;
      readonly result: CallResult;
    };

export type ConfirmScope =
  /** `isOfClient`: nothing but these keys will be read. If one is locked, the rest of the owner's log may lag: see `lockDigest`. */
  | { readonly kind: 'key'; readonly key: string; readonly isOfClient?: true }
  | { readonly kind: 'prefix'; readonly prefix: string; readonly isOfClient?: true }
  /** With a `region`, only the gateways and groups there are asked. */
  | { readonly kind: 'catalog' | 'sessions'; readonly region?: string }
  /** All that a group has written. */
  | { readonly kind: 'group'; readonly id: string }
  /** Everything that a group has written, confirmed by its leader without a majority. For a default read at a standby. */
  | { readonly kind: 'leader'; readonly id: string }
  /** No data. A majority confirms only that this server still leads the group. For a renewal. */
  | { readonly kind: 'ballot'; readonly id: string }
  /** A log up to a position. Nobody is asked, but missing entries are fetched from the gateway `from`. */
  | { readonly kind: 'position'; readonly position: LogPosition; readonly from: string }
  /** Whether one session exists: see `SessionSearch`. */
  | { readonly kind: 'session'; readonly id: string };

/** What the caller of a machine must do once the transaction of its inputs is on disk. */
export type Effect =
  | {
      readonly kind: 'send';
      readonly pool: Pool;
      readonly to: Endpoint;
      readonly channel: Channel;
      /** Large, and may wait behind other messages. */
      readonly bulk: boolean;
      readonly message: Message;
    }
  | { readonly kind: 'answer'; readonly token: number; readonly outcome: CommandOutcome }
  | { readonly kind: 'confirmed'; readonly token: number; readonly confirmation: Confirmation }
  | {
      readonly kind: 'joined';
      readonly token: number;
      /** How many members responded and let this gateway join. */
      readonly count: number;
      readonly failures: readonly JoinFailure[];
    }
  | { readonly kind: 'withdrawn'; readonly token: number }
  | { readonly kind: 'left'; readonly token: number }
  | { readonly kind: 'force-left'; readonly token: number; readonly result: 'done' | 'unknown' }
  | { readonly kind: 'member'; readonly pool: Pool; readonly change: MemberChange }
  /** Another gateway claims this one's name or id, or refuses to let it join. */
  | (Extract<SwimEffect, { readonly kind: 'conflict' | 'refused' }> & { readonly pool: Pool })
  | { readonly kind: 'cluster'; readonly id: string }
  /** Another gateway calls the process around this machine, which responds with the input `call-answer`. */
  | {
      readonly kind: 'called';
      readonly pool: Pool;
      readonly to: Endpoint;
      readonly from: string;
      readonly id: number;
      readonly service: CallService;
      readonly body: Uint8Array;
    }
  | { readonly kind: 'call-result'; readonly token: number; readonly result: CallResult }
  /** A line for the process's log. */
  | {
      readonly kind: 'notice';
      readonly level: 'info' | 'warn' | 'error';
      readonly text: string;
      readonly facts: Readonly<Record<string, string | number>>;
    };
