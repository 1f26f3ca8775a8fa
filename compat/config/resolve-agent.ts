import type {
  AgentConfig,
  ChecksConfig,
  CollectorConfig,
  LogConfig,
  TelemetryConfig,
} from './agent-config.ts';
import type { LogLevel } from '../../src/kernel/log-line.ts';
import { parseGoDuration } from '../wire/go-duration.ts';
import type { JsonObject } from '../wire/go-json.ts';
import type { Fragment } from './config-schema.ts';
import { showValue } from './problems.ts';
import { resolveAgentTls } from './resolve-serving.ts';
import { resolveWatches } from './resolve-watches.ts';
import type { Settings } from './settings.ts';

type Agent = Pick<
  AgentConfig,
  | 'services'
  | 'checkDefinitions'
  | 'checks'
  | 'sessionTtlMsMin'
  | 'watches'
  | 'log'
  | 'telemetry'
  | 'pidFile'
  | 'autoReloadConfig'
>;

const hourMs = 3_600_000;

/** Settings for services, checks, the log and metrics. */
export function resolveAgent(settings: Settings): Agent {
  const { set } = settings;
  return {
    ...resolveDefinitions(settings),
    checks: resolveChecks(settings),
    sessionTtlMsMin: settings.durationMs('session_ttl_min', set.session_ttl_min, 0),
    watches: resolveWatches(settings),
    log: resolveLog(settings),
    telemetry: resolveTelemetry(settings),
    pidFile: set.pid_file === '' ? undefined : set.pid_file,
    autoReloadConfig: set.auto_reload_config ?? false,
  };
}

/**
 * Takes over the definitions of services and checks, which are decoded at their registration. Only invalid durations
 * are reported here.
 */
function resolveDefinitions(settings: Settings): Pick<Agent, 'services' | 'checkDefinitions'> {
  const { services, checks } = withoutSidecars(settings);
  for (const check of checks)
    checkDurations(settings, `check[${check.id ?? check.name ?? ''}]`, 'checks', check);
  for (const service of services) {
    const name = `service[${service.id ?? service.name ?? ''}]`;
    for (const check of [
      ...(service.check === undefined ? [] : [service.check]),
      ...(service.checks ?? []),
    ]) {
      checkDurations(settings, `${name}.check[${check.id ?? check.name ?? ''}]`, 'services', check);
    }
  }
  return {
    services: services as readonly JsonObject[],
    // Only the API requires a name beside the id.
    checkDefinitions: checks.map((check) =>
      check.name || !check.id ? check : { ...check, name: check.id },
    ) as readonly JsonObject[],
  };
}

/** There is no service mesh: the services are registered without their sidecars, and without the checks of those. */
function withoutSidecars(settings: Settings): {
  readonly services: readonly ServiceFragment[];
  readonly checks: readonly CheckFragment[];
} {
  const sidecars = new Set<unknown>();
  const services = (settings.set.services ?? []).map((service) => {
    const { sidecar_service: sidecar, ...connect } = service.connect ?? {};
    if (sidecar === undefined) return service;
    const id = service.id || (service.name ?? '');
    sidecars.add(sidecar['id'] ?? `${id}-sidecar-proxy`);
    settings.warn(
      `service ${JSON.stringify(id)} is registered without its connect.sidecar_service: there is no service mesh, so ` +
        'no sidecar is registered and its upstreams are not served',
    );
    return { ...service, connect };
  });
  for (const { id, name } of services) sidecars.delete(id || name);
  const checks = (settings.set.checks ?? []).filter(({ id, name, service_id: serviceId }) => {
    if (!sidecars.has(serviceId)) return true;
    settings.warn(
      `check ${showValue(id ?? name)} is not registered: its service ${showValue(serviceId)} is a sidecar`,
    );
    return false;
  });
  return { services, checks };
}

type ServiceFragment = NonNullable<Fragment['service']>;
type CheckFragment = NonNullable<Fragment['check']>;

function checkDurations(settings: Settings, shown: string, key: string, check: CheckFragment): void {
  for (const name of ['interval', 'timeout', 'ttl', 'deregister_critical_service_after'] as const) {
    const value = check[name];
    const parsed = value === undefined || value === '' ? undefined : parseGoDuration(value);
    if (parsed?.ok === false) {
      settings.reject(key, `${shown}.${name}: invalid duration: ${showValue(value)}: ${parsed.error}`);
    }
  }
}

function resolveChecks(settings: Settings): ChecksConfig {
  const { set } = settings;
  const outputBytesMax = set.check_output_max_size ?? 4096;
  if (outputBytesMax < 1) {
    settings.reject(
      'check_output_max_size',
      'check_output_max_size must be positive, to discard check output use the discard_check_output flag',
    );
  }
  const enableScriptChecks = set.enable_script_checks ?? false;
  if (enableScriptChecks && (set.http_config?.allow_write_http_from ?? []).length === 0) {
    settings.warn(
      'using enable-script-checks without ACLs and without allow_write_http_from is DANGEROUS: whoever reaches the ' +
        'HTTP port can run commands on this machine; use enable-local-script-checks instead',
    );
  }
  return {
    enableScriptChecks,
    enableLocalScriptChecks: enableScriptChecks || (set.enable_local_script_checks ?? false),
    agentTls: set.enable_agent_tls_for_checks === true ? resolveAgentTls(settings) : undefined,
    updateIntervalMs: settings.durationMs('check_update_interval', set.check_update_interval, 300_000),
    outputBytesMax,
    discardOutput: set.discard_check_output ?? false,
  };
}

const logLevels: Readonly<Record<string, LogLevel>> = {
  TRACE: 'trace',
  DEBUG: 'debug',
  INFO: 'info',
  WARN: 'warn',
  WARNING: 'warn',
  ERR: 'error',
  ERROR: 'error',
};

function resolveLog(settings: Settings): LogConfig {
  const { set, devMode } = settings;
  const named = set.log_level ?? '';
  const wanted = named === '' ? (devMode ? 'DEBUG' : 'INFO') : named;
  const level = logLevels[wanted.toUpperCase()];
  if (level === undefined) {
    settings.reject(
      'log_level',
      `Invalid log level: ${wanted}. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]`,
    );
  }
  return {
    level: level ?? 'info',
    json: set.log_json ?? false,
    file: set.log_file === '' ? undefined : set.log_file,
    rotateMs: settings.durationMs('log_rotate_duration', set.log_rotate_duration, 24 * hourMs),
    rotateBytes: settings.atLeast('log_rotate_bytes', set.log_rotate_bytes, 0, 0),
    rotateFilesMax: settings.atLeast('log_rotate_max_files', set.log_rotate_max_files, -1, 0),
    syslogFacility: set.enable_syslog === true ? resolveFacility(settings) : undefined,
  };
}

/** `syslog_facility`, in the order of their numbers. */
const syslogFacilities = [
  ...['KERN', 'USER', 'MAIL', 'DAEMON', 'AUTH', 'SYSLOG', 'LPR', 'NEWS', 'UUCP', 'CRON', 'AUTHPRIV', 'FTP'],
  // 12 to 15 have no names that programs may use.
  ...['', '', '', ''],
  ...['LOCAL0', 'LOCAL1', 'LOCAL2', 'LOCAL3', 'LOCAL4', 'LOCAL5', 'LOCAL6', 'LOCAL7'],
];

function resolveFacility(settings: Settings): number | undefined {
  const wanted = settings.set.syslog_facility || 'LOCAL0';
  const facility = syslogFacilities.indexOf(wanted.toUpperCase());
  if (facility >= 0) return facility;
  const allowed = syslogFacilities.filter((name) => name !== '').join(', ');
  settings.reject('syslog_facility', `syslog_facility: invalid syslog facility: ${wanted}`, allowed);
  return undefined;
}

/** As Consul, the gateway starts where an address is of no use; the log says so. */
function resolveCollectors(settings: Settings): readonly CollectorConfig[] {
  const telemetry = settings.set.telemetry ?? {};
  const given = [
    { kind: 'statsd', key: 'statsd_address', tags: [] },
    { kind: 'statsite', key: 'statsite_address', tags: [] },
    { kind: 'dogstatsd', key: 'dogstatsd_addr', tags: telemetry.dogstatsd_tags ?? [] },
  ] as const;
  return given.flatMap(({ kind, key, tags }) => {
    const address = telemetry[key]?.trim() ?? '';
    if (address === '') return [];
    const [, bracketed, plain = '', port = ''] = /^(?:\[(.+)\]|([^:/]*)):(\d{1,5})$/.exec(address) ?? [];
    if (Number(port) > 0 && Number(port) < 65536) {
      return [{ kind, host: bracketed ?? (plain || '127.0.0.1'), port: Number(port), tags }];
    }
    settings.warn(
      `telemetry.${key}: no metrics are sent: ${showValue(address)} is not of the form "host:port"`,
    );
    return [];
  });
}

function resolveTelemetry(settings: Settings): TelemetryConfig {
  const telemetry = settings.set.telemetry ?? {};
  const allowedPrefixes: string[] = [];
  const blockedPrefixes: string[] = [];
  for (const rule of telemetry.prefix_filter ?? []) {
    if (rule.startsWith('+')) allowedPrefixes.push(rule.slice(1));
    else if (rule.startsWith('-')) blockedPrefixes.push(rule.slice(1));
    else settings.warn(`Filter rule must begin with either '+' or '-': ${showValue(rule)}`);
  }
  return {
    prometheusRetentionMs: settings.durationMs(
      'telemetry.prometheus_retention_time',
      telemetry.prometheus_retention_time,
      0,
    ),
    disableHostname: telemetry.disable_hostname ?? false,
    metricsPrefix: telemetry.metrics_prefix ?? 'consul',
    collectors: resolveCollectors(settings),
    filterDefault: telemetry.filter_default ?? true,
    allowedPrefixes,
    blockedPrefixes,
  };
}
