import type { CheckValue, NodeValue, ServiceValue } from '../../src/state/values.ts';
import type { UserEvent } from '../events/user-event.ts';
import type { ResponseCount } from '../wire/response-counts.ts';
import type { IndexStep } from '../../src/state/migration/rollbacks.ts';

// What a light agent and its gateway exchange, as JSON below `agentsPath`:
//
//   agent                                        gateway
//   GET ready, to all gateways                   200, or 503 with the reason
//   PUT attach: generation, token, whole node    checks permissions, writes what differs, returns a random id
//   PUT heartbeat: id, every 2 s                 returns new events
//   PUT heartbeat: id, token, changes            at a change: checks permissions, writes what differs
//   PUT leave: id                                checks the permission, removes the node
//
// A host whose token has lost `node:write` stays attached, and its checks keep reporting. It can change nothing else.
// When it stops its node turns critical, unless an operator told it to leave.
//
// An agent has one request under way. After any failure it attaches again, under a higher generation. So a late request can only
// concern an attachment that has been replaced, and needs no sequence number. For the same reason both sides agree on the state to
// which changes apply.

export const agentsPath = '/v1/grapevine/agents/';

/** Marks what a light agent reads for itself, as for a DNS answer. The agent counts that answer, so the gateway does not. */
export const ownReadHeader = 'x-grapevine-own-read';

export const heartbeatMs = 2000;
/** After this time without a response an agent attaches elsewhere. See also `Patience`. */
export const answerMsMax = 3000;
/** After this time without a heartbeat a node is critical, unless `gossip_lan` asks for more: see `allowedSilenceMs`. */
export const silenceMsMax = 10_000;
/**
 * Clients give up a lock at an error of its monitor or renewal. So these requests wait for a gateway, until this many milliseconds
 * after the last response of any gateway. It must not be longer: Vault needs another 10 s to step down, and the successor of a lost
 * host may begin after 25 s. Other requests wait too, unless all gateways refuse connections.
 */
export const gatewayWaitMs = 15_000;

export const protocolBytesMax = 4 * 1024 * 1024;
export const jsonBytes = (value: object): number => Buffer.byteLength(JSON.stringify(value));

/** A service or check, with the secret that must be allowed to write it; '' for the anonymous token. */
export interface WithToken<T> {
  readonly value: T;
  readonly token: string;
}

export interface SentCheck extends WithToken<CheckValue> {
  /** The output is a placeholder: the real one follows in a later request. */
  readonly isOutputDeferred?: true | undefined;
}

export interface HostState {
  readonly node: NodeValue;
  readonly services: readonly WithToken<ServiceValue>[];
  /** Without serfHealth. */
  readonly checks: readonly SentCheck[];
}

/** The entries that are new or different since the last request, and the ids of those that are gone. */
export interface HostChanges extends HostState {
  readonly removedServices: readonly string[];
  readonly removedChecks: readonly string[];
}

/** The response to `ready`. */
export interface Readiness {
  /** How many agents are attached. */
  readonly hosts?: number;
  readonly region?: string;
  /** See `Fitness`. */
  readonly isSound?: boolean;
  /** Its writes succeed, if only late. */
  readonly commits?: boolean;
  /** It still takes agents, but a swap should wait. */
  readonly hasFullCore?: boolean;
  /** Its writes have lately waited for the disk. */
  readonly hasSlowDisk?: boolean;
  /** For the agent's watches. */
  readonly rollbacks?: readonly IndexStep[];
}

/** The APIs of a region's gateways. */
export interface RegionPeers {
  readonly region: string;
  readonly urls: readonly string[];
}

export interface Peers extends RegionPeers {
  /** A few gateways of each other region. */
  readonly others: readonly RegionPeers[];
}

export interface AttachRequest {
  /** From the last attachment, or ''. If omitted: the agent keeps no secret, and gets none. */
  readonly secret?: string | undefined;
  /** For the listener for hosts: see host-keys.ts. */
  readonly keyProofs?: readonly string[] | undefined;
  readonly datacenter: string;
  readonly generation: number;
  /** Needs `node:write`. */
  readonly token: string;
  readonly state: HostState;
  /** The agent may have missed the events of this many milliseconds. */
  readonly missedMs: number;
  /** The agent has `verify_outgoing`, and reaches gateways over plain HTTP all the same. */
  readonly violatesTls?: boolean | undefined;
  /** The host has kept its node at Consul. */
  readonly keepsNode?: boolean | undefined;
  /** The region where the host belongs; '' for that of this gateway. */
  readonly home: string;
  /** `advertise_reconnect_timeout`. Without `region`, the host's region is that of this gateway. */
  readonly reconnect?: { readonly ms: number; readonly region?: string | undefined } | undefined;
}

export interface HeartbeatRequest {
  readonly id: string;
  readonly changes?: HostChanges | undefined;
  /** What the agent has served by itself since the last heartbeat. */
  readonly responses?: readonly ResponseCount[] | undefined;
  /** The number of regions among which the host has chosen its own; 0 while it is choosing, or has failed over to another region. */
  readonly regions?: number | undefined;
  /** The shortest time of a heartbeat in this attachment, without `tookMs`, once there were a few. */
  readonly roundTripMs?: number | undefined;
  /** See `GatewayList.hasHomeSeed`. */
  readonly hasHomeSeed?: boolean | undefined;
  /** Replaces the token of the attachment, if it has `node:write`. */
  readonly token?: string | undefined;
}

export interface LeaveRequest {
  readonly id: string;
  /** The agent was told to leave, and not just stopped. */
  readonly isExplicit?: boolean | undefined;
}

/** An entry whose change was not published. The catalog keeps what it had. */
export interface Blocked {
  /** With `node` the gateway has published nothing but the states of checks. */
  readonly what: 'node' | 'service' | 'check';
  readonly id: string;
  readonly why: string;
}

/** The payload is in base64. */
export type SentEvent = Omit<UserEvent, 'payload'> & { readonly payload: string };

export type Answer =
  | {
      readonly kind: 'attached';
      readonly id: string;
      /** The entries of the request whose changes were not published. */
      readonly blocked: readonly Blocked[];
      /** The state in the request is not published yet, or not all of it: the next heartbeat repeats it. */
      readonly isPending: boolean;
      /** How long the gateway has worked on the state in the request. That time is no distance. */
      readonly tookMs?: number;
      readonly events: readonly SentEvent[];
      /** The gateway cannot deliver Consul's events, so the agent forwards requests for their list. */
      readonly eventsAtSource: boolean;
      /** How many gateways and light agents the datacenter has. */
      readonly members?: number;
      /** During a migration heartbeats are to have `responses`. */
      readonly countsResponses?: true;
      /** For a host that has kept its node: the migration is over, and Consul is off or no longer configured as `migration.source`. */
      readonly isConsulOff?: true;
      /** Sent at the attachment. */
      readonly secret?: string | undefined;
      /** Sent at the attachment, and after a change. */
      readonly peers?: Peers | undefined;
      /** To be kept for later attachments. Sent at the attachment, and after a change. */
      readonly keyProofs?: readonly string[] | undefined;
      /** Why the agent should look for another gateway. */
      readonly hindrance?: string | undefined;
      /** See `Fitness`. */
      readonly isMerelySlow?: true;
      /** Why the host's token may no longer write its node. */
      readonly tokenProblem?: string | undefined;
    }
  /** The gateway does not have this attachment, or no longer. */
  | { readonly kind: 'detached' }
  /** The agent must attach with this generation. */
  | { readonly kind: 'generation'; readonly next: number }
  | { readonly kind: 'refused'; readonly problem: string };
