import type { KeepBody } from '../../compat/http/response/body-store.ts';
import type { Reply } from '../../compat/wire/http.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import type { TlsSettings } from '../consul/http/address.ts';

// The interface between a migration and the gateway that it runs in. Everything below `migration/` reaches state, time, other
// gateways and metrics through `GatewayPort`, so tests and the simulator can run a migration without a process.

/** The gateway that a migration runs in. */
export interface GatewayPort {
  readonly nodeId: string;
  readonly nodeName: string;
  readonly datacenter: string;
  /** As configured. If omitted: its own. */
  readonly primaryDatacenter?: string | undefined;
  /** The replicated and local registers of this gateway. */
  readonly view: ReadView;
  /** Resolves when the outcome is durable at this gateway, and at the owner if that is another gateway. */
  propose(command: Command): Promise<CommandOutcome>;
  /** Calls after every commit, with the topics that it touched (src/state/topics.ts). Returns a function that stops it. */
  onCommit(listener: (touched: ReadonlySet<string>) => void): () => void;
  /** All gateways of the fleet that have not left, this one too. */
  gateways(): readonly GatewayMember[];
  /** Returns a function that stops it. */
  onGatewaysChanged(listener: () => void): () => void;
  /** Tells the copier, which may have no clients itself, that those of this gateway are slow. If omitted: gateways do not tell. */
  readonly slowClients?: { tell(areSlow: boolean): void; areAnywhere(): boolean };
  /** The gateways of other datacenters. If omitted: there are none. */
  readonly wan?: WanPort;
  /** The transport for calls/calls.ts. Use `ask`, which validates the reply. */
  call(nodeName: string, topic: string, body: unknown, waitMs: number): Promise<unknown>;
  /** The transport for calls/calls.ts. Use `serve`, which validates the request. */
  serve(topic: string, handler: (body: unknown, from: string) => Promise<unknown>): void;
  /** The node id of the gateway that owns the zone of a prefix, or leads its group; undefined: no zone yet, or no leader. */
  ownerOf(prefix: string): string | undefined;
  /** The groups that this gateway leads now. A change touches `topic.groups`. */
  readonly leaderships: () => readonly Leadership[];
  /** The node names of a group's servers; undefined for an owner that is no group. */
  readonly serversOf: (ownerId: string) => readonly string[] | undefined;
  /** The node names of the other live servers of this server's groups, with their spares. */
  readonly fellowServers: () => readonly string[];
  /** Whether most servers of one of those groups count as failed. */
  readonly lacksMajority: () => boolean;
  /** How long a call to a fellow server may take, and `rpc_hold_timeout`. */
  readonly groupWaits: () => { readonly callMs: number; readonly ownerWaitMs: number };
  /** The origin of this gateway's log, and the seq of its newest entry. */
  ownHead(): { readonly origin: string; readonly seq: number };
  /** Resolves once this replica has a log up to `seq`; rejects after `waitMs`. */
  untilSeen(origin: string, seq: number, waitMs: number): Promise<void>;
  /** What other gateways have not acknowledged yet of this gateway's log. */
  readonly backlog: () => { readonly messages: number; readonly bytes: number };
  /** Whether this gateway's core is full, or was in the last second. */
  readonly isCoreBusy: () => boolean;
  /** Keeps the body of a response, in a file where memory has no room. */
  readonly keepBody: KeepBody;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Logger;
  readonly metrics: PartMetrics;
}

export interface WanPort {
  /** The other datacenters whose gateways have joined and not left, the nearest first. */
  datacenters(): readonly string[];
  /** Reads paths of the HTTP API at a gateway of that datacenter. Undefined: none is reachable. */
  ask(datacenter: string, token: string): ((path: string) => Promise<Reply>) | undefined;
  /** The transport for calls/calls.ts. Use `askOtherDatacenter`. */
  call(datacenter: string, topic: string, body: unknown, waitMs: number): Promise<unknown>;
}

export interface GatewayMember {
  readonly nodeId: string;
  readonly nodeName: string;
  readonly region: string;
  readonly alive: boolean;
}

/** Names are dotted, without the prefix `grapevine.migration.`. Labels have few values. */
export interface PartMetrics {
  counter(name: string, labels?: Readonly<Record<string, string>>): (by?: number) => void;
  gauge(name: string, read: () => number, labels?: Readonly<Record<string, string>>): void;
  /** A changing set of values with one name and different labels. */
  gauges(
    name: string,
    read: () => readonly { readonly labels: Readonly<Record<string, string>>; readonly value: number }[],
  ): void;
  /** Milliseconds. */
  histogram(name: string, labels?: Readonly<Record<string, string>>): (value: number) => void;
}

/** Consul as it is configured at this gateway. */
export interface SourceSettings {
  /** At least one; the first that responds is used. */
  readonly addresses: readonly string[];
  /** The gateway's own; '': none. A reload changes it and `tls`, so keep no copy of either. */
  readonly token: string;
  readonly tls: TlsSettings;
  /** The header `Authorization` of the gateway's own requests, for a proxy. Clients' requests never get it. */
  readonly authorization?: string | undefined;
  readonly requestsPerSecondMax: number;
  readonly connectionsMax: number;
  /** The operator has not set `connectionsMax`, so clients' watches may use more connections if Consul allows them. */
  readonly mayAddConnections?: boolean;
  /** `acl.max_stale`. 0 or left out: no limit. */
  readonly aclStaleMsMax?: number;
  readonly timeoutMs: number;
  /** Whether the gateway's own requests only read: it is a trial. Those of clients are forwarded all the same. */
  readonly isReadOnly?: boolean;
  /** How long an address may be silent before it is probed, if there are others, milliseconds. If omitted: 750. */
  readonly noticeMs?: number;
  /** Whether Consul is on this machine, and requests wait while it restarts. Its address may change then. */
  readonly awaitsRestart?: () => boolean;
}

/** This gateway as the leader of a group, in one ballot. The object stays usable when the ballot is over, and then fails. */
export interface Leadership {
  readonly groupId: string;
  readonly ballot: number;
  /**
   * The command is never forwarded. After `not-owned`, the next leader may still have the command, and then applies it before any
   * other.
   */
  propose(command: Command): Promise<CommandOutcome>;
  /**
   * Resolves to true once a later write of this ballot is chosen, which means that all earlier writes are decided. False: the
   * ballot is over.
   */
  settle(): Promise<boolean>;
  /** The origin of the group's log, and how far this gateway has it. */
  head(): { readonly origin: string; readonly seq: number };
}
