import type { OriginId } from '../../src/crdt/log-entry.ts';
import type { Coordinate } from '../../src/state/catalog/coordinates.ts';
import type { Propose } from '../../src/state/command.ts';
import type { MemberFacts, MemberState } from '../../src/swim/member.ts';
import type { Endpoint } from '../../src/wire/endpoint.ts';
import type { ReadScope } from '../wire/read-scope.ts';

// What the HTTP API, the agent and the command line need from the fleet: interfaces only. Gateways are named by
// their node names.

/** The gateways of one datacenter form a pool, as Consul's LAN pool. Datacenters meet in a second one. */
export type Pool = 'lan' | 'wan';

export interface MemberView {
  readonly facts: MemberFacts;
  readonly state: MemberState;
  /** It has announced that it leaves (Serf's `leaving`). */
  readonly leaving: boolean;
  readonly incarnation: number;
  /** Smoothed round-trip time from this gateway in milliseconds; undefined if never measured, 0 for itself. */
  readonly rttMs: number | undefined;
  /** When this gateway learned of the present state: milliseconds since the epoch. */
  readonly sinceMs: number;
}

/** How a zone got its present owner. */
export type ZoneCause = 'founded' | 'delegated' | 'placed' | 'taken-over' | 'lent' | 'taken-back';

/** Servers of one region that own zones together. */
export interface GroupView {
  readonly id: string;
  readonly name: string;
  readonly region: string;
  /** How many seats it should have. */
  readonly size: number;
  /** Rises with each election, as Raft's term. */
  readonly ballot: number;
  /** Node id; undefined while it has no leader. */
  readonly leaderId: string | undefined;
  /** How many further servers may fail; -1 if it has no majority. */
  readonly tolerates: number;
  /** See `GroupStatus`. */
  readonly problem?: string;
  readonly isHalfRestored?: boolean;
  readonly seats: readonly SeatView[];
}

export interface SeatView {
  readonly nodeId: string;
  readonly name: string;
  readonly isLive: boolean;
  /** Round-trip time in milliseconds from this gateway, if it has a seat in the same group and has measured it. */
  readonly rttMs: number | undefined;
}

/** What an operator asks for. What is left empty is chosen. */
export interface GroupRequest {
  readonly name: string;
  readonly region: string;
  /** Node names. */
  readonly servers: readonly string[];
}

export interface GroupPort {
  /** The groups that were not dissolved, by name. */
  list(): readonly GroupView[];
  /** Creates a group without zones, and resolves once it has a leader. */
  create(request: GroupRequest): Promise<GroupView | FleetRefusal>;
  /** Sets how many servers a group has: 3 or 5. */
  resize(name: string, size: number): Promise<FleetOutcome>;
  /** Gives the zones and sessions of a group to the gateway of this node name. */
  dissolve(name: string, gateway: string): Promise<FleetOutcome>;
}

export interface ZoneView {
  /** A prefix of keys, or `externalNodes` (src/state/zones/zones.ts). */
  readonly prefix: string;
  /** Node id of the owner, or the id of its group. */
  readonly ownerId: string;
  /** Node name of the owner, or `group NAME`; '' if it is no known member. */
  readonly owner: string;
  /** Set if the owner is a group. */
  readonly group?: GroupView;
  readonly region: string;
  readonly term: number;
  /** When the zone got this owner, by the clock of the granting gateway: milliseconds since the epoch. */
  readonly sinceMs: number;
  readonly cause: ZoneCause;
  /** Node name of the granting gateway; '' if unknown. */
  readonly by: string;
  /** The operator's reason for a takeover; else ''. */
  readonly reason: string;
  /** Whether the owner can be reached; true for this gateway's own zones. */
  readonly reachable: boolean;
  /** Whether the owner accepts writes, as far as this gateway knows. False during a handoff. */
  readonly ready: boolean;
  /** Why the zone is not reachable or not ready; else ''. */
  readonly problem: string;
}

/** What this gateway has received of the log of one origin. */
export interface OriginView {
  readonly origin: OriginId;
  readonly nodeId: string;
  /** Node name; '' if the gateway is no known member. */
  readonly node: string;
  readonly region: string;
  /** Highest seq known to exist. */
  readonly headKnown: number;
  /** Highest seq received. */
  readonly headSeen: number;
  /** Highest seq below which nothing is missing. */
  readonly contiguous: number;
  /** Number of seqs missing up to the known head, and the first gaps. */
  readonly missing: number;
  readonly gaps: readonly { readonly from: number; readonly to: number }[];
  /**
   * Milliseconds since this replica last was proved to have the whole log; undefined if not since the start, 0 for
   * this gateway's own log.
   */
  readonly ageMs: number | undefined;
  /** Whether the gateway logs under this origin now. False for its earlier origins. */
  readonly active: boolean;
}

/** How up to date this replica is, for the headers KnownLeader and LastContact. */
export interface Freshness {
  /** Whether all owners of the scope can be reached. */
  readonly knownLeader: boolean;
  /** Milliseconds since this replica was last proved to have all that the owners wrote. */
  readonly lastContactMs: number;
  /** Set if another gateway owns a part of the scope, so that newer writes may exist there. */
  readonly remote?: true;
  /** The datacenter from which the scope is copied. */
  readonly home?: string;
  /** Set until this gateway has had all data once. Nothing may be served from its replica. */
  readonly incomplete?: true;
}

/** A zone whose owner did not confirm that this replica is up to date. `owner`: its node name, or id if unknown. */
export interface Unconfirmed {
  readonly kind: 'unconfirmed';
  readonly zone: string;
  readonly owner: string;
  readonly reason: string;
}

export type Confirmation = { readonly kind: 'confirmed' } | Unconfirmed;

/** The result of joining one address. `error` is a text for people. */
export type JoinResult =
  | { readonly endpoint: Endpoint; readonly ok: true }
  | { readonly endpoint: Endpoint; readonly ok: false; readonly error: string };

/**
 * The outcome of a change to the fleet. If refused, nothing was changed; `message` is one line, sent with `status`.
 */
export type FleetOutcome = { readonly kind: 'done' } | FleetRefusal;

export interface FleetRefusal {
  readonly kind: 'refused';
  readonly status: 400 | 404 | 409 | 413 | 500;
  readonly message: string;
}

/** The keyring of one member, or why the operation failed there. Keys are in base64. */
export type KeyringAnswer =
  | { readonly node: string; readonly ok: true; readonly keys: readonly string[]; readonly primary: string }
  | { readonly node: string; readonly ok: false; readonly error: string };

export interface KeyringReport {
  readonly pool: Pool;
  /** Number of live members asked, this one included. Members that did not respond in time have no entry. */
  readonly asked: number;
  readonly answers: readonly KeyringAnswer[];
}

export type KeyringOperation =
  | { readonly kind: 'list'; readonly localOnly: boolean }
  | { readonly kind: 'install' | 'use' | 'remove'; readonly key: string };

/**
 * A conflict: a write that its owner logged beyond the fence of the next grant. It is kept and shown, and never
 * applied automatically.
 */
export interface ConflictView {
  /** Rises in the order in which conflicts arrived. Text that is safe in URLs. */
  readonly id: string;
  readonly zone: string;
  readonly kind: number;
  readonly key: string;
  /** The register's encoded value; `null` for a deletion. */
  readonly value: Uint8Array | null;
  /** The term under which it was written, and that of the zone when it arrived. */
  readonly term: number;
  readonly zoneTerm: number;
  /** When it was written, by the writer's clock: microseconds since the epoch. */
  readonly stamp: number;
  readonly origin: OriginId;
  readonly seq: number;
  /** Node name of the writer, or its id if unknown. */
  readonly node: string;
  /** When it arrived at this gateway: milliseconds since the epoch. */
  readonly keptMs: number;
  /** Whether it was written again by a replay. */
  readonly replayed: boolean;
  /** It is replayed only by its id. */
  readonly isLockRelease?: boolean;
}

/** A received record that broke a rule, such as that of one writer per key, and was not merged. */
export interface QuarantineView {
  readonly id: string;
  readonly reason: string;
  readonly kind: number;
  readonly key: string;
  readonly origin: OriginId;
  readonly seq: number;
  readonly node: string;
  readonly keptMs: number;
}

/** Changes to zones and conflicts. The owner carries them out; a takeover is carried out by this gateway. */
export interface ZonePort {
  /** Gives a zone, or a longer prefix in one, to the gateway or the group of this name. */
  delegate(prefix: string, gateway: string): Promise<FleetOutcome>;
  /** Makes this gateway the owner without the present owner's consent. `all`: see `ZoneTakeover`. */
  takeover(prefix: string, reason: string, all?: boolean): Promise<FleetOutcome>;
  /** Writes conflicts again as new writes: those given, or all that were not replayed yet. */
  replay(ids: readonly string[] | undefined): Promise<readonly ReplayResult[]>;
  /** Removes conflicts: those given, or all that were replayed. */
  drop(ids: readonly string[] | undefined): Promise<readonly ReplayResult[]>;
}

export interface ReplayResult {
  readonly id: string;
  readonly key: string;
  readonly outcome: FleetOutcome;
}

/** A bounded queue. `dropped`: number of entries dropped since the start. */
export interface QueueView {
  readonly name: string;
  readonly length: number;
  readonly lengthMax: number;
  readonly dropped: number;
}

/** Counters since the start. */
export interface FleetCounters {
  /** By name (`packets_sent`, `bytes_received`, `duplicates`, `retransmissions`, `forwards`, …). */
  readonly totals: Readonly<Record<string, number>>;
  readonly queues: readonly QueueView[];
  /** Lifeguard's health score; 0 is healthy. */
  readonly healthScore: number;
  /** Comparisons with other gateways that found different state, and registers that they repaired. */
  readonly divergence: { readonly found: number; readonly repaired: number; readonly lastMs: number };
  readonly conflicts: number;
  readonly quarantined: number;
}

/** The fleet as this gateway sees it. */
export interface FleetPort {
  /** 16 hex digits; '' while this gateway belongs to no cluster. */
  readonly clusterId: string;
  /** Whether this gateway has ever had all the data of its datacenter. */
  readonly isComplete: boolean;
  /** What this gateway waits for since its start, as a text for people; '' once it works normally. */
  readonly waiting: string;
  /** `grapevine.regional`. */
  readonly isRegional: boolean;
  /** Why a load balancer should prefer other gateways now; '' if it need not. */
  readonly unfit: string;
  /** Names of the live gateways of other regions that this one cannot reach directly. */
  linksDown(): readonly string[];
  /** The members whose clocks disagree with the majority. A positive offset is ahead. */
  wrongClocks(): readonly { readonly name: string; readonly offsetMs: number }[];
  /** This gateway, which `members` also contains. */
  self(pool: Pool): MemberView;
  /** All members that were not removed, in no order. */
  members(pool: Pool): readonly MemberView[];
  /**
   * Calls `listener` after each change of a member, except of its round-trip time. Returns a function that ends
   * this.
   */
  onMembersChanged(listener: () => void): () => void;

  zones(): readonly ZoneView[];
  readonly zone: ZonePort;
  readonly groups: GroupPort;
  /** Whether this gateway owns the zone of external nodes, or leads the group that does. */
  ownsCatalog(): boolean;
  /** Where it leads that group: proposes commands that end with its ballot, instead of going to a later leader. */
  asCatalogLeader(): Propose | undefined;

  origins(): readonly OriginView[];
  /** The gateway that wrote a register, by the local number in its row (`Row.origin`). */
  writer(originRef: number): Pick<OriginView, 'origin' | 'node' | 'nodeId' | 'region'> | undefined;

  /** The freshness of a scope. Called for every read, so it only uses what is known. */
  freshness(scope: ReadScope): Freshness;
  /**
   * Resolves once this replica has all that the owners of the scope had at the time of the call, or when one of them
   * did not respond within the RPC time limit.
   */
  confirm(scope: ReadScope): Promise<Confirmation>;

  /** This gateway's network coordinate; undefined if coordinates are disabled. */
  coordinate(): Coordinate | undefined;

  join(endpoints: readonly Endpoint[], pool: Pool): Promise<readonly JoinResult[]>;
  /**
   * Announces that this gateway leaves. Resolves when other members know it, or after a time limit. The process goes
   * on.
   */
  leave(): Promise<void>;
  /**
   * Marks a failed member as left; with `prune` also removes it. A live member refutes this at once. The caller has
   * checked that the name exists.
   */
  forceLeave(name: string, prune: boolean): Promise<FleetOutcome>;

  /** Undefined if gossip is not encrypted. */
  readonly keyring: { run(order: KeyringOperation): Promise<readonly KeyringReport[]> } | undefined;

  /** Up to `limit` conflicts, ordered by id, starting after `after` ('': from the first). */
  conflicts(after: string, limit: number): readonly ConflictView[];
  quarantine(after: string, limit: number): readonly QuarantineView[];

  counters(): FleetCounters;
}
