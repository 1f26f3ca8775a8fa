import { isIP } from 'node:net';
import { join } from 'node:path';
import * as z from 'zod/mini';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { isDiscovery } from '../../compat/cloud-join/arguments.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { mergeFragments } from '../../compat/config/merge-fragments.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { anyServerName, serverCertificateName } from '../../compat/config/resolve-light.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Gateways } from './gateways.ts';
import { textOf } from './processes.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// A host whose files name no gateways finds them on the machines of Consul's servers, or else on those of `retry_join`.

const foundForm = z.object({
  gateways: z.array(z.string()),
  gateway_tls_server_name: z.optional(z.string()),
});
type Found = z.infer<typeof foundForm>;

const fileOf = ({ dataDir = '' }: AgentConfig): string => join(dataDir, 'gateways.json');
const unnamed = 'name the gateways with -gateway or grapevine.gateways';

/** The configuration with the gateways. `ofConsul`: the servers that Consul's agent knows, if it runs. @throws StartupError */
export async function findGateways(
  config: AgentConfig,
  ofConsul: readonly string[] = [],
): Promise<Result<AgentConfig, string>> {
  const known = ofConsul.length === 0 ? remembered(config) : undefined;
  if (known !== undefined) return ok(await withGateways(config, known));
  const problems = new Set<string>();
  const servers = ofConsul.length > 0 ? ofConsul : await joinedServers(config, problems);
  const candidates =
    servers.length === 0 ? [] : [...hostListeners(config, servers), ...apis(config, servers)];
  for (const candidate of candidates) {
    const found = await withGateways(config, candidate);
    if (found.plaintextProblem !== undefined) continue;
    // This sends a token only to a server whose certificate was verified.
    const chosen = await new Gateways(found).choose();
    if (chosen.isFound) return ok(await withGateways(config, withJoined(config, candidate, isName)));
    for (const problem of chosen.problems.slice(0, 1)) problems.add(problem);
  }
  if (ofConsul.length === 0)
    return err(
      `no gateway responds at the machines of retry_join (${[...problems].join('; ')}): check that list and their ports, or ${unnamed}`,
    );
  return err(
    `no gateway responds at Consul's servers (${[...problems].join('; ')}): swap the servers first and open their ports to this host, as "grapevine migrate init" says, or ${unnamed}`,
  );
}

/** For later starts, when Consul's agent is gone. */
export function rememberGateways(config: AgentConfig): void {
  const found: Found = {
    gateways: [...config.gateways],
    gateway_tls_server_name: config.gatewayTls?.serverName,
  };
  replaceFile(fileOf(config), JSON.stringify(found));
}

/** With the machines of `retry_join`: all servers may have been replaced since. */
function remembered(config: AgentConfig): Found | undefined {
  try {
    return withJoined(config, foundForm.parse(JSON.parse(textOf(fileOf(config)))), () => true);
  } catch {
    return undefined;
  }
}

/** A name leads to a server also after its address has changed, as that of a container does. */
const isName = (host: string): boolean => isIP(host) === 0;

/** Adds machines of `retry_join`, at the same port. */
function withJoined(config: AgentConfig, found: Found, isWanted: (host: string) => boolean): Found {
  const [, scheme, port] = /^(https?):.*:(\d+)$/.exec(found.gateways[0] ?? '') ?? [];
  const named = port === undefined ? [] : joinEntries(config).filter((entry) => !isDiscovery(entry));
  const more = named
    .map(hostOf)
    .filter(isWanted)
    .map((host) => `${scheme}://${joinHostPort(host, Number(port))}`);
  return { ...found, gateways: [...new Set([...found.gateways, ...more])] };
}

export const joinEntries = ({ join: peers }: AgentConfig): readonly string[] => [
  ...peers.retryJoin,
  ...peers.startJoin,
];

/** `10.0.0.1` for `10.0.0.1:8301`, and `fd00::1` for `[fd00::1]:8301`. */
export const hostOf = (entry: string): string =>
  /^\[(.*)\]/.exec(entry)?.[1] ?? entry.replace(/^([^:]*):\d+$/, '$1');

/** The RPC addresses that Consul's servers would have on the machines of `retry_join`. @throws StartupError */
async function joinedServers(config: AgentConfig, problems: Set<string>): Promise<readonly string[]> {
  const entries = joinEntries(config);
  if (entries.length === 0)
    throw new StartupError(
      `no Consul agent here can name its servers, and these files lack retry_join: ${unnamed}`,
    );
  // A light agent loads the code for clouds only here.
  const found = await (await import('../../compat/cloud-join/discover-all.ts')).discoverAll(entries);
  for (const { problem } of found.problems) problems.add(problem);
  return [...new Set(found.addresses.map((entry) => joinHostPort(hostOf(entry), config.ports.server)))];
}

/** With the TLS that Consul's agent uses for RPC. `servers`: their RPC addresses. */
function hostListeners(config: AgentConfig, servers: readonly string[]): readonly Found[] {
  const { given } = config;
  const at = (scheme: string): string[] =>
    servers.map(
      (server) => `${scheme}://${server.replace(/\d+$/, (port) => String(Number(port) + hostPortOffset))}`,
    );
  const { ca_file, ca_path } = { ...given, ...given.tls?.defaults, ...given.tls?.internal_rpc };
  const isAuto = given.auto_encrypt?.tls === true;
  const own = given.grapevine?.gateway_tls_server_name;
  // With auto_encrypt, the servers tell whether their name is checked.
  const names = own ? [own] : [...(isAuto ? [serverCertificateName(config)] : []), anyServerName];
  return [
    ...(ca_file || ca_path || isAuto ? names : []).map((name) => ({
      gateways: at('https'),
      gateway_tls_server_name: name,
    })),
    ...(isAuto ? [] : [{ gateways: at('http') }]),
  ];
}

/** HTTPS comes first. Consul does not tell the API ports of its servers, so these are the host's own and the usual ones. */
function apis(config: AgentConfig, servers: readonly string[]): readonly Found[] {
  const { ports, given } = config;
  const lists = (scheme: 'http' | 'https', usual: number): readonly string[][] =>
    [...new Set([ports[scheme], usual])]
      .filter((port) => port > 0)
      .map((port) => servers.map((server) => `${scheme}://${server.replace(/\d+$/, String(port))}`));
  const name = given.grapevine?.gateway_tls_server_name ?? serverCertificateName(config);
  return [
    ...lists('https', 8501).flatMap((gateways) => [
      { gateways, gateway_tls_server_name: name },
      { gateways },
    ]),
    ...lists('http', 8500).map((gateways) => ({ gateways })),
  ];
}

async function withGateways({ loadOptions }: AgentConfig, grapevine: Found): Promise<AgentConfig> {
  const loaded = await loadAgentConfig({
    ...loadOptions,
    flags: mergeFragments(loadOptions.flags, { grapevine }),
  });
  if (!loaded.ok) throw new StartupError(renderProblems(loaded.error.problems));
  return loaded.value;
}
