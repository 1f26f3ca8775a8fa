import { lanProfile, wanProfile, type SwimProfile } from '../src/swim/profile.ts';
import type { OwnKey } from '../compat/config/own-key.ts';
import { ownKeys } from '../compat/config/own-keys.ts';

/** What a key means, and its default. Empty: there is none, or its kind says it. */
export type KeyText = readonly [meaning: string, byDefault: string];

/** In place of a meaning: the key means what it means in Consul, so the manual only lists it. */
export const asInConsul = 'As in Consul.';

/** The keys for the timing of a gossip pool. */
function gossipTexts(block: string, profile: SwimProfile): Readonly<Record<string, KeyText>> {
  const time = (ms: number): string => (ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`);
  const unlessDev = (byDefault: string, inDev: string): string =>
    `\`${byDefault}\`; \`${inDev}\` in dev mode`;
  return {
    [`${block}.gossip_nodes`]: ['Allowed: 1 to 64.', `\`${profile.gossipNodes}\``],
    [`${block}.gossip_interval`]: [
      'Allowed: 10ms to 1m.',
      unlessDev(time(profile.gossipIntervalMs), '100ms'),
    ],
    [`${block}.probe_interval`]: ['Allowed: 10ms to 1m.', unlessDev(time(profile.probeIntervalMs), '100ms')],
    [`${block}.probe_timeout`]: [
      'At most `probe_interval`.',
      unlessDev(time(profile.probeTimeoutMs), '100ms'),
    ],
    [`${block}.suspicion_mult`]: ['Allowed: 1 to 64.', unlessDev(String(profile.suspicionMult), '3')],
    [`${block}.retransmit_mult`]: ['Allowed: 1 to 64.', `\`${profile.retransmitMult}\``],
  };
}

/** A value as the manual shows it. Nothing is shown for an empty text or list. */
function shown(value: unknown): string {
  const text = typeof value === 'string' ? value : (JSON.stringify(value) ?? '');
  return text === '' || text === '[]' ? '' : `\`${text}\``;
}

function ownText({ text, range, unset, byDefault, inDev }: OwnKey): KeyText {
  return [
    // Nobody reaches the upper bound of a budget.
    range === undefined || range.endsWith(String(2 ** 40)) ? text : `${text} Allowed: ${range}.`,
    unset ?? shown(byDefault) + (inDev === undefined ? '' : `; ${shown(inDev)} in dev mode`),
  ];
}

/**
 * By dotted key: every key that is not ignored, and no other. `configuration.ts` checks that. Only Consul's keys are written
 * here. Grapevine's own have their texts in their declarations.
 */
export const keyTexts: Readonly<Record<string, KeyText>> = {
  ...Object.fromEntries(ownKeys.map((key) => [key.name, ownText(key)])),
  node_name: [asInConsul, "the host's name"],
  node_id: [asInConsul, ''],
  node_meta: ['Metadata of the node: at most 64 pairs.', ''],
  'locality.region': ["Shown in the node's `Locality`. Gossip and zones go by `grapevine.region`.", ''],
  'locality.zone': [asInConsul, ''],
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
  data_dir: [asInConsul, 'required, except in dev mode'],
  server: [
    'Needed for `bootstrap`. Every gateway holds all data and shows itself as a server, but only those with this key can ' +
      'read [the secrets of tokens](security.md#where-secrets-are). Without it a signal to stop ' +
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

  bind_addr: [asInConsul, '`0.0.0.0`; `127.0.0.1` in dev mode'],
  advertise_addr: [asInConsul, '`bind_addr`, or the only private IPv4 address of the host'],
  advertise_addr_ipv4: [asInConsul, ''],
  advertise_addr_ipv6: [asInConsul, ''],
  advertise_addr_wan: [asInConsul, '`advertise_addr`'],
  advertise_addr_wan_ipv4: [asInConsul, ''],
  advertise_addr_wan_ipv6: [asInConsul, ''],
  serf_lan: [asInConsul, '`bind_addr`'],
  serf_wan: [asInConsul, '`bind_addr`'],
  client_addr: [asInConsul, '`127.0.0.1`'],
  'addresses.dns': [asInConsul, '`client_addr`'],
  'addresses.http': [asInConsul, '`client_addr`'],
  'addresses.https': [asInConsul, '`client_addr`'],
  'ports.dns': [asInConsul, '`8600`'],
  'ports.http': [asInConsul, '`8500`'],
  'ports.https': [asInConsul, '`-1`'],
  'ports.serf_lan': [
    'Gossip inside the datacenter, over UDP and TCP. -1: the gateway is alone in its datacenter.',
    '`8301`',
  ],
  'ports.serf_wan': [
    'Gossip between datacenters, over UDP and TCP. -1: other datacenters are reached through a gateway that has it, if there is one.',
    '`8302`',
  ],
  'ports.server': ['Shown by `status/leader`, and as the port of the service `consul`.', '`8300`'],
  'unix_sockets.user': [asInConsul, 'that of the process'],
  'unix_sockets.group': [asInConsul, 'that of the process'],
  'unix_sockets.mode': [asInConsul, 'what the umask leaves'],
  tagged_addresses: [asInConsul, ''],
  translate_wan_addrs: [asInConsul, '`false`'],

  'http_config.block_endpoints': [asInConsul, ''],
  'http_config.allow_write_http_from': [asInConsul, 'all'],
  'http_config.response_headers': [asInConsul, ''],
  'http_config.max_header_bytes': [asInConsul, '`1048576`'],
  default_query_time: [asInConsul, '`5m`'],
  discovery_max_stale: [
    'Default reads of services in another datacenter may use a [copy](datacenters.md#reads-from-a-copy) up to this age. Other reads are not affected.',
    '`0s`: never',
  ],
  max_query_time: [asInConsul, '`10m`'],
  ui: ['Serve the web UI. With `migration.source` it is always served.', '`false`; `true` in dev mode'],
  ui_content_path: [asInConsul, '`/ui/`'],
  'ui_config.enabled': [asInConsul, '`ui`'],
  'ui_config.content_path': [asInConsul, '`ui_content_path`'],
  'limits.http_max_conns_per_client': [
    'Most connections from one client address. 250 over HTTPS count as one. 0: no limit.',
    '`200`',
  ],
  'limits.https_handshake_timeout': [asInConsul, '`5s`'],
  'limits.request_limits.mode': [
    '`enforcing`: HTTP requests over a rate are refused, reads with 429 and writes with 503. `permissive`: they are only counted, ' +
      'as `rpc.rate_limit.exceeded`. Each gateway limits its own clients, and allows a burst of ten seconds. DNS, snapshots and ' +
      '`/v1/agent`, `/v1/status`, `/v1/event/list`, `/v1/operator/raft`, `/v1/operator/autopilot` and `/v1/grapevine` are exempt.',
    '`disabled`',
  ],
  'limits.request_limits.read_rate': [asInConsul, '`-1`'],
  'limits.request_limits.write_rate': [asInConsul, '`-1`'],
  'limits.kv_max_value_size': [asInConsul, '`524288`'],
  'limits.txn_max_req_len': [asInConsul, '`524288`'],

  'tls.defaults.ca_file': [asInConsul, ''],
  'tls.defaults.ca_path': [asInConsul, ''],
  'tls.defaults.cert_file': [asInConsul, ''],
  'tls.defaults.key_file': [asInConsul, ''],
  'tls.defaults.tls_min_version': [asInConsul, '`TLSv1_2`'],
  'tls.defaults.verify_incoming': [asInConsul, '`false`'],
  'tls.https.ca_file': [asInConsul, ''],
  'tls.https.ca_path': [asInConsul, ''],
  'tls.https.cert_file': [asInConsul, ''],
  'tls.https.key_file': [asInConsul, ''],
  'tls.https.tls_min_version': [asInConsul, '`TLSv1_2`'],
  'tls.https.verify_incoming': [asInConsul, '`false`'],
  ca_file: ['As `tls.defaults.ca_file`.', ''],
  ca_path: ['As `tls.defaults.ca_path`.', ''],
  cert_file: ['As `tls.defaults.cert_file`.', ''],
  key_file: ['As `tls.defaults.key_file`.', ''],
  tls_min_version: ['As `tls.defaults.tls_min_version`.', '`tls12`'],
  'tls.defaults.verify_outgoing': ['A light agent must reach its gateways over HTTPS.', '`false`'],
  'tls.defaults.verify_server_hostname': [
    'Implies `verify_outgoing`. The name in the certificate is always checked.',
    '`false`',
  ],
  verify_outgoing: ['As `tls.defaults.verify_outgoing`.', '`false`'],
  verify_server_hostname: ['As `tls.defaults.verify_server_hostname`.', '`false`'],
  'tls.internal_rpc.ca_file': [
    'CAs of the listener for hosts, of the gateways that a light agent uses, and of checks with `enable_agent_tls_for_checks`.',
    '',
  ],
  'tls.internal_rpc.ca_path': [asInConsul, ''],
  'tls.internal_rpc.cert_file': [
    'Certificate of the listener for hosts, of a light agent, and of those checks.',
    '',
  ],
  'tls.internal_rpc.key_file': [asInConsul, ''],
  'tls.internal_rpc.tls_min_version': [asInConsul, '`TLSv1_2`'],
  'tls.internal_rpc.verify_incoming': [
    '**Guards the listener for hosts** (port 8310): a host must show a certificate of the CA.',
    '`false`',
  ],
  'tls.internal_rpc.verify_outgoing': [asInConsul, '`false`'],
  'tls.internal_rpc.verify_server_hostname': [asInConsul, '`false`'],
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

  domain: [asInConsul, '`consul`'],
  alt_domain: [asInConsul, ''],
  recursors: [asInConsul, ''],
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
  'dns_config.allow_stale': [asInConsul, '`true`'],
  'dns_config.a_record_limit': [asInConsul, '`0`'],
  'dns_config.disable_compression': [asInConsul, '`false`'],
  'dns_config.enable_truncate': [asInConsul, '`false`'],
  'dns_config.max_stale': [asInConsul, '`87600h`'],
  'dns_config.node_ttl': [asInConsul, '`0s`'],
  'dns_config.only_passing': [asInConsul, '`false`'],
  'dns_config.recursor_strategy': [asInConsul, '`sequential`'],
  'dns_config.recursor_timeout': [asInConsul, '`2s`'],
  'dns_config.service_ttl': [asInConsul, ''],
  'dns_config.udp_answer_limit': [asInConsul, '`3`'],
  'dns_config.enable_additional_node_meta_txt': [asInConsul, '`true`'],
  'dns_config.soa.refresh': [asInConsul, '`3600`'],
  'dns_config.soa.retry': [asInConsul, '`600`'],
  'dns_config.soa.expire': [asInConsul, '`86400`'],
  'dns_config.soa.min_ttl': [asInConsul, '`0`'],

  start_join: [asInConsul, ''],
  start_join_wan: [asInConsul, ''],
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
  retry_max: [asInConsul, '`0`'],
  retry_max_wan: [asInConsul, '`0`'],
  rejoin_after_leave: [asInConsul, '`false`'],
  leave_on_terminate: [asInConsul, '`false` for servers'],
  skip_leave_on_interrupt: [asInConsul, '`true` for servers'],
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
  encrypt_verify_incoming: [asInConsul, '`true`'],
  encrypt_verify_outgoing: [asInConsul, '`true`'],
  disable_keyring_file: [asInConsul, '`false`; `true` in dev mode'],
  serf_lan_allowed_cidrs: [asInConsul, 'all'],
  serf_wan_allowed_cidrs: [asInConsul, 'all'],
  disable_coordinates: [asInConsul, '`false`'],
  ...gossipTexts('gossip_lan', lanProfile),
  ...Object.fromEntries(
    Object.entries(gossipTexts('gossip_wan', wanProfile)).map(([name, [, byDefault]]) => [
      name,
      [asInConsul, byDefault],
    ]),
  ),
  'performance.leave_drain_time': [asInConsul, '`5s`'],
  'performance.rpc_hold_timeout': ['How long a request waits for an owner that cannot be reached.', '`7s`'],

  service: [asInConsul, ''],
  services: [asInConsul, ''],
  check: [asInConsul, ''],
  checks: [asInConsul, ''],
  enable_script_checks: [asInConsul, '`false`'],
  enable_local_script_checks: [asInConsul, '`false`'],
  enable_agent_tls_for_checks: [asInConsul, '`false`'],
  check_update_interval: [asInConsul, '`5m`'],
  check_output_max_size: [asInConsul, '`4096`'],
  discard_check_output: [asInConsul, '`false`'],
  watches: ['The types of the service mesh are not supported.', ''],
  session_ttl_min: [asInConsul, '`10s`'],

  log_level: [asInConsul, '`INFO`; `DEBUG` in dev mode'],
  log_json: [asInConsul, '`false`'],
  log_file: [
    'File to log to as well. With a slash at its end it is a directory, in which the file is `grapevine.log`.',
    '',
  ],
  log_rotate_bytes: [asInConsul, '`0`'],
  log_rotate_duration: [
    'How often a new file begins: each hour if this is shorter than a day, else each day.',
    '`24h`',
  ],
  log_rotate_max_files: [asInConsul, '`0`'],
  enable_syslog: [asInConsul, '`false`'],
  syslog_facility: [asInConsul, '`LOCAL0`'],
  pid_file: [asInConsul, ''],
  auto_reload_config: [asInConsul, '`false`'],
  'telemetry.statsd_address': [asInConsul, ''],
  'telemetry.statsite_address': [asInConsul, ''],
  'telemetry.dogstatsd_addr': ['A UDP address. `unix://` is not supported.', ''],
  'telemetry.dogstatsd_tags': [asInConsul, ''],
  'telemetry.prometheus_retention_time': [asInConsul, '`0s`'],
  'telemetry.disable_hostname': [asInConsul, '`false`'],
  'telemetry.metrics_prefix': [asInConsul, '`consul`'],
  'telemetry.filter_default': [asInConsul, '`true`'],
  'telemetry.prefix_filter': [asInConsul, ''],
  'acl.enabled': [
    'This gateway enforces [the ACLs of its fleet](security.md#enable-acls). The ACLs of `migration.source` apply even without this key, also after their import. Set it before you remove the source.',
    '`false`',
  ],
  'acl.default_policy': [
    'What applies where no rule matches: `allow` or `deny`.',
    "`allow`; after a migration, Consul's",
  ],
  'acl.enable_token_persistence': [asInConsul, '`false`'],
  'acl.token_ttl': [
    'How long a token is cached, unless a [revocation](security.md#revoke-a-token) ends that earlier.',
    '`30s`',
  ],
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
  'acl.tokens.initial_management': [asInConsul, ''],
  'acl.tokens.master': ['Older spelling of `acl.tokens.initial_management`.', ''],
  'acl.tokens.agent': [
    'The token with which a light agent registers its node. A gateway needs no token for its own node.',
    '',
  ],
  'acl.tokens.replication': [
    'Accepted, and not needed: `grapevine follow` copies ACLs without a token of its own.',
    '',
  ],
  'acl.tokens.config_file_service_registration': [asInConsul, ''],
  'acl.tokens.default': [asInConsul, ''],
  'acl.tokens.dns': [asInConsul, '`acl.tokens.default`'],
};
