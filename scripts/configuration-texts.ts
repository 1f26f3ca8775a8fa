import { lanProfile, wanProfile, type SwimProfile } from '../src/swim/profile.ts';
import type { OwnKey } from '../compat/config/own-key.ts';
import { ownKeys } from '../compat/config/own-keys.ts';

/** What a key means, and its default. Empty: there is none, or its kind says it. */
export type KeyText = readonly [meaning: string, byDefault: string];

/** The keys for the timing of a gossip pool. */
function gossipTexts(block: string, profile: SwimProfile): Readonly<Record<string, KeyText>> {
  const time = (ms: number): string => (ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`);
  const unlessDev = (byDefault: string, inDev: string): string =>
    `\`${byDefault}\`; \`${inDev}\` in dev mode`;
  return {
    [`${block}.gossip_nodes`]: [
      'How many members news is sent to at a time, 1 to 64.',
      `\`${profile.gossipNodes}\``,
    ],
    [`${block}.gossip_interval`]: [
      'How often news is sent, `10ms` to `1m`.',
      unlessDev(time(profile.gossipIntervalMs), '100ms'),
    ],
    [`${block}.probe_interval`]: [
      'How often a member is probed, `10ms` to `1m`.',
      unlessDev(time(profile.probeIntervalMs), '100ms'),
    ],
    [`${block}.probe_timeout`]: [
      'How long a member may take to answer a probe, before other members are asked to probe it, too. No longer than ' +
        '`probe_interval`.',
      unlessDev(time(profile.probeTimeoutMs), '100ms'),
    ],
    [`${block}.suspicion_mult`]: [
      'How long a suspected member has to refute before it counts as failed: so many probe intervals, times log10 of the ' +
        'number of members. 1 to 64.',
      unlessDev(String(profile.suspicionMult), '3'),
    ],
    [`${block}.retransmit_mult`]: [
      'How often each member repeats news: so many times log10 of the number of members. 1 to 64.',
      `\`${profile.retransmitMult}\``,
    ],
  };
}

/** A value as the manual shows it. Nothing is shown for an empty text or list. */
function shown(value: unknown): string {
  const text = typeof value === 'string' ? value : (JSON.stringify(value) ?? '');
  return text === '' || text === '[]' ? '' : `\`${text}\``;
}

function ownText({ text, range, unset, byDefault, inDev }: OwnKey): KeyText {
  return [
    range === undefined ? text : `${text} Allowed: ${range}.`,
    unset ?? shown(byDefault) + (inDev === undefined ? '' : `; ${shown(inDev)} in dev mode`),
  ];
}

/**
 * By dotted key: every key that is not ignored, and no other. `configuration.ts` checks that. Only Consul's keys are written
 * here. Grapevine's own have their texts in their declarations.
 */
export const keyTexts: Readonly<Record<string, KeyText>> = {
  ...Object.fromEntries(ownKeys.map((key) => [key.name, ownText(key)])),
  node_name: ['Name of this gateway, unique in the datacenter.', "the host's name"],
  node_id: [
    'The ID of the node, which never changes.',
    'made at the first start, and kept in the data directory; new at each start in dev mode',
  ],
  node_meta: ['Metadata of the node: at most 64 pairs.', ''],
  'locality.region': ["Shown in the node's `Locality`. Gossip and zones go by `grapevine.region`.", ''],
  'locality.zone': ["The availability zone, shown in the node's `Locality`.", ''],
  datacenter: ['The datacenter that this gateway serves.', 'that of `migration.source`, or `dc1`'],
  primary_datacenter: [
    'Shown in `agent/self`. If it names another datacenter, `/v1/acl/bootstrap` is refused. To replicate ACLs, [follow it](datacenters.md#acls).',
    'the datacenter',
  ],
  acl_agent_master_token: ['Older spelling of `acl.tokens.agent_recovery`.', ''],
  acl_agent_token: ['Older spelling of `acl.tokens.agent`.', ''],
  acl_default_policy: ['Older spelling of `acl.default_policy`.', ''],
  acl_master_token: ['Older spelling of `acl.tokens.initial_management`.', ''],
  acl_replication_token: ['Older spelling of `acl.tokens.replication`.', ''],
  acl_datacenter: ['Older spelling of `primary_datacenter`. This key also turns `acl.enabled` on.', ''],
  acl_down_policy: ['Older spelling of `acl.down_policy`.', ''],
  acl_enable_key_list_policy: ['Older spelling of `acl.enable_key_list_policy`.', ''],
  acl_token: ['Older spelling of `acl.tokens.default`.', ''],
  acl_ttl: ['Older spelling of `acl.token_ttl`.', ''],
  data_dir: ['Directory of the database. Only one gateway may use it.', 'required, except in dev mode'],
  server: [
    'Needed for `bootstrap`. Every gateway holds all data and shows itself as a server, but only those with this key can ' +
      'read the secrets of tokens (docs/security.md). Without it a signal to stop ' +
      'also makes the gateway leave the cluster.',
    '`false`; `true` in dev mode',
  ],
  bootstrap: [
    'Found the datacenter. This gateway then owns every key until it delegates some. Set it on one gateway only.',
    '`false`',
  ],
  bootstrap_expect: [
    'How many gateways found the datacenter together, as Consul servers do. Once all of them see each other, the one ' +
      'with the lowest node id founds it. From 3 on they become a group: see `grapevine.auto_group`. 1 is the same as `bootstrap`.',
    '`0`',
  ],

  bind_addr: [
    'Address for traffic between gateways. It is also advertised, unless `advertise_addr` is set.',
    '`0.0.0.0`; `127.0.0.1` in dev mode',
  ],
  advertise_addr: [
    'Address of this node in the catalog.',
    '`bind_addr`, or the only private IPv4 address of the host',
  ],
  advertise_addr_ipv4: ['Tagged address `lan_ipv4`.', ''],
  advertise_addr_ipv6: ['Tagged address `lan_ipv6`.', ''],
  advertise_addr_wan: ['Tagged address `wan`.', '`advertise_addr`'],
  advertise_addr_wan_ipv4: ['Tagged address `wan_ipv4`.', ''],
  advertise_addr_wan_ipv6: ['Tagged address `wan_ipv6`.', ''],
  serf_lan: ['Address for gossip inside the datacenter.', '`bind_addr`'],
  serf_wan: ['Address for gossip between datacenters.', '`bind_addr`'],
  client_addr: ['Addresses that HTTP, HTTPS and DNS listen on.', '`127.0.0.1`'],
  'addresses.dns': ['Addresses of DNS alone.', '`client_addr`'],
  'addresses.http': ['Addresses of HTTP alone.', '`client_addr`'],
  'addresses.https': ['Addresses of HTTPS alone.', '`client_addr`'],
  'ports.dns': ['DNS, over UDP and TCP.', '`8600`'],
  'ports.http': ['HTTP.', '`8500`'],
  'ports.https': ['HTTPS, which needs a certificate. HTTP/1.1 only.', '`-1`'],
  'ports.serf_lan': [
    'Gossip inside the datacenter, over UDP and TCP. -1: the gateway is alone in its datacenter.',
    '`8301`',
  ],
  'ports.serf_wan': [
    'Gossip between datacenters, over UDP and TCP. -1: other datacenters are reached through a gateway that has it, if there is one.',
    '`8302`',
  ],
  'ports.server': ['Shown by `status/leader`, and as the port of the service `consul`.', '`8300`'],
  'unix_sockets.user': ['Owner of the sockets, a name or a number.', 'that of the process'],
  'unix_sockets.group': ['Group of the sockets, a name or a number.', 'that of the process'],
  'unix_sockets.mode': ['Permissions of the sockets.', 'what the umask leaves'],
  tagged_addresses: ['Further addresses of the node, by name.', ''],
  translate_wan_addrs: ['Answers about other datacenters have the `wan` addresses of nodes.', '`false`'],

  'http_config.block_endpoints': ['Prefixes of paths that are answered with 403.', ''],
  'http_config.allow_write_http_from': ['Networks that may use other methods than GET.', 'all'],
  'http_config.response_headers': ['Headers of every answer.', ''],
  'http_config.max_header_bytes': ['Largest headers of a request, in bytes.', '`1048576`'],
  default_query_time: ['How long a blocking query without `wait` waits.', '`5m`'],
  discovery_max_stale: [
    'Default reads of services in another datacenter may use a [copy](datacenters.md#reads-from-a-copy) up to this age. Other reads are not affected.',
    '`0s`: never',
  ],
  max_query_time: ['How long a blocking query may wait.', '`10m`'],
  ui: ['Serve the web UI. With `migration.source` it is always served.', '`false`; `true` in dev mode'],
  ui_content_path: ['Path of the web UI.', '`/ui/`'],
  'ui_config.enabled': ['As `ui`.', '`ui`'],
  'ui_config.content_path': ['As `ui_content_path`.', '`ui_content_path`'],
  'limits.http_max_conns_per_client': [
    'Most connections from one client address. 250 over HTTPS count as one. 0: no limit.',
    '`200`',
  ],
  'limits.https_handshake_timeout': ['How long a client may take for its TLS handshake.', '`5s`'],
  'limits.request_limits.mode': [
    '`enforcing`: HTTP requests over a rate are refused, reads with 429 and writes with 503. `permissive`: they are only counted, ' +
      'as `rpc.rate_limit.exceeded`. Each gateway limits its own clients, and allows a burst of ten seconds. DNS, snapshots and ' +
      '`/v1/agent`, `/v1/status`, `/v1/event/list`, `/v1/operator/raft`, `/v1/operator/autopilot` and `/v1/grapevine` are exempt.',
    '`disabled`',
  ],
  'limits.request_limits.read_rate': ['Reads per second. -1: no limit.', '`-1`'],
  'limits.request_limits.write_rate': ['Writes per second. -1: no limit.', '`-1`'],
  'limits.kv_max_value_size': ['Largest value of the KV store, in bytes.', '`524288`'],
  'limits.txn_max_req_len': ['Largest body of a transaction, in bytes.', '`524288`'],

  'tls.defaults.ca_file': ['The default of `tls.https.ca_file` and `tls.internal_rpc.ca_file`.', ''],
  'tls.defaults.ca_path': ['The default of `tls.https.ca_path` and `tls.internal_rpc.ca_path`.', ''],
  'tls.defaults.cert_file': ['The default of `tls.https.cert_file` and `tls.internal_rpc.cert_file`.', ''],
  'tls.defaults.key_file': ['The default of `tls.https.key_file` and `tls.internal_rpc.key_file`.', ''],
  'tls.defaults.tls_min_version': [
    'The default of `tls.https.tls_min_version` and `tls.internal_rpc.tls_min_version`.',
    '`TLSv1_2`',
  ],
  'tls.defaults.verify_incoming': [
    'The default of `tls.https.verify_incoming` and `tls.internal_rpc.verify_incoming`.',
    '`false`',
  ],
  'tls.https.ca_file': [
    'CAs that sign the certificates of clients, in a PEM file. An intermediate CA needs no root.',
    '',
  ],
  'tls.https.ca_path': [
    'As `tls.https.ca_file`, as a directory of PEM files. It is ignored where a `ca_file` applies.',
    '',
  ],
  'tls.https.cert_file': ['Certificate of HTTPS, in a PEM file. A reload reads it again.', ''],
  'tls.https.key_file': ['Key of that certificate, in a PEM file. A reload reads it again.', ''],
  'tls.https.tls_min_version': ['Oldest version of TLS that is accepted, 1.2 or later.', '`TLSv1_2`'],
  'tls.https.verify_incoming': ['Clients must show a certificate of the CA.', '`false`'],
  ca_file: ['As `tls.defaults.ca_file`.', ''],
  ca_path: ['As `tls.defaults.ca_path`.', ''],
  cert_file: ['As `tls.defaults.cert_file`.', ''],
  key_file: ['As `tls.defaults.key_file`.', ''],
  tls_min_version: ['As `tls.defaults.tls_min_version`, in the older words.', '`tls12`'],
  ...Object.fromEntries(
    ['', 'tls.defaults.'].flatMap((block) => [
      [
        `${block}verify_outgoing`,
        ['A light agent must reach its gateways over HTTPS. `tls.internal_rpc` overrides it.', '`false`'],
      ],
      [
        `${block}verify_server_hostname`,
        ['Implies `verify_outgoing`. The name in the certificate is always checked.', '`false`'],
      ],
    ]),
  ),
  'tls.internal_rpc.ca_file': [
    'CAs of the listener for hosts, of the gateways that a light agent uses, and of checks with `enable_agent_tls_for_checks`.',
    '',
  ],
  'tls.internal_rpc.ca_path': ['As `tls.internal_rpc.ca_file`, as a directory of PEM files.', ''],
  'tls.internal_rpc.cert_file': [
    'Certificate of the listener for hosts, of a light agent, and of those checks.',
    '',
  ],
  'tls.internal_rpc.key_file': ['Key of that certificate.', ''],
  'tls.internal_rpc.tls_min_version': ['Oldest version of TLS on those connections.', '`TLSv1_2`'],
  'tls.internal_rpc.verify_incoming': [
    '**Guards the listener for hosts** (port 8310): a host must show a certificate of the CA.',
    '`false`',
  ],
  'tls.internal_rpc.verify_outgoing': ['Overrides `tls.defaults.verify_outgoing`.', '`false`'],
  'tls.internal_rpc.verify_server_hostname': ['Overrides `tls.defaults.verify_server_hostname`.', '`false`'],
  verify_incoming_rpc: ['As `tls.internal_rpc.verify_incoming`.', '`false`'],
  'auto_encrypt.allow_tls': [
    'The listener for hosts takes a token with `node:write` in place of a certificate. No certificate is issued.',
    '`false`',
  ],
  'auto_encrypt.tls': [
    'A host that is swapped reaches its gateways over HTTPS, and gets no certificate.',
    '`false`',
  ],
  verify_incoming: ['As `tls.defaults.verify_incoming`.', '`false`'],
  verify_incoming_https: ['As `tls.https.verify_incoming`.', '`false`'],

  domain: ['Domain that DNS answers for.', '`consul`'],
  alt_domain: ['A second domain that DNS answers for.', ''],
  recursors: ['DNS servers for questions about other domains.', ''],
  'http_config.use_cache': ['A light agent keeps the results of `?cached` reads.', '`true`'],
  'dns_config.use_cache': [
    'At a light agent, names that it has resolved keep resolving while no gateway responds.',
    '`false`',
  ],
  'performance.raft_multiplier': [
    'From 1 to 10. Multiplies the silence of 0.6 to 1 s after which a group elects another leader.',
    '`1`',
  ],
  'autopilot.cleanup_dead_servers': ["A spare server takes a failed server's seat.", '`true`'],
  'autopilot.server_stabilization_time': [
    'How long a spare server must have responded before it takes a seat.',
    '`10s`',
  ],
  'dns_config.allow_stale': ['Answers come from the local replica.', '`true`'],
  'dns_config.a_record_limit': ['Addresses in one answer; 0: no limit.', '`0`'],
  'dns_config.disable_compression': ['Names in answers are not compressed.', '`false`'],
  'dns_config.enable_truncate': [
    'Shortened answers have the truncated flag, so that clients ask again over TCP.',
    '`false`',
  ],
  'dns_config.max_stale': ['How old an answer of the local replica may be.', '`87600h`'],
  'dns_config.node_ttl': ['TTL of answers about nodes.', '`0s`'],
  'dns_config.only_passing': ['Leave out instances with warnings too.', '`false`'],
  'dns_config.recursor_strategy': ['Which recursor is asked first.', '`sequential`'],
  'dns_config.recursor_timeout': ['How long a recursor may take.', '`2s`'],
  'dns_config.service_ttl': ['TTL of answers about services, by name, or by prefix with `*` at its end.', ''],
  'dns_config.udp_answer_limit': ['Records in an answer over UDP without EDNS.', '`3`'],
  'dns_config.enable_additional_node_meta_txt': ["Add a node's metadata as TXT records.", '`true`'],
  'dns_config.soa.refresh': ['Seconds, in the SOA record.', '`3600`'],
  'dns_config.soa.retry': ['Seconds, in the SOA record.', '`600`'],
  'dns_config.soa.expire': ['Seconds, in the SOA record.', '`86400`'],
  'dns_config.soa.min_ttl': [
    'Seconds, in the SOA record: how long clients may remember that a name does not exist.',
    '`0`',
  ],

  start_join: ['Gateways to join at the start. If none can be reached, the gateway does not start.', ''],
  start_join_wan: [
    'Gateways of other datacenters to join at the start. If none can be reached, the gateway does not start.',
    '',
  ],
  retry_join: [
    'Gateways to join, tried until one is reached, and again whenever this gateway finds itself alone. Names are resolved ' +
      'each time, to all their addresses. `provider=aws`, `azure`, `gce` and `k8s` with the arguments that Consul takes ask the ' +
      'cloud (EC2, or ECS with `service=ecs`; Azure also with credentials in `ARM_*` or `AZURE_*`, certificates as PEM). ' +
      "Without `project_name`, the project of `gce` is the machine's, and only outside GCE the key's. " +
      '`exec=PROGRAM` asks a program that prints addresses. Another provider is skipped with a warning, or refused if no entry is left.',
    '',
  ],
  retry_join_wan: ['As `retry_join`, for other datacenters.', ''],
  retry_interval: ['Time between attempts, `100ms` or more.', '`30s`'],
  retry_interval_wan: ['Time between attempts, `100ms` or more.', '`30s`'],
  retry_max: ['Attempts after the first before the gateway exits; 0: without end.', '`0`'],
  retry_max_wan: ['Attempts after the first before the gateway exits; 0: without end.', '`0`'],
  rejoin_after_leave: ['At the start, look for the former members also after a leave.', '`false`'],
  leave_on_terminate: ['Leave the cluster on SIGTERM.', '`false` for servers'],
  skip_leave_on_interrupt: ['Stay a member on SIGINT.', '`true` for servers'],
  advertise_reconnect_timeout: [
    'At a light agent: how long its node is kept after it has failed.',
    "the gateways' `reconnect_timeout`",
  ],
  reconnect_timeout: ['How long a failed member is kept, `8h` or more.', '`72h`'],
  reconnect_timeout_wan: ['How long a failed member of the WAN is kept, `8h` or more.', '`72h`'],
  encrypt: [
    'Key for gossip, the same on all gateways. Used at the first start only: then the keyring in the data directory counts.',
    'none: gossip stays on loopback',
  ],
  encrypt_verify_incoming: [
    'Refuse gossip that is not encrypted. False while encryption is being introduced.',
    '`true`',
  ],
  encrypt_verify_outgoing: [
    'Send gossip with encryption only. False while encryption is being introduced.',
    '`true`',
  ],
  disable_keyring_file: ['Do not keep the keys in the data directory.', '`false`; `true` in dev mode'],
  serf_lan_allowed_cidrs: ['Networks that members may have addresses in.', 'all'],
  serf_wan_allowed_cidrs: ['Networks that members of the WAN may have addresses in.', 'all'],
  disable_coordinates: ['This node gets no coordinate, so that `?near=_agent` does not sort.', '`false`'],
  ...gossipTexts('gossip_lan', lanProfile),
  ...Object.fromEntries(
    Object.entries(gossipTexts('gossip_wan', wanProfile)).map(([name, [, byDefault]]) => [
      name,
      ['As in `gossip_lan`, between datacenters.', byDefault],
    ]),
  ),
  'performance.leave_drain_time': ['How long a gateway that leaves still answers requests.', '`5s`'],
  'performance.rpc_hold_timeout': ['How long a request waits for an owner that cannot be reached.', '`7s`'],

  service: ['A service of this gateway, with its checks: see below.', ''],
  services: ['Several services.', ''],
  check: ['A check of this node or of a service: see below.', ''],
  checks: ['Several checks.', ''],
  enable_script_checks: [
    'Allow checks that run commands, also when they are registered over HTTP.',
    '`false`',
  ],
  enable_local_script_checks: ['Allow checks that run commands, in the configuration only.', '`false`'],
  enable_agent_tls_for_checks: [
    'Checks over TLS (HTTP, TCP, gRPC, H2PING) trust `ca_file` or `ca_path` instead of the authorities of the machine, and ' +
      'show `cert_file`. The files are those of `tls.internal_rpc`, else of `tls.defaults`; a reload reads them again.',
    '`false`',
  ],
  check_update_interval: [
    'How long a new output of a check may wait to be published while its status is the same.',
    '`5m`',
  ],
  check_output_max_size: ['Output that is kept of a check, in bytes.', '`4096`'],
  discard_check_output: ['Keep no output of checks.', '`false`'],
  watches: [
    'Watches, as in Consul. A handler is a program (`args`, `handler`) or an HTTP endpoint. The types of the service mesh are not supported.',
    '',
  ],
  session_ttl_min: ['Shortest TTL of a session.', "Consul's 10 s"],

  log_level: ['Least level of what is logged.', '`INFO`; `DEBUG` in dev mode'],
  log_json: ['Log lines are JSON.', '`false`'],
  log_file: [
    'File to log to as well. With a slash at its end it is a directory, in which the file is `grapevine.log`.',
    '',
  ],
  log_rotate_bytes: ['Begin a new file at this size; 0: not by size.', '`0`'],
  log_rotate_duration: [
    'How often a new file begins: each hour if this is shorter than a day, else each day.',
    '`24h`',
  ],
  log_rotate_max_files: ['Old files that are kept; 0: all; -1: none.', '`0`'],
  enable_syslog: ['Lines of the log go to syslog, too, from the program name `consul`.', '`false`'],
  syslog_facility: ['The syslog facility of the log.', '`LOCAL0`'],
  pid_file: ['File with the process id. It is removed at the end.', ''],
  auto_reload_config: [
    'Reload within two seconds when a configuration file, a certificate or its key changes.',
    '`false`',
  ],
  'telemetry.statsd_address': [
    'Metrics are sent to this address as they happen, over UDP: [metrics.md](metrics.md#collectors).',
    '',
  ],
  'telemetry.statsite_address': ['As `telemetry.statsd_address`, over TCP.', ''],
  'telemetry.dogstatsd_addr': [
    'As `telemetry.statsd_address`, for DogStatsD: labels are sent as tags. `unix://` is not supported.',
    '',
  ],
  'telemetry.dogstatsd_tags': ['Tags of every metric that is sent to DogStatsD.', ''],
  'telemetry.prometheus_retention_time': [
    '`agent/metrics?format=prometheus` is on unless this is 0.',
    '`0s`',
  ],
  'telemetry.disable_hostname': ["Names of gauges are without the host's name.", '`false`'],
  'telemetry.metrics_prefix': ["Prefix of Consul's metrics.", '`consul`'],
  'telemetry.filter_default': ['Show metrics that no rule of the filter names.', '`true`'],
  'telemetry.prefix_filter': ['Rules such as `+consul.kvs`, `-consul.api`: the longest prefix counts.', ''],
  'acl.enabled': [
    'This gateway enforces the access control lists of its fleet (docs/security.md). The ACLs of `migration.source` apply even without this key, also after their import. Set it before you remove the source.',
    '`false`',
  ],
  'acl.default_policy': [
    'What applies where no rule matches: `allow` or `deny`.',
    "`allow`; after a migration, Consul's",
  ],
  'acl.enable_token_persistence': [
    'Tokens that were set with `consul acl set-agent-token` survive a restart, in `acl-tokens.json` of the data directory.',
    '`false`',
  ],
  'acl.token_ttl': ['How long a token is cached before Consul is asked again.', '`30s`'],
  'acl.policy_ttl': ['As `acl.token_ttl`, for policies.', '`30s`'],
  'acl.role_ttl': ['As `acl.token_ttl`, for roles.', '`30s`'],
  'acl.down_policy': [
    "What applies at a light agent's own endpoints while no gateway responds: `allow`, `deny`, `extend-cache` (a token's cached permissions) or `async-cache`. Like Consul's servers, gateways never apply `allow` or `deny`.",
    '`extend-cache`',
  ],
  'acl.enable_key_list_policy': [
    'Lists of keys require the permission `list` on their prefix. It counts as well where Consul has it set.',
    '`false`',
  ],
  'acl.tokens.agent_recovery': [
    "A secret that is always accepted for this agent's own endpoints, and for `grapevine migrate pause` and `panic`.",
    '',
  ],
  'acl.tokens.agent_master': ['Older spelling of `acl.tokens.agent_recovery`.', ''],
  'acl.tokens.initial_management': [
    'Secret of a token with all permissions. A server makes it at its start, and the fleet then counts as bootstrapped.',
    '',
  ],
  'acl.tokens.master': ['Older spelling of `acl.tokens.initial_management`.', ''],
  'acl.tokens.agent': [
    'The token with which a light agent registers its node. A gateway needs no token for its own node.',
    '',
  ],
  'acl.tokens.replication': [
    'Accepted, and not needed: `grapevine follow` copies ACLs without a token of its own.',
    '',
  ],
  'acl.tokens.config_file_service_registration': [
    'For services and checks of configuration files that name no token of their own.',
    '',
  ],
  'acl.tokens.default': ['The token of requests that have none.', ''],
  'acl.tokens.dns': ['The token of questions by DNS.', '`acl.tokens.default`'],
};
