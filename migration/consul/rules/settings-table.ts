// Every configuration key of Consul that Grapevine implements. A key is a row of `settings`, or has its reason in `notCompared`;
// a test enforces that. No row holds a secret.

/** Returns the first of these fields that `DebugConfig` has. Consul has moved some, so a row may name several. */
export type Fields = (...paths: readonly string[]) => unknown;

export interface Setting {
  /** With dots, as in `dns_config.only_passing`. */
  readonly key: string;
  /** Other keys that set the same. */
  readonly aliases: readonly string[];
  /** The value as a file would have it. Undefined: this version lacks the setting, or it has no effect at this agent. */
  readonly read: (fields: Fields) => unknown;
  /** What `read` returns if no file sets the key. Undefined: it depends on the machine. */
  readonly byDefault: unknown;
  /** Whose value must carry over: that of Consul's servers to the gateways, that of a host's agent to its light agent, or both. */
  readonly of: 'servers' | 'hosts' | 'both';
  /** It changes responses or access, so its loss is refused. The loss of another setting only warns. */
  readonly refuses: boolean;
  /** What to do before the key is set at the gateways. */
  readonly caution?: string;
}

type Row = readonly [
  key: string,
  read: string | Setting['read'],
  byDefault?: unknown,
  more?: Partial<Setting>,
];

function rows(shared: Pick<Setting, 'of' | 'refuses'> & Partial<Setting>, some: readonly Row[]): Setting[] {
  return some.map(([key, read, byDefault, more]) => ({
    key,
    aliases: [],
    read: typeof read === 'string' ? (fields) => fields(...read.split(' ')) : read,
    byDefault,
    ...shared,
    ...more,
  }));
}

const also = (...aliases: readonly string[]): Partial<Setting> => ({ aliases });

/** Consul shows `zero` where its built-in value applies. */
const unless =
  (zero: unknown, builtIn: unknown, ...paths: readonly string[]) =>
  (fields: Fields): unknown =>
    fields(...paths) === zero ? builtIn : fields(...paths);

const withHttps =
  (read: Setting['read']) =>
  (fields: Fields): unknown =>
    Number(fields('HTTPSPort')) > 0 ? read(fields) : undefined;

const withRateLimits =
  (path: string) =>
  (fields: Fields): unknown =>
    Number(fields('RequestLimitsMode')) > 0 && fields(path) !== Number.MAX_VALUE ? fields(path) : undefined;

/** From `["tcp://10.0.0.1:8500", "unix:///run/consul"]` to `"10.0.0.1 unix:///run/consul"`. */
const hostsOf =
  (path: string) =>
  (fields: Fields): unknown => {
    const listeners = fields(path);
    if (!Array.isArray(listeners) || listeners.length === 0) return undefined;
    const hosts = listeners.map((each) => String(each).replace(/^(?:tcp|udp):\/\/\[?(.*?)\]?:\d+$/, '$1'));
    return [...new Set(hosts)].toSorted().join(' ');
  };

export const settings: readonly Setting[] = [
  ...rows({ of: 'both', refuses: true }, [
    ['domain', 'DNSDomain', 'consul.'],
    ['alt_domain', 'DNSAltDomain', ''],
    ['recursors', 'DNSRecursors', []],
    ['session_ttl_min', unless('0s', '10s', 'SessionTTLMin'), '10s', { of: 'servers' }],
    ['dns_config.only_passing', 'DNSOnlyPassing', false],
    ['dns_config.allow_stale', 'DNSAllowStale', true],
    ['dns_config.max_stale', 'DNSMaxStale', '87600h'],
    ['dns_config.node_ttl', 'DNSNodeTTL', '0s'],
    ['dns_config.service_ttl', 'DNSServiceTTL', {}],
    ['dns_config.a_record_limit', 'DNSARecordLimit', 0],
    ['dns_config.udp_answer_limit', 'DNSUDPAnswerLimit', 3],
    ['dns_config.enable_truncate', 'DNSEnableTruncate', false],
    ['dns_config.disable_compression', 'DNSDisableCompression', false],
    ['dns_config.enable_additional_node_meta_txt', 'DNSNodeMetaTXT', true],
    ['dns_config.recursor_strategy', 'DNSRecursorStrategy', 'sequential'],
    ['dns_config.recursor_timeout', 'DNSRecursorTimeout', '2s'],
    ['dns_config.soa.expire', 'DNSSOA.Expire', 86_400],
    ['dns_config.soa.min_ttl', 'DNSSOA.Minttl', 0],
    ['dns_config.soa.refresh', 'DNSSOA.Refresh', 3600],
    ['dns_config.soa.retry', 'DNSSOA.Retry', 600],
    ['limits.kv_max_value_size', 'KVMaxValueSize', 512 * 1024],
    ['limits.txn_max_req_len', 'TxnMaxReqLen', 512 * 1024],
    ['http_config.block_endpoints', 'HTTPBlockEndpoints', []],
    ['http_config.allow_write_http_from', 'AllowWriteHTTPFrom', []],
    ['acl.down_policy', 'ACLDownPolicy', 'extend-cache', also('acl_down_policy')],
  ]),
  ...rows({ of: 'both', refuses: true }, [
    ['translate_wan_addrs', 'TranslateWANAddrs', false],
    ['http_config.response_headers', 'HTTPResponseHeaders', {}],
    ['http_config.max_header_bytes', unless(0, 1024 * 1024, 'HTTPMaxHeaderBytes'), 1024 * 1024],
    [
      'tls.https.verify_incoming',
      withHttps(
        (fields) =>
          fields('VerifyIncoming') === true || fields('TLS.HTTPS.VerifyIncoming', 'VerifyIncomingHTTPS'),
      ),
      false,
      {
        ...also('tls.defaults.verify_incoming', 'verify_incoming', 'verify_incoming_https'),
        caution:
          'Give hosts and load balancers client certificates first: verify_incoming locks out those that have none',
      },
    ],
    [
      'tls.https.tls_min_version',
      // Grapevine speaks nothing below TLS 1.2.
      withHttps((fields) =>
        String(fields('TLS.HTTPS.TLSMinVersion', 'TLSMinVersion')).endsWith('3') ? 'TLSv1_3' : 'TLSv1_2',
      ),
      'TLSv1_2',
      also('tls.defaults.tls_min_version', 'tls_min_version'),
    ],
  ]),
  ...rows({ of: 'both', refuses: false }, [
    ['limits.http_max_conns_per_client', 'HTTPMaxConnsPerClient', 200],
    ['limits.https_handshake_timeout', 'HTTPSHandshakeTimeout', '5s'],
    ['discovery_max_stale', 'DiscoveryMaxStale', '0s'],
    ['disable_coordinates', 'DisableCoordinates', false],
    ['performance.rpc_hold_timeout', 'RPCHoldTimeout', '7s'],
    ['acl.token_ttl', 'ACLTokenTTL', '30s', also('acl_ttl')],
    ['acl.policy_ttl', 'ACLPolicyTTL', '30s'],
    ['acl.role_ttl', unless('0s', '30s', 'ACLRoleTTL'), '30s'],
    ['ui_config.enabled', 'UIConfig.Enabled EnableUI', false, also('ui')],
    ['ui_config.content_path', 'UIConfig.ContentPath UIContentPath', '/ui/', also('ui_content_path')],
    [
      'telemetry.prometheus_retention_time',
      'Telemetry.PrometheusOpts.Expiration Telemetry.PrometheusRetentionTime',
      '0s',
    ],
    ['telemetry.disable_hostname', 'Telemetry.DisableHostname', false],
    ['telemetry.metrics_prefix', 'Telemetry.MetricsPrefix', 'consul'],
    ['telemetry.statsd_address', 'Telemetry.StatsdAddr', ''],
    ['telemetry.statsite_address', 'Telemetry.StatsiteAddr', ''],
    ['telemetry.dogstatsd_addr', 'Telemetry.DogstatsdAddr', ''],
    ['telemetry.dogstatsd_tags', 'Telemetry.DogstatsdTags', []],
  ]),
  ...rows({ of: 'servers', refuses: false }, [
    ['default_query_time', 'DefaultQueryTime', '5m'],
    ['max_query_time', 'MaxQueryTime', '10m'],
    ['reconnect_timeout', unless('0s', '72h', 'ReconnectTimeoutLAN'), '72h'],
    [
      'limits.request_limits.mode',
      (fields) => ['disabled', 'permissive', 'enforcing'][Number(fields('RequestLimitsMode'))],
      'disabled',
    ],
    ['limits.request_limits.read_rate', withRateLimits('RequestLimitsReadRate'), -1],
    ['limits.request_limits.write_rate', withRateLimits('RequestLimitsWriteRate'), -1],
    // The gateways follow Consul's value until the import of ACLs, which has a gate for it.
    ['acl.enable_key_list_policy', 'ACLEnableKeyListPolicy', false, also('acl_enable_key_list_policy')],
  ]),
  // These describe one machine, and the checks that run on it. A gateway does not take over the machine of a server.
  ...rows({ of: 'hosts', refuses: true }, [
    ['node_name', 'NodeName'],
    ['datacenter', 'Datacenter', 'dc1'],
    ['node_meta', 'NodeMeta', {}],
    ['locality.region', 'Locality.Region', ''],
    ['locality.zone', 'Locality.Zone', ''],
    ['advertise_addr', 'AdvertiseAddrLAN', undefined, also('bind_addr')],
    ['advertise_addr_wan', 'AdvertiseAddrWAN'],
    [
      'tagged_addresses',
      'TaggedAddresses',
      undefined,
      also(
        'advertise_addr_ipv4',
        'advertise_addr_ipv6',
        'advertise_addr_wan_ipv4',
        'advertise_addr_wan_ipv6',
      ),
    ],
    ['addresses.http', hostsOf('HTTPAddrs'), '127.0.0.1', also('client_addr')],
    ['addresses.https', hostsOf('HTTPSAddrs'), '127.0.0.1', also('client_addr')],
    ['addresses.dns', hostsOf('DNSAddrs'), '127.0.0.1', also('client_addr')],
    ['ports.http', 'HTTPPort', 8500],
    ['ports.https', 'HTTPSPort', -1],
    ['ports.dns', 'DNSPort', 8600],
    ['unix_sockets.user', 'UnixSocketUser', ''],
    ['unix_sockets.group', 'UnixSocketGroup', ''],
    [
      'unix_sockets.mode',
      (fields) => (fields('UnixSocketMode') as string | undefined)?.replace(/^0*(?=\d)/, '0'),
      '',
    ],
    ['enable_script_checks', 'EnableRemoteScriptChecks', false],
    ['enable_local_script_checks', 'EnableLocalScriptChecks', false],
    ['enable_agent_tls_for_checks', 'EnableAgentTLSForChecks', false],
    ['check_output_max_size', 'CheckOutputMaxSize', 4096],
    ['discard_check_output', 'DiscardCheckOutput', false],
  ]),
  ...rows({ of: 'hosts', refuses: false }, [
    ['check_update_interval', 'CheckUpdateInterval', '5m'],
    ['dns_config.use_cache', 'DNSUseCache', false],
    ['http_config.use_cache', 'HTTPUseCache', true],
    ['acl.enable_token_persistence', 'ACLTokens.EnablePersistence ACLEnableTokenPersistence', false],
    ['advertise_reconnect_timeout', 'AdvertiseReconnectTimeout', '0s'],
    ['leave_on_terminate', 'LeaveOnTerm', true],
    ['skip_leave_on_interrupt', 'SkipLeaveOnInt', false],
    ['auto_reload_config', 'AutoReloadConfig', false],
    ['pid_file', 'PidFile', ''],
    ['log_file', 'Logging.LogFilePath', ''],
    ['log_json', 'Logging.LogJSON', false],
    ['enable_syslog', 'Logging.EnableSyslog', false],
  ]),
];
