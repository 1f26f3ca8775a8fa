import { join } from 'node:path';
import * as z from 'zod/mini';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { mergeFragments } from '../../compat/config/merge-fragments.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { anyServerName, serverCertificateName } from '../../compat/config/resolve-light.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Gateways } from './gateways.ts';
import { textOf } from './processes.ts';
import type { RunningAgent } from './running-agent.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

// A host whose files name no gateways finds them on the machines of Consul's servers.

const foundForm = z.object({
  gateways: z.array(z.string()),
  gateway_tls_server_name: z.optional(z.string()),
});
type Found = z.infer<typeof foundForm>;

const fileOf = ({ dataDir = '' }: AgentConfig): string => join(dataDir, 'gateways.json');
const unnamed = 'name the gateways with -gateway or grapevine.gateways';

/** The configuration with the gateways. `consul`: Consul's agent, if it runs. @throws StartupError */
export async function findGateways(
  config: AgentConfig,
  consul: RunningAgent | undefined,
): Promise<Result<AgentConfig, string>> {
  if (consul === undefined) return ok(await withGateways(config, remembered(config)));
  const problems = new Set<string>();
  const servers = await consul.servers();
  for (const candidate of [...hostListeners(config, servers), ...apis(config, servers)]) {
    const found = await withGateways(config, candidate);
    if (found.plaintextProblem !== undefined) continue;
    // This sends a token only to a server whose certificate was verified.
    const chosen = await new Gateways(found).choose();
    if (chosen.isFound) return ok(found);
    for (const problem of chosen.problems.slice(0, 1)) problems.add(problem);
  }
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

function remembered(config: AgentConfig): Found {
  try {
    return foundForm.parse(JSON.parse(textOf(fileOf(config))));
  } catch {
    throw new StartupError(`no Consul agent runs here that could name its servers: ${unnamed}`);
  }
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
