import type { AgentConfig } from './agent-config.ts';
import type { Fragment } from './config-schema.ts';
import { reloadKeys } from './own-key.ts';
import { agentKeys, migrationKeys, ownKeys, sourceKeys } from './own-keys.ts';

/** Keys that a reload applies, including those below them: all that Consul 1.21 reloads and that have an effect in Grapevine. */
export const reloadableKeys: readonly string[] = [
  'service',
  'services',
  'check',
  'checks',
  'node_meta',
  'watches',
  'log_level',
  'discard_check_output',
  'telemetry.prefix_filter',
  'telemetry.filter_default',
  'limits.http_max_conns_per_client',
  'limits.request_limits',
  'dns_config',
  'recursors',
  'acl.enable_token_persistence',
  'acl.tokens.default',
  'acl.tokens.agent',
  'acl.tokens.agent_recovery',
  'acl.tokens.agent_master',
  'acl.tokens.replication',
  'acl.tokens.dns',
  'acl.tokens.config_file_service_registration',
  'acl_token',
  'acl_agent_token',
  'acl_agent_master_token',
  'acl_replication_token',
  'tls',
  'ca_file',
  'ca_path',
  'cert_file',
  'key_file',
  'tls_min_version',
  'verify_incoming',
  'verify_incoming_https',
  'verify_outgoing',
  'verify_server_hostname',
  'enable_agent_tls_for_checks',
  ...ownKeys.flatMap(({ name, reloads }) => (reloads ? [name] : [])),
];

/** The changed keys that need a restart, with dots and sorted. Keys without effect are left out. */
export function keysForRestart(
  before: Fragment,
  after: Fragment,
  ignoredKeys: readonly string[],
): readonly string[] {
  const old = flat(before);
  const now = flat(after);
  return [...new Set([...old.keys(), ...now.keys()])]
    .filter((key) => old.get(key) !== now.get(key))
    .filter((key) => !covers(reloadableKeys, key) && !covers(ignoredKeys, key))
    .toSorted();
}

function covers(keys: readonly string[], key: string): boolean {
  return keys.some((one) => key === one || key.startsWith(`${one}.`));
}

/** Flattens the settings to texts by dotted key. A list counts as one value. */
function flat(value: object, prefix = ''): ReadonlyMap<string, string> {
  const entries = new Map<string, string>();
  for (const [name, item] of Object.entries(value) as [string, unknown][]) {
    const key = prefix + name;
    if (typeof item !== 'object' || item === null || Array.isArray(item))
      entries.set(key, JSON.stringify(item));
    else for (const [inner, text] of flat(item, `${key}.`)) entries.set(inner, text);
  }
  return entries;
}

/** The running configuration with what a reload may change (`reloadableKeys`). `AgentTokens.reload` takes the tokens. */
export function reloaded(running: AgentConfig, read: AgentConfig): AgentConfig {
  // Without `migration.source` the migration goes on until a restart. It keeps the credentials that it has, and reads no files.
  const migration = {
    sources: read.migration.sources,
    ...reloadKeys(sourceKeys, running.migration, read.migration),
    ...reloadKeys(migrationKeys, running.migration, read.migration),
  };
  return {
    ...running,
    ...reloadKeys(agentKeys, running, read),
    migration,
    given: {
      ...running.given,
      ...(read.given.dns_config && { dns_config: read.given.dns_config }),
      ...(read.given.recursors && { recursors: read.given.recursors }),
    },
    nodeMeta: read.nodeMeta,
    services: read.services,
    watches: read.watches,
    checkDefinitions: read.checkDefinitions,
    checks: { ...running.checks, discardOutput: read.checks.discardOutput, agentTls: read.checks.agentTls },
    dns: { ...read.dns, domain: running.dns.domain, altDomain: running.dns.altDomain },
    httpsTls: read.httpsTls,
    hostListener: running.hostListener && {
      ...(read.hostListener ?? running.hostListener),
      port: running.hostListener.port,
    },
    // Only a restart turns a gateway into a light agent, or back.
    gateways: running.gateways.length > 0 && read.gateways.length > 0 ? read.gateways : running.gateways,
    gatewayTls: read.gatewayTls ?? running.gatewayTls,
    log: { ...running.log, level: read.log.level },
    limits: {
      ...running.limits,
      httpConnsPerClientMax: read.limits.httpConnsPerClientMax,
      requests: read.limits.requests,
    },
    telemetry: {
      ...running.telemetry,
      filterDefault: read.telemetry.filterDefault,
      allowedPrefixes: read.telemetry.allowedPrefixes,
      blockedPrefixes: read.telemetry.blockedPrefixes,
    },
  };
}
