import type { Autopilot } from '../wire/autopilot.ts';
import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { AgentPort } from '../agent/agent-port.ts';
import type { EventLog } from '../events/event-log.ts';
import type { LightAgentsPort } from '../light/light-agents-port.ts';
import type { PreparedQueries } from '../prepared-query/execution.ts';
import type { SnapshotPort } from '../snapshot/snapshot-port.ts';
import type { KeyChanges } from '../watch/key-changes.ts';
import type { WaitLimits } from '../wire/read-options.ts';
import type { AclPort } from './acl/acl-port.ts';
import type { MigrationPort } from './grapevine/migration-port.ts';
import type { MirrorDigest } from './grapevine/mirror-digest.ts';
import type { SessionRenewals, SessionSearch } from './session/renewals.ts';
import type { SharingPort } from './grapevine/sharing-port.ts';
import type { FreshnessCheck } from '../wire/freshness.ts';
import type { SpaceStatus } from '../fleet/space-status.ts';
import type { ClientCounts } from '../incident/clients/client-counts.ts';
import type { IncidentPort } from '../incident/incident-port.ts';

/** Names and addresses of this gateway, as responses show them. */
export interface GatewayFacts {
  /** It runs on the machine of one of Consul's servers, under that server's name. */
  readonly sharesNode?: boolean;
  readonly nodeName: string;
  readonly nodeId: string;
  readonly datacenter: string;
  /** If omitted: the datacenter. */
  readonly primaryDatacenter?: string;
  /** Advertised IP address. */
  readonly address: string;
  readonly nodeMeta: Readonly<Record<string, string>>;
  readonly taggedAddresses: Readonly<Record<string, string>>;
  readonly locality?: { readonly region: string; readonly zone: string };
  /** If omitted: Consul's defaults. */
  readonly autopilot?: Autopilot;
  /** Grapevine's own version. */
  readonly version: string;
  /** Port that `status/leader` and `status/peers` show. */
  readonly serverPort: number;
}

export interface RouteLimits {
  /** limits.kv_max_value_size (Consul: 524288). */
  readonly kvValueBytesMax: number;
  /** limits.txn_max_req_len (Consul: 524288). */
  readonly txnBytesMax: number;
  /** Operations in one transaction (Consul: 64, 128 since 1.14). */
  readonly txnOpsMax: number;
  /** session_ttl_min (Consul: 10 s). */
  readonly sessionTtlMsMin: number;
  /** default_query_time and max_query_time. Default: Consul's. */
  readonly waits?: WaitLimits;
}

/**
 * What routes may use. Routes do no I/O themselves: they read the view, and return an answer or a command. Each port
 * with effects is declared beside the part that implements it.
 */
export interface RouteContext {
  readonly view: ReadView;
  readonly gateway: GatewayFacts;
  readonly limits: RouteLimits;
  /** The fleet's time, which outvotes a wrong wall clock: for the expiry of tokens, and times that people read. */
  readonly fleetMs: () => number;
  /** The monotonic clock: for durations. */
  readonly monoMs: () => number;
  /** A random UUID. */
  readonly newId: () => string;
  readonly freshness: FreshnessCheck;
  readonly scheduler: Scheduler;
  /** Whether this gateway has ever had all the data of its datacenter. If omitted: it has. */
  readonly isComplete?: () => boolean;
  /** Resolves when it has, or after a time limit. Undefined while there is no gateway to fetch from. */
  readonly untilComplete?: () => Promise<void> | undefined;
  /** The index from which reverse replication needs tombstones; undefined: it needs none. */
  readonly tombstonesNeededFrom?: () => number | undefined;
  /** See `CertificateExpiry.warnings`. */
  readonly certificateWarnings?: () => readonly string[];
  /** On a swapped server: why its API is open to more clients than Consul's was. */
  readonly accessProblem?: () => string | undefined;
  /** The gateway runs on the machine of one of Consul's servers. */
  readonly isInPlace?: boolean;
  readonly space?: () => SpaceStatus;
  readonly keyChanges: KeyChanges;
  readonly sessions: SessionRenewals;
  /** If omitted: there is no other gateway. */
  readonly sessionSearch?: SessionSearch;
  readonly preparedQueries: Pick<PreparedQueries, 'execute'>;
  readonly events: EventLog;
  readonly snapshots: SnapshotPort;
  readonly mirrorDigest: MirrorDigest;
  /** The gateway's own agent and its process. */
  readonly agent: AgentPort;
  readonly lightAgents?: LightAgentsPort;
  /** The request came to the listener for hosts. */
  readonly isHostListener?: boolean;
  readonly migration?: MigrationPort;
  readonly sharing?: SharingPort;
  readonly incidents?: IncidentPort;
  readonly clientCounts?: ClientCounts | undefined;
  /** Set for a request of a light agent: its `translate_wan_addrs`, which counts in place of the gateway's. */
  readonly translateWanAddrs?: boolean;
  /** Set for a request of a light agent: its `discovery_max_stale`. Above 0 it counts in place of the gateway's. */
  readonly discoveryStaleMsMax?: number;
  /** Set while a read of services is served from the copy of this other datacenter. */
  readonly servicesOf?: string;
  /** Undefined: ACLs are off. */
  readonly acl?: AclPort;
}

/** What the routes of an agent may use. A light agent serves these routes too, and has no more than this. */
export interface AgentRouteContext extends Pick<
  RouteContext,
  | 'view'
  | 'gateway'
  | 'limits'
  | 'fleetMs'
  | 'monoMs'
  | 'newId'
  | 'freshness'
  | 'scheduler'
  | 'events'
  | 'lightAgents'
> {
  readonly agent: Omit<AgentPort, 'fleet'>;
  readonly acl?: Pick<AclPort, 'isOn' | 'agentTokens'>;
}
