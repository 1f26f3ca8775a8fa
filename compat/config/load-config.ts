import { stat } from 'node:fs/promises';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { AgentConfig } from './agent-config.ts';
import { checkAutoSetup } from './auto-setup.ts';
import type { Fragment } from './config-schema.ts';
import { parseSource, readSources, type ConfigSource } from './config-sources.ts';
import { decodeFragment } from './decode-fragment.ts';
import { readHostFacts } from './host-facts.ts';
import type { HostFacts } from './ip-address.ts';
import type { LoadOptions } from './load-options.ts';
import { mergeFragments, splitFlags, withSinglesInLists } from './merge-fragments.ts';
import type { ConfigProblem } from './problems.ts';
import { resolveAgent } from './resolve-agent.ts';
import { resolveFleet } from './resolve-fleet.ts';
import { resolveHostListener } from './resolve-host-listener.ts';
import { resolveIdentity } from './resolve-identity.ts';
import { resolveAcl, resolveFleetAcl } from './resolve-acl.ts';
import { resolveLight, serverCertificateName } from './resolve-light.ts';
import { resolveMigration } from './resolve-migration.ts';
import { resolveNetwork } from './resolve-network.ts';
import { resolveServing } from './resolve-serving.ts';
import { commandLine, Settings } from './settings.ts';
import { readKeys } from './own-key.ts';
import { agentKeys, sharingKeys } from './own-keys.ts';
import { resolveQuotas } from './resolve-quotas.ts';
import { resolveHistory } from './resolve-history.ts';

export interface ConfigFailure {
  /** At least one. `renderProblems` renders them. */
  readonly problems: readonly ConfigProblem[];
  readonly warnings: readonly string[];
}

/**
 * Reads the files and flags, merges them in Consul's order (lists of flags, files in the given order, other flags,
 * `-hcl`) and validates the result. Opens no port and writes nothing. Reports all errors at once.
 */
export async function loadAgentConfig(
  options: LoadOptions,
  host: HostFacts = readHostFacts(),
): Promise<Result<AgentConfig, ConfigFailure>> {
  const found = await readSources(options.paths, options.format, options.isStrict);
  const problems: ConfigProblem[] = [...found.problems];
  const ignoredKeys = new Set<string>();
  const sourceOf = new Map<string, string>();
  const { lists, values } = splitFlags(options.flags);
  const fragments = options.hcl.map((text, i) => ({ name: `flags-${i}.hcl`, format: 'hcl' as const, text }));

  let merged: Fragment = {};
  const lay = (fragment: Fragment, keys: Iterable<string>, source: string): void => {
    merged = mergeFragments(merged, withSinglesInLists(fragment));
    for (const key of keys) sourceOf.set(key, source);
  };
  const layFile = (source: ConfigSource): void => {
    const parsed = parseSource(source);
    if (!parsed.ok) {
      problems.push({ source: source.name, message: `failed to parse ${source.name}: ${parsed.error}` });
      return;
    }
    if (parsed.value === undefined) return;
    const decoded = decodeFragment(parsed.value, source.name);
    problems.push(...decoded.problems);
    for (const key of decoded.ignoredKeys) ignoredKeys.add(key);
    lay(decoded.fragment, decoded.keys, source.name);
  };

  lay(lists, keysOf(lists), commandLine);
  const { swappedServer } = options;
  const own = swappedServer === undefined ? [] : found.sources.filter(isGatewayFile);
  const read = found.sources.filter((source) => !own.includes(source));
  for (const source of read) layFile(source);
  lay(values, keysOf(values), commandLine);
  for (const fragment of fragments) layFile(fragment);
  if (typeof swappedServer === 'function') {
    merged = swappedServer(merged);
    for (const source of own) layFile(source);
    read.push(...own);
  }
  // Flags are decoded only to find ignored keys. Their types were checked by the command line's parser.
  for (const key of decodeFragment(options.flags, commandLine).ignoredKeys) ignoredKeys.add(key);

  // Errors of syntax are reported alone, because the other checks would report misleading errors.
  if (problems.length > 0) return err({ problems, warnings: found.warnings });

  const settings = new Settings(merged, sourceOf, options.devMode, host);
  if (ignoredKeys.has('token_dirs'))
    settings.warn(
      'token_dirs has no effect: Grapevine reads no token from these directories. Give an agent its tokens in acl.tokens',
    );
  const identity = resolveIdentity(settings);
  const network = resolveNetwork(settings);
  const serving = resolveServing(settings);
  const fleet = resolveFleet(settings, network, identity.server);
  const agent = resolveAgent(settings);
  const light = resolveLight(settings, identity.server, serverCertificateName({ ...identity, ...serving }));
  const hostListener = resolveHostListener(settings, identity.server, network.ports.server);
  const acl = resolveAcl(settings);
  const migration = resolveMigration(settings);
  const fleetAcl = resolveFleetAcl(settings, migration.sources.length > 0);
  const declared = readKeys(agentKeys, settings);
  const sharing = {
    per_home: readKeys(sharingKeys.perHome, settings),
    all_homes: readKeys(sharingKeys.allHomes, settings),
    acl: readKeys(sharingKeys.acl, settings),
  };
  const quotas = resolveQuotas(settings);
  const history = resolveHistory(settings, light.gateways.length > 0);
  checkAutoSetup(settings, { ...network, server: identity.server, fleetAcl });
  await refuseFileAsDataDir(settings, identity.dataDir);
  const warnings = [...found.warnings, ...settings.warnings];
  if (settings.problems.length > 0) return err({ problems: settings.problems, warnings });
  return ok({
    ...identity,
    ...network,
    ...serving,
    ...fleet,
    ...agent,
    ...light,
    ...declared,
    hostListener,
    acl,
    fleetAcl,
    migration,
    sharing,
    quotas,
    history,
    ignoredKeys: [...ignoredKeys].filter((key) => !turnsGrpcOff(key, merged)),
    warnings,
    sources: read.map((source) => source.name),
    given: merged,
    loadOptions: options,
  });
}

/** Such a key gives what was asked for. */
function turnsGrpcOff(key: string, { ports }: Fragment): boolean {
  return (['grpc', 'grpc_tls'] as const).some((name) => key === `ports.${name}` && (ports?.[name] ?? 0) < 0);
}

function isGatewayFile(source: ConfigSource): boolean {
  const parsed = parseSource(source);
  return (
    parsed.ok && Object.keys(parsed.value ?? {}).some((key) => key === 'grapevine' || key === 'migration')
  );
}

function keysOf(fragment: Fragment, prefix = ''): readonly string[] {
  return Object.entries(fragment).flatMap(([name, value]) => {
    const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
    return [`${prefix}${name}`, ...(isObject ? keysOf(value as Fragment, `${prefix}${name}.`) : [])];
  });
}

async function refuseFileAsDataDir(settings: Settings, dataDir: string | undefined): Promise<void> {
  if (dataDir === undefined) return;
  try {
    if ((await stat(dataDir)).isDirectory()) return;
    settings.reject('data_dir', `data_dir ${JSON.stringify(dataDir)} is not a directory`);
  } catch {
    // It does not exist yet or cannot be read. The agent creates it or reports the error.
  }
}
