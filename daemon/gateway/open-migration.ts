import { autopilotOf } from '../../compat/wire/autopilot.ts';
import { readFileSync, statSync } from 'node:fs';
import { noAccessControl, type AccessControl } from '../../compat/acl/access-control.ts';
import type { AgentConfig, MigrationConfig } from '../../compat/config/agent-config.ts';
import type { AskRemote } from '../../compat/dns/remote-catalog.ts';
import type { Interceptor } from '../../compat/http/interceptor.ts';
import type { MigrationPort } from '../../compat/routes/grapevine/migration-port.ts';
import type { SourceSettings } from '../../migration/ports/gateway-port.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import { filesIn } from '../../compat/connections/authority-files.ts';
import { parseAddress, type TlsSettings } from '../../migration/consul/http/address.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { MigrationParts, RunningMigration } from './run-migration.ts';
import { pickKeys } from '../../compat/config/own-key.ts';
import { migrationKeys } from '../../compat/config/own-keys.ts';

export interface MigrationOptions extends MigrationParts {
  /** The program is not whole any more: it cannot load the migration. */
  readonly onFatal: (reason: string) => void;
}

export type DatacentersElsewhere = NonNullable<ReturnType<RunningMigration['datacentersElsewhere']>>;

/** The migration as the rest of the gateway sees it. */
export interface Migration {
  readonly interceptor: Interceptor;
  /** What the token of a request allows; asked before the interceptor is. */
  readonly access: AccessControl;
  readonly port: MigrationPort;
  /** Reads Consul's catalog by path, for DNS; undefined while this gateway serves its own catalog. */
  catalogElsewhere(datacenter: string): AskRemote | undefined;
  /** The other datacenters as Consul reaches them; undefined: Consul is not asked. */
  datacentersElsewhere(): DatacentersElsewhere | undefined;
  readonly copyOfConsul: () => RunningMigration['copy'] | undefined;
  /** Whether the placeholders of hosts can end. */
  isConsulOff(): boolean;
  readonly obstacle: RunningMigration['obstacle'];
  readonly claimName: RunningMigration['claimName'];
  /** The index from which Consul needs tombstones; undefined: it needs none. */
  tombstonesNeededFrom(): number | undefined;
  /** Responds to what the migrations of other gateways ask. */
  serve(body: Uint8Array, from: string): Promise<Uint8Array>;
  /** To be called once the gateway takes commands, and before it listens. */
  start(): Promise<void>;
  /** To be called before the state machine ends. */
  stop(): Promise<void>;
}

/**
 * The migration of this gateway, which is loaded when it is needed: for `migration.source` in the configuration, a rule
 * among the registers, or somebody who asks. Until then this gateway serves every request itself, as in a migration without
 * rules.
 */
export function openMigration(parts: MigrationOptions): Migration {
  const { settings, replica, fleet } = parts;
  let running: RunningMigration | undefined;
  let loading: Promise<RunningMigration> | undefined;
  const isWanted = (): boolean =>
    settings.source !== undefined || replica.view.tableIndex(Kind.migration) > 0;
  // Commits may come before the gateway serves clients: what is loaded by then must still hear of the newest steps.
  let isServing = false;
  const load = (): Promise<RunningMigration> => {
    const isLate = isServing;
    loading ??= import('./run-migration.ts').then(({ makeMigration }) => {
      running = makeMigration(parts, isLate);
      running.start();
      return running;
    });
    return loading;
  };
  const stopLooking = fleet.loop.onCommit(() => {
    if (loading !== undefined || !isWanted()) return;
    load().catch((error: unknown) => parts.onFatal(`the migration cannot be loaded: ${String(error)}`));
  });
  return {
    interceptor: {
      get isIdle() {
        return running === undefined ? loading === undefined : running.interceptor.isIdle === true;
      },
      get forwardsCatalog() {
        return running?.interceptor.forwardsCatalog !== false;
      },
      responses: () => running?.interceptor.responses(),
      untilRoutable: (route) => running?.interceptor.untilRoutable?.(route),
      intercept: (...asked) => running?.interceptor.intercept(...asked),
      proxiesUnknownPath: (path) => running?.interceptor.proxiesUnknownPath?.(path) === true,
      forwardsEvents: () => running?.interceptor.forwardsEvents?.() === true,
      observerOf: (...asked) => running?.interceptor.observerOf?.(...asked),
    },
    access: {
      get defaultToken() {
        return settings.acl.defaultToken;
      },
      get defaultPolicy() {
        return running?.access.defaultPolicy ?? noAccessControl.defaultPolicy;
      },
      resolve: (secret, queueAs) => {
        if (running !== undefined) return running.access.resolve(secret, queueAs);
        if (loading === undefined) return noAccessControl.resolve(secret);
        // Something is migrated, as of just now: no request is served before it is known how.
        return loading.then(({ access }) => access.resolve(secret, queueAs));
      },
    },
    port: {
      ask: async (...question) => (await load()).port.ask(...question),
      execute: async (...command) => (await load()).port.execute(...command),
    },
    catalogElsewhere: (datacenter) => running?.catalogElsewhere(datacenter),
    datacentersElsewhere: () => running?.datacentersElsewhere(),
    copyOfConsul: () => running?.copy,
    isConsulOff: () => running?.isConsulOff() === true,
    obstacle: () => running?.obstacle(),
    claimName: async (host) => loading !== undefined && (await loading).claimName(host),
    tombstonesNeededFrom: () => running?.tombstonesNeededFrom(),
    serve: async (body, from) => (await load()).serve(body, from),
    start: async () => {
      if (isWanted()) await load();
      isServing = true;
    },
    stop: async () => {
      stopLooking();
      await (await loading)?.stop();
    },
  };
}

/**
 * What the configuration says of the migration, with the files that it names.
 * @throws StartupError when one cannot be read
 */
export function migrationSettings(agent: AgentConfig): MigrationSettings {
  const { acl, migration: config, given } = agent;
  const { sources, requestsPerSecondMax, connectionsMax, timeoutMs } = config;
  for (const address of sources) {
    const parsed = parseAddress(address);
    if (!parsed.ok) throw new StartupError(`migration.source: ${parsed.error}`);
  }
  return {
    acl,
    isSet: (key) => isGiven(given, key),
    apiPorts: agent.server ? apiPorts(agent) : undefined,
    autopilot: autopilotOf(given.autopilot),
    ...pickKeys(migrationKeys, config),
    source:
      sources.length === 0
        ? undefined
        : {
            addresses: sources,
            requestsPerSecondMax,
            connectionsMax,
            mayAddConnections: !isGiven(given, 'migration.limits.connections'),
            timeoutMs,
            aclStaleMsMax: agent.fleetAcl.staleMsMax,
            token:
              config.tokenFile === undefined ? config.token : fileText('token_file', config.tokenFile).trim(),
            tls: tlsOf(config),
          },
  };
}

function apiPorts({
  httpListeners,
  httpsListeners,
  advertiseAddr,
  bindAddr,
}: AgentConfig): readonly string[] {
  const reached = new Set(['0.0.0.0', '::', advertiseAddr, bindAddr]);
  return Object.entries({ http: httpListeners, https: httpsListeners }).flatMap(([scheme, listeners]) =>
    listeners.flatMap((each) =>
      each.kind === 'tcp' && reached.has(each.host) ? `${scheme}:${each.port}` : [],
    ),
  );
}

/** Whether the configuration sets a dotted key. */
export function isGiven(given: object, key: string): boolean {
  const value = key
    .split('.')
    .reduce<unknown>((block, name) => (block as Record<string, unknown> | undefined)?.[name], given);
  return value !== undefined;
}

/** The same settings with the token and the certificates that `present` has at each time. */
export function withCredentials(
  settings: MigrationSettings,
  present: () => SourceSettings | undefined,
): MigrationSettings {
  const { source } = settings;
  return {
    ...settings,
    source: source && {
      ...source,
      get token() {
        return (present() ?? source).token;
      },
      get tls() {
        return (present() ?? source).tls;
      },
    },
  };
}

/** Reads the migration's credentials again. Files that are half written must not replace working ones. */
export async function sourceOnReload(
  config: AgentConfig,
  running: SourceSettings | undefined,
): Promise<Result<SourceSettings | undefined, string>> {
  if (running === undefined) return ok(undefined);
  const { createSecureContext } = await import('node:tls');
  const { ciphers } = await import('../../compat/connections/tls-files.ts');
  const { tokenFile, caFile } = config.migration;
  try {
    const { source = running } = migrationSettings(config);
    if (tokenFile !== undefined && source.token === '' && running.token !== '')
      return err(`migration.token_file: ${tokenFile} is empty`);
    if (source.tls.ca?.includes('-----END') === false)
      return err(`migration.ca_file: ${caFile} has no certificate`);
    if (source.tls.cert === '' || source.tls.key === '') throw new Error('a file is empty');
    createSecureContext({ ...source.tls, ciphers });
    return ok(source);
  } catch (error) {
    if (error instanceof StartupError) return err(error.message);
    return err(`migration.cert_file and migration.key_file cannot be used: ${errorText(error)}`);
  }
}

function tlsOf(config: MigrationConfig): TlsSettings {
  const { caFile, certFile, keyFile, tlsServerName, tlsSkipVerify } = config;
  return {
    ...(caFile === undefined ? {} : { ca: fileText('ca_file', caFile) }),
    ...(certFile === undefined ? {} : { cert: fileText('cert_file', certFile) }),
    ...(keyFile === undefined ? {} : { key: fileText('key_file', keyFile) }),
    ...(tlsServerName === undefined ? {} : { servername: tlsServerName }),
    ...(tlsSkipVerify ? { rejectUnauthorized: false } : {}),
  };
}

/** On a swapped server, `ca_file` may be the directory of Consul's `ca_path`. */
function fileText(key: string, path: string): string {
  try {
    const files = key === 'ca_file' && statSync(path).isDirectory() ? filesIn(path) : [path];
    return files.map((file) => readFileSync(file, 'utf8')).join('\n');
  } catch (error) {
    throw new StartupError(`migration.${key}: ${errorText(error)}`);
  }
}
