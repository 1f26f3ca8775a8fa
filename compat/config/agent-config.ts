import type { GroupSettings } from '../../src/node/groups/group-forming.ts';
import type { AclSettings, FleetAclSettings } from '../acl/acl-settings.ts';
import type { WatchConfig } from './resolve-watches.ts';
import type { LogLevel } from '../../src/kernel/log-line.ts';
import type { SwimProfile } from '../../src/swim/profile.ts';
import type { ZoneRule } from '../fleet/zone-placement.ts';
import type { JsonObject } from '../wire/go-json.ts';
import type { Fragment } from './config-schema.ts';
import type { LoadOptions } from './load-options.ts';
import type { BudgetSettings } from '../../src/sharing/budgets.ts';
import type { Quota } from '../../src/state/space.ts';
import type { HistorySettings } from '../../src/io/history/history-file.ts';
import type { ValuesOf } from './own-key.ts';
import type { agentKeys, migrationKeys, sourceKeys } from './own-keys.ts';

/** Where a server listens: a TCP address, or the path of a Unix socket. */
export type Listener =
  | { readonly kind: 'tcp'; readonly host: string; readonly port: number }
  | { readonly kind: 'unix'; readonly path: string };

/** Ports; -1 for a disabled listener. Without gossip (`serfLan`) this gateway is a fleet of its own. */
export interface PortsConfig {
  readonly dns: number;
  readonly http: number;
  readonly https: number;
  readonly grpc: number;
  readonly grpcTls: number;
  readonly serfLan: number;
  readonly serfWan: number;
  readonly server: number;
}

export interface UnixSocketConfig {
  /** User and group by name or number. Default: those of the process. */
  readonly user: string | undefined;
  readonly group: string | undefined;
  /** Permission bits, such as 0o660. Default: decided by the umask. */
  readonly mode: number | undefined;
}

export interface HttpConfig {
  readonly responseHeaders: Readonly<Record<string, string>>;
  /** Path prefixes refused with 403. */
  readonly blockEndpoints: readonly string[];
  /** Networks that may write. Empty: all. */
  readonly allowWriteHttpFrom: readonly string[];
  readonly useCache: boolean;
  readonly headerBytesMax: number;
  readonly waitMsDefault: number;
  readonly waitMsMax: number;
  /** `discovery_max_stale`; 0 disables it. */
  readonly discoveryStaleMsMax: number;
  readonly enableDebug: boolean;
}

export interface TlsConfig {
  readonly certFile: string | undefined;
  readonly keyFile: string | undefined;
  readonly caFile: string | undefined;
  readonly caPath: string | undefined;
  readonly minVersion: 'TLSv1.2' | 'TLSv1.3';
  /** Whether HTTPS clients must have a certificate signed by the CA. */
  readonly verifyIncoming: boolean;
}

export type AgentTlsConfig = Omit<TlsConfig, 'verifyIncoming'>;

/** `grapevine.listen_for_hosts`. */
export interface HostListenerConfig {
  readonly port: number;
  /** Undefined: the server has no certificate. */
  readonly tls: AgentTlsConfig | undefined;
  /** What a connection must prove. `token`: a certificate, or a token for which `auto_encrypt` would issue one. */
  readonly requires: 'nothing' | 'certificate' | 'token';
}

/** `limits.request_limits`. Rates are per second, and `Infinity` for no limit. */
export interface RequestLimitsConfig {
  readonly mode: 'disabled' | 'permissive' | 'enforcing';
  readonly readRate: number;
  readonly writeRate: number;
}

export interface LimitsConfig {
  /** Connections per client address; 0: no limit. */
  readonly httpConnsPerClientMax: number;
  readonly httpsHandshakeMsMax: number;
  readonly kvValueBytesMax: number;
  readonly txnBytesMax: number;
  readonly requests: RequestLimitsConfig;
}

export interface DnsConfig {
  /** Lower case, ends in a dot. */
  readonly domain: string;
  readonly altDomain: string | undefined;
  readonly recursors: readonly string[];
  readonly recursorStrategy: 'sequential' | 'random';
  readonly recursorMsMax: number;
  readonly allowStale: boolean;
  readonly staleMsMax: number;
  readonly nodeTtlSeconds: number;
  /** TTLs by service name, or by a prefix that ends in `*`. */
  readonly serviceTtlSeconds: Readonly<Record<string, number>>;
  readonly onlyPassing: boolean;
  /** `grapevine.dns_prefer_region`. */
  readonly preferRegion?: boolean;
  readonly aRecordLimit: number;
  readonly udpAnswerLimit: number;
  readonly enableTruncate: boolean;
  readonly disableCompression: boolean;
  readonly nodeMetaTxt: boolean;
  readonly soa: {
    readonly refreshSeconds: number;
    readonly retrySeconds: number;
    readonly expireSeconds: number;
    readonly minTtlSeconds: number;
  };
}

export interface JoinConfig {
  readonly startJoin: readonly string[];
  readonly startJoinWan: readonly string[];
  readonly retryJoin: readonly string[];
  readonly retryJoinWan: readonly string[];
  readonly retryIntervalMs: number;
  readonly retryIntervalWanMs: number;
  /** 0: no limit. */
  readonly retryAttemptsMax: number;
  readonly retryAttemptsWanMax: number;
  /** Whether to look for the earlier members even if this gateway had left. */
  readonly rejoinAfterLeave: boolean;
  /** How long a failed member is kept. */
  readonly reconnectMsMax: number;
  readonly reconnectWanMsMax: number;
}

/** The timing of a pool, from `gossip_lan` and `gossip_wan`. */
export type GossipTiming = Pick<
  SwimProfile,
  | 'gossipNodes'
  | 'gossipIntervalMs'
  | 'probeIntervalMs'
  | 'probeTimeoutMs'
  | 'suspicionMult'
  | 'retransmitMult'
>;

export interface GossipConfig {
  /** 16, 24 or 32 bytes in base64. Unset: gossip is not encrypted. */
  readonly encryptKey: string | undefined;
  readonly encryptVerifyIncoming: boolean;
  readonly encryptVerifyOutgoing: boolean;
  readonly disableKeyringFile: boolean;
  /** Whether unencrypted gossip is allowed on addresses other than loopback: see `decideGossip`. */
  readonly allowPlaintext: boolean;
  readonly bindLan: string;
  readonly bindWan: string;
  /** Networks in which members may have addresses. Empty: all. */
  readonly lanAllowedCidrs: readonly string[];
  readonly wanAllowedCidrs: readonly string[];
  readonly disableCoordinates: boolean;
  readonly lan: GossipTiming;
  readonly wan: GossipTiming;
}

export interface ChecksConfig {
  readonly enableScriptChecks: boolean;
  readonly enableLocalScriptChecks: boolean;
  /** With `enable_agent_tls_for_checks`: the CAs that checks trust, and the certificate that they show. */
  readonly agentTls: AgentTlsConfig | undefined;
  /** Longest delay before a change of only the output is published; 0: none. */
  readonly updateIntervalMs: number;
  readonly outputBytesMax: number;
  readonly discardOutput: boolean;
}

export interface LogConfig {
  readonly level: LogLevel;
  readonly json: boolean;
  /** A path, or a directory if it ends in a slash. Unset: only standard output. */
  readonly file: string | undefined;
  readonly rotateMs: number;
  /** 0: not rotated by size. */
  readonly rotateBytes: number;
  /** 0: keeps all files, -1: none. */
  readonly rotateFilesMax: number;
  /** Unset: nothing goes to syslog. */
  readonly syslogFacility: number | undefined;
}

/** A program that takes metrics as they happen. */
export interface CollectorConfig {
  readonly kind: 'statsd' | 'statsite' | 'dogstatsd';
  readonly host: string;
  readonly port: number;
  /** For dogstatsd: `name:value`, or a name alone. */
  readonly tags: readonly string[];
}

export interface TelemetryConfig {
  /** `prometheus_retention_time`. 0 disables `?format=prometheus`, as in Consul. */
  readonly prometheusRetentionMs: number;
  readonly disableHostname: boolean;
  readonly metricsPrefix: string;
  readonly collectors: readonly CollectorConfig[];
  readonly filterDefault: boolean;
  readonly allowedPrefixes: readonly string[];
  readonly blockedPrefixes: readonly string[];
}

/** The Consul that is migrated, and how this gateway treats it. */
export interface MigrationConfig extends ValuesOf<typeof sourceKeys>, ValuesOf<typeof migrationKeys> {
  /** Consul's addresses, of which the first that responds is used. Empty: no Consul is configured. */
  readonly sources: readonly string[];
}

/**
 * The complete configuration of `grapevine agent`, validated and with defaults (those of Consul 1.8.7 unless noted).
 * It never changes; a reload creates another one from the same `loadOptions`.
 */
export interface AgentConfig extends ValuesOf<typeof agentKeys> {
  readonly nodeName: string;
  /** A lower-case UUID. Unset: the one in the data directory, else a new one. */
  readonly nodeId: string | undefined;
  readonly disableHostNodeId: boolean;
  readonly nodeMeta: Readonly<Record<string, string>>;
  /** What the catalog shows as the node's `Locality`; '' where it is not set. */
  readonly locality: { readonly region: string; readonly zone: string };
  readonly datacenter: string;
  readonly primaryDatacenter: string;
  /** Where the gateway runs; gossip uses it. Default: the datacenter. */
  readonly region: string;
  readonly devMode: boolean;
  /** Undefined only in dev mode. */
  readonly dataDir: string | undefined;
  /** As in Consul, dev mode keeps nothing on disk, even with a data directory. */
  readonly stateInMemory: boolean;
  readonly server: boolean;
  readonly bootstrap: boolean;
  /** Number of gateways that found the datacenter together; 0 unless at least 2. With 1, `bootstrap` is set. */
  readonly bootstrapExpect: number;

  readonly bindAddr: string;
  readonly advertiseAddr: string;
  readonly advertiseAddrWan: string;
  readonly taggedAddresses: Readonly<Record<string, string>>;
  readonly translateWanAddrs: boolean;
  readonly clientAddrs: readonly string[];
  readonly ports: PortsConfig;
  /** Empty if the listener is disabled. */
  readonly httpListeners: readonly Listener[];
  readonly httpsListeners: readonly Listener[];
  readonly dnsListeners: readonly Listener[];
  readonly unixSockets: UnixSocketConfig;

  readonly http: HttpConfig;
  readonly httpsTls: TlsConfig;
  readonly ui: { readonly enabled: boolean; readonly contentPath: string };
  readonly limits: LimitsConfig;
  readonly dns: DnsConfig;
  readonly join: JoinConfig;
  readonly gossip: GossipConfig;
  /** Rules for zones, at most one per prefix. */
  readonly zones: readonly ZoneRule[];
  /** Origins of gateways' HTTP APIs. If there are any, this is a light agent. */
  readonly gateways: readonly string[];
  /** Set if one of them is reached by HTTPS. */
  readonly gatewayTls: (AgentTlsConfig & { readonly serverName: string | undefined }) | undefined;
  readonly hostListener: HostListenerConfig | undefined;
  /** Set if `verify_outgoing` requires TLS and a gateway is listed with plain HTTP: what is wrong, and what to do. */
  readonly plaintextProblem: string | undefined;
  /** `advertise_reconnect_timeout` of a light agent, with `grapevine.region` if that is set. */
  readonly reconnect: { readonly ms: number; readonly region: string | undefined } | undefined;
  readonly acl: AclSettings;
  readonly fleetAcl: FleetAclSettings;
  readonly migration: MigrationConfig;
  readonly sharing: BudgetSettings;
  readonly quotas: readonly Quota[];
  /** Undefined: the history of keys is off. */
  readonly history: HistorySettings | undefined;
  readonly leave: {
    /** For SIGTERM; `skipOnInterrupt` is for SIGINT. */
    readonly onTerminate: boolean;
    readonly skipOnInterrupt: boolean;
    /** How long requests are still served after the gateway has left. */
    readonly drainMs: number;
  };
  /** Longest time that a request waits for an owner that cannot be reached (`performance.rpc_hold_timeout`). */
  readonly rpcHoldMs: number;
  /** From `performance.raft_multiplier` and `autopilot`. */
  readonly groups: GroupSettings;

  /** As in the files, with snake_case names. Includes `service` and `check`. */
  readonly services: readonly JsonObject[];
  readonly checkDefinitions: readonly JsonObject[];
  readonly checks: ChecksConfig;
  readonly sessionTtlMsMin: number;
  readonly watches: readonly WatchConfig[];

  readonly log: LogConfig;
  readonly telemetry: TelemetryConfig;
  readonly pidFile: string | undefined;
  readonly autoReloadConfig: boolean;

  /** Keys that were set but have no effect in Grapevine. */
  readonly ignoredKeys: readonly string[];
  /** Warnings for the log. */
  readonly warnings: readonly string[];
  /** The files that were read. */
  readonly sources: readonly string[];
  /** The merged settings under Consul's keys, from which a reload sees what has changed. */
  readonly given: Fragment;
  /** For loading the configuration again on SIGHUP. */
  readonly loadOptions: LoadOptions;
}
