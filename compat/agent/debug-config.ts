import { formatGoDuration, nsPerMs } from '../wire/go-duration.ts';
import type { JsonObject, JsonValue } from '../wire/go-json.ts';
import type { AgentConfig, Listener } from '../config/agent-config.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { isDiscovery } from '../cloud-join/arguments.ts';
import { consulVersion } from './own-catalog-entries.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

const hidden = 'hidden';

/**
 * The effective configuration under the names of Consul's `DebugConfig`: all settings that have an effect in Grapevine, and
 * those that clients read although the feature does not exist in Grapevine (`ConnectEnabled`, `GRPCPort`, …). Secrets are
 * hidden.
 */
export function debugConfig(
  config: AgentConfig,
  gateway: Pick<GatewayFacts, 'nodeId' | 'version'>,
): JsonObject {
  return {
    ACLDefaultPolicy: config.fleetAcl.defaultPolicy,
    ACLDownPolicy: config.acl.downPolicy,
    ACLEnableTokenPersistence: config.fleetAcl.persistsTokens,
    ACLPolicyTTL: duration(config.acl.policyTtlMs),
    ACLRoleTTL: duration(config.acl.roleTtlMs),
    ACLTokenTTL: duration(config.acl.tokenTtlMs),
    ACLsEnabled: config.fleetAcl.enabled,
    AdvertiseReconnectTimeout: config.given.advertise_reconnect_timeout ?? '0s',
    AutoReloadConfig: config.given.auto_reload_config ?? false,
    ...identity(config, gateway),
    ...addresses(config),
    ...checksAndServices(config),
    ...dns(config),
    ...http(config),
    ...gossip(config),
    ConnectEnabled: false,
    Logging: {
      LogFilePath: config.log.file ?? '',
      LogJSON: config.log.json,
      LogLevel: config.log.level.toUpperCase(),
      LogRotateBytes: config.log.rotateBytes,
      LogRotateDuration: duration(config.log.rotateMs),
      LogRotateMaxFiles: config.log.rotateFilesMax,
      EnableSyslog: config.log.syslogFacility !== undefined,
      SyslogFacility: config.given.syslog_facility ?? 'LOCAL0',
    },
    PeeringEnabled: false,
    Telemetry: {
      AllowedPrefixes: config.telemetry.allowedPrefixes,
      BlockedPrefixes: config.telemetry.blockedPrefixes,
      DisableHostname: config.telemetry.disableHostname,
      DogstatsdAddr: config.given.telemetry?.dogstatsd_addr ?? '',
      DogstatsdTags: config.given.telemetry?.dogstatsd_tags ?? [],
      FilterDefault: config.telemetry.filterDefault,
      MetricsPrefix: config.telemetry.metricsPrefix,
      PrometheusOpts: {
        Expiration: duration(config.telemetry.prometheusRetentionMs),
        Name: config.telemetry.metricsPrefix,
      },
      PrometheusRetentionTime: duration(config.telemetry.prometheusRetentionMs),
      StatsdAddr: config.given.telemetry?.statsd_address ?? '',
      StatsiteAddr: config.given.telemetry?.statsite_address ?? '',
    },
    TxnMaxReqLen: config.limits.txnBytesMax,
    UIConfig: { ContentPath: config.ui.contentPath, Enabled: config.ui.enabled },
    Version: consulVersion,
    VersionPrerelease: '',
    // Their tokens, headers and programs are nobody's business.
    Watches: config.watches.map(({ type }) => ({ type })),
  };
}

function identity(config: AgentConfig, gateway: Pick<GatewayFacts, 'nodeId' | 'version'>): JsonObject {
  return {
    Bootstrap: config.bootstrap,
    BootstrapExpect: config.bootstrapExpect,
    DataDir: config.dataDir ?? '',
    Datacenter: config.datacenter,
    DevMode: config.devMode,
    DisableHostNodeID: config.disableHostNodeId,
    LeaveDrainTime: duration(config.leave.drainMs),
    LeaveOnTerm: config.leave.onTerminate,
    Locality: { Region: config.locality.region, Zone: config.locality.zone },
    NodeID: gateway.nodeId,
    NodeMeta: config.nodeMeta,
    NodeName: config.nodeName,
    PidFile: config.pidFile ?? '',
    PrimaryDatacenter: config.primaryDatacenter,
    RPCHoldTimeout: duration(config.rpcHoldMs),
    Revision: `grapevine-${gateway.version}`,
    SegmentName: '',
    ServerMode: config.server,
    SessionTTLMin: duration(config.sessionTtlMsMin),
    SkipLeaveOnInt: config.leave.skipOnInterrupt,
  };
}

function addresses(config: AgentConfig): JsonObject {
  const { ports } = config;
  const dnsAddresses = config.dnsListeners.flatMap((listener) =>
    ['tcp', 'udp'].map((network) => address(listener, network)),
  );
  return {
    AdvertiseAddrLAN: config.advertiseAddr,
    AdvertiseAddrWAN: config.advertiseAddrWan,
    BindAddr: config.bindAddr,
    ClientAddrs: config.clientAddrs,
    DNSAddrs: dnsAddresses,
    DNSPort: ports.dns,
    GRPCAddrs: [],
    GRPCPort: -1,
    GRPCTLSAddrs: [],
    GRPCTLSPort: -1,
    HTTPAddrs: config.httpListeners.map((listener) => address(listener, 'tcp')),
    HTTPPort: ports.http,
    HTTPSAddrs: config.httpsListeners.map((listener) => address(listener, 'tcp')),
    HTTPSPort: ports.https,
    RPCAdvertiseAddr: address(at(config.advertiseAddr, ports.server), 'tcp'),
    RPCBindAddr: address(at(config.bindAddr, ports.server), 'tcp'),
    SerfAdvertiseAddrLAN: address(at(config.advertiseAddr, ports.serfLan), 'tcp'),
    SerfAdvertiseAddrWAN: address(at(config.advertiseAddrWan, ports.serfWan), 'tcp'),
    SerfBindAddrLAN: address(at(config.gossip.bindLan, ports.serfLan), 'tcp'),
    SerfBindAddrWAN: address(at(config.gossip.bindWan, ports.serfWan), 'tcp'),
    SerfPortLAN: ports.serfLan,
    SerfPortWAN: ports.serfWan,
    ServerPort: ports.server,
    TaggedAddresses: config.taggedAddresses,
    TranslateWANAddrs: config.translateWanAddrs,
    UnixSocketGroup: config.unixSockets.group ?? '',
    UnixSocketMode: config.unixSockets.mode?.toString(8) ?? '',
    UnixSocketUser: config.unixSockets.user ?? '',
  };
}

function checksAndServices(config: AgentConfig): JsonObject {
  const { checks } = config;
  return {
    CheckOutputMaxSize: checks.outputBytesMax,
    CheckUpdateInterval: duration(checks.updateIntervalMs),
    Checks: config.checkDefinitions.map(withoutToken),
    DiscardCheckOutput: checks.discardOutput,
    EnableAgentTLSForChecks: checks.agentTls !== undefined,
    EnableLocalScriptChecks: checks.enableLocalScriptChecks,
    EnableRemoteScriptChecks: checks.enableScriptChecks,
    Services: config.services.map(withoutToken),
  };
}

function dns({ dns: config, given }: AgentConfig): JsonObject {
  return {
    DNSARecordLimit: config.aRecordLimit,
    DNSAllowStale: config.allowStale,
    DNSAltDomain: config.altDomain ?? '',
    DNSDisableCompression: config.disableCompression,
    DNSDomain: config.domain,
    DNSEnableTruncate: config.enableTruncate,
    DNSMaxStale: duration(config.staleMsMax),
    DNSNodeMetaTXT: config.nodeMetaTxt,
    DNSNodeTTL: duration(config.nodeTtlSeconds * 1000),
    DNSOnlyPassing: config.onlyPassing,
    DNSRecursorStrategy: config.recursorStrategy,
    DNSRecursorTimeout: duration(config.recursorMsMax),
    DNSRecursors: config.recursors,
    DNSSOA: {
      Expire: config.soa.expireSeconds,
      Minttl: config.soa.minTtlSeconds,
      Refresh: config.soa.refreshSeconds,
      Retry: config.soa.retrySeconds,
    },
    DNSServiceTTL: Object.fromEntries(
      Object.entries(config.serviceTtlSeconds).map(([name, seconds]) => [name, duration(seconds * 1000)]),
    ),
    DNSUDPAnswerLimit: config.udpAnswerLimit,
    DNSUseCache: given.dns_config?.use_cache ?? false,
  };
}

function http({ http: config, limits, httpsTls }: AgentConfig): JsonObject {
  return {
    AllowWriteHTTPFrom: config.allowWriteHttpFrom,
    CAFile: httpsTls.caFile ?? '',
    CAPath: httpsTls.caPath ?? '',
    CertFile: httpsTls.certFile ?? '',
    DefaultQueryTime: duration(config.waitMsDefault),
    DiscoveryMaxStale: duration(config.discoveryStaleMsMax),
    EnableDebug: config.enableDebug,
    HTTPBlockEndpoints: config.blockEndpoints,
    HTTPMaxConnsPerClient: limits.httpConnsPerClientMax,
    HTTPMaxHeaderBytes: config.headerBytesMax,
    HTTPResponseHeaders: config.responseHeaders,
    HTTPSHandshakeTimeout: duration(limits.httpsHandshakeMsMax),
    HTTPUseCache: config.useCache,
    KVMaxValueSize: limits.kvValueBytesMax,
    KeyFile: hidden,
    MaxQueryTime: duration(config.waitMsMax),
    TLSMinVersion: httpsTls.minVersion,
    VerifyIncomingHTTPS: httpsTls.verifyIncoming,
  };
}

function gossip({ gossip: config, join }: AgentConfig): JsonObject {
  return {
    DisableCoordinates: config.disableCoordinates,
    DisableKeyringFile: config.disableKeyringFile,
    EncryptKey: hidden,
    EncryptVerifyIncoming: config.encryptVerifyIncoming,
    EncryptVerifyOutgoing: config.encryptVerifyOutgoing,
    ReconnectTimeoutLAN: duration(join.reconnectMsMax),
    ReconnectTimeoutWAN: duration(join.reconnectWanMsMax),
    RejoinAfterLeave: join.rejoinAfterLeave,
    RetryJoinIntervalLAN: duration(join.retryIntervalMs),
    RetryJoinIntervalWAN: duration(join.retryIntervalWanMs),
    RetryJoinLAN: join.retryJoin.map(withoutSecret),
    RetryJoinMaxAttemptsLAN: join.retryAttemptsMax,
    RetryJoinMaxAttemptsWAN: join.retryAttemptsWanMax,
    RetryJoinWAN: join.retryJoinWan.map(withoutSecret),
    SerfAllowedCIDRsLAN: config.lanAllowedCidrs,
    SerfAllowedCIDRsWAN: config.wanAllowedCidrs,
    StartJoinAddrsLAN: join.startJoin.map(withoutSecret),
    StartJoinAddrsWAN: join.startJoinWan.map(withoutSecret),
  };
}

/** Arguments for a cloud may have its credentials. */
function withoutSecret(entry: string): string {
  return isDiscovery(entry) ? hidden : entry;
}

function at(host: string, port: number): Listener {
  return { kind: 'tcp', host, port };
}

function address(listener: Listener, network: string): string {
  if (listener.kind === 'unix') return `unix://${listener.path}`;
  return `${network}://${joinHostPort(listener.host, listener.port)}`;
}

function duration(ms: number): string {
  return formatGoDuration(ms * nsPerMs);
}

/** A definition from the configuration without its token and headers, which may contain credentials. */
function withoutToken(definition: JsonObject): JsonObject {
  return hide(definition) as JsonObject;
}

function hide(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return (value as readonly JsonValue[]).map(hide);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [
      name,
      name.toLowerCase() === 'token' || name.toLowerCase() === 'header' ? hidden : hide(item),
    ]),
  );
}
