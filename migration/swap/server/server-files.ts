import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import type { Fragment } from '../../../compat/config/config-schema.ts';
import { inNetworks } from '../../../compat/config/ip-address.ts';
import { loadAgentConfig } from '../../../compat/config/load-config.ts';
import type { LoadOptions } from '../../../compat/config/load-options.ts';
import { mergeFragments } from '../../../compat/config/merge-fragments.ts';
import { renderProblems } from '../../../compat/config/problems.ts';
import { hostBytesMax } from '../../../compat/light/host-settings.ts';
import { StartupError } from '../../../src/kernel/startup-error.ts';
import { nodeIdOf } from '../inspect.ts';
import { textOf } from '../processes.ts';
import { stateDirectory } from '../unit-arguments.ts';
import { joinHostPort } from '../../../src/kernel/host-port.ts';
import { gatewayDirectory, isSupervised } from '../container.ts';
import { isDiscovery } from '../../../compat/cloud-join/arguments.ts';

// A swapped server has two configurations. Consul's is that of its files. The gateway's is derived from it, and the gateway's own
// file, which has a block `grapevine` or `migration`, overrides the result.

export interface ApiAddress {
  readonly scheme: 'http' | 'https';
  readonly host: string;
  readonly port: number;
}

export interface ServerFiles {
  readonly consul: AgentConfig;
  readonly gateway: AgentConfig;
  /** Where Consul listens while it has the client ports. */
  readonly front: ApiAddress;
  /** Where it listens while the gateway has them. */
  readonly behind: ApiAddress;
}

/** The gateways gossip on 8311 and 8312 if Consul does on 8301 and 8302. */
export const gossipPortOffset = 10;
/** Enough for 10,000 watches of clients, and as many of replication. */
const connectionsWanted = 32_768;

/** Keys about Consul's own cluster and process. */
const notInherited = [
  /^bootstrap/,
  /^(start_join|retry_join|retry_max)/,
  /^(encrypt|disable_keyring_file)/,
  /^(pid_file|log_file|leave_on_terminate|skip_leave_on_interrupt)$/,
];

/** @throws StartupError */
export async function loadServerFiles(options: LoadOptions): Promise<ServerFiles> {
  const consul = await load({ ...options, swappedServer: 'consul' });
  const front = frontOf(consul);
  const behind = {
    scheme: front.scheme,
    host: behindHost(consul, front),
    port: behindPort(front.port),
  };
  const own = gatewayDefaults(consul, behind);
  const inherit = (given: Fragment): Fragment => {
    const kept = Object.entries(given).filter(([key]) => !notInherited.some((each) => each.test(key)));
    return mergeFragments(mergeFragments(Object.fromEntries(kept), own), sourceTls(given, behind));
  };
  return { consul, gateway: await load({ ...options, swappedServer: inherit }), front, behind };
}

/** Consul's `retry_join`, with the gateways' ports. */
export function gossipEntries({ join: { retryJoin } }: AgentConfig): string[] {
  return retryJoin.map((entry) =>
    isDiscovery(entry)
      ? entry
      : entry.replace(
          /^(\[.*\]|[^:]*):(\d+)$/,
          (_, host, port) => `${host}:${Number(port) + gossipPortOffset}`,
        ),
  );
}

/** Consul's port on loopback, once the gateway has this one. */
export function behindPort(port: number): number {
  return port + (port > 55_535 ? -10_000 : 10_000);
}

export function urlOf({ scheme, host, port }: ApiAddress): string {
  return `${scheme}://${joinHostPort(host, port)}`;
}

/** The gateway serves its API here too, for the commands that run before it has the client ports. */
export function socketOf({ gateway }: ServerFiles): string {
  return resolve(join(gateway.dataDir ?? '', 'api.sock'));
}

/**
 * How many connections Consul allows the gateway; 0: any number.
 * `filesMax`: Consul's limit of open files. Consul does not start if one client may have as many connections.
 */
export function connectionsBehind({ limits }: AgentConfig, filesMax: number): number {
  const given = limits.httpConnsPerClientMax;
  return given > 0 ? Math.max(given, Math.min(connectionsWanted, Math.floor(filesMax / 2))) : 0;
}

/** The value of the flag `-hcl` that moves Consul behind the gateway. It wins over files and other flags. */
export function behindHcl({ consul, behind: { scheme, host, port } }: ServerFiles, filesMax: number): string {
  const { kvValueBytesMax, txnBytesMax } = consul.limits;
  return [
    `ports { ${scheme} = ${port}, ${scheme === 'http' ? 'https' : 'http'} = -1, dns = -1 }`,
    `addresses { ${scheme} = "${host}" }`,
    // Hosts may have higher limits on size than this server. The gateway applies the limits of each client's own machine.
    `limits { kv_max_value_size = ${Math.max(kvValueBytesMax, hostBytesMax)}, txn_max_req_len = ${Math.max(txnBytesMax, hostBytesMax)},`,
    // A burst of writes opens many connections at once. On a busy machine Consul would close some after 5 s, just as their request comes.
    'https_handshake_timeout = "1m",',
    // All clients now come from one address.
    `http_max_conns_per_client = ${connectionsBehind(consul, filesMax)} }`,
    'leave_on_terminate = false',
    // The gateway writes that file, so that a reload by signal reaches both.
    ...(consul.pidFile === undefined ? [] : ['pid_file = ""']),
  ].join(' ');
}

async function load(options: LoadOptions): Promise<AgentConfig> {
  const loaded = await loadAgentConfig(options);
  if (!loaded.ok) throw new StartupError(renderProblems(loaded.error.problems));
  return loaded.value;
}

/** Plain HTTP is used only where Consul offers it already, so that a local user gains nothing by the port on loopback. */
function frontOf({ httpListeners, httpsListeners }: AgentConfig): ApiAddress {
  const all = { http: httpListeners, https: httpsListeners };
  for (const scheme of ['http', 'https'] as const) {
    const listener = all[scheme].find((each) => each.kind === 'tcp');
    if (listener === undefined) continue;
    const host = { '0.0.0.0': '127.0.0.1', '::': '::1' }[listener.host] ?? listener.host;
    return { scheme, host, port: listener.port };
  }
  throw new StartupError(
    "this server has its API on no TCP port, and a port on loopback would open it to every local user: add an address to addresses.http or addresses.https in Consul's files, and restart Consul",
  );
}

/** Servers that are tried out on one machine each have a loopback address. Consul takes it only if its API was there before. */
function behindHost(
  { advertiseAddr, httpListeners, httpsListeners }: AgentConfig,
  front: ApiAddress,
): string {
  const isLoopback = (address: string): boolean => inNetworks(address, ['127.0.0.0/8']);
  if (!isLoopback(advertiseAddr)) return '127.0.0.1';
  const wasThere = [...httpListeners, ...httpsListeners].some(
    (each) => each.kind === 'tcp' && ['0.0.0.0', '::', advertiseAddr].includes(each.host),
  );
  return !wasThere && isLoopback(front.host) ? front.host : advertiseAddr;
}

function gatewayDefaults(consul: AgentConfig, behind: ApiAddress): Fragment {
  const beside = `${resolve(consul.dataDir ?? '')}-grapevine`;
  const { serfLan, serfWan } = consul.ports;
  const onMachine = existsSync(stateDirectory) && !existsSync(beside) ? stateDirectory : beside;
  return {
    data_dir: isSupervised() ? resolve(consul.dataDir ?? '', gatewayDirectory) : onMachine,
    // Containers change their addresses, so the gateways find each other as Consul's servers do.
    ...(isSupervised() && { retry_join: gossipEntries(consul) }),
    // Once Consul's data directory is deleted, the gateway's own has the ID.
    node_id: nodeIdOf(consul),
    retry_interval: '2s',
    ports: { serf_lan: serfLan + gossipPortOffset, serf_wan: serfWan < 0 ? -1 : serfWan + gossipPortOffset },
    // That token comes with the import of ACLs.
    acl: { tokens: { initial_management: '' } },
    migration: { source: urlOf(behind) },
  };
}

/** The gateway shows Consul the server's own certificate, and expects that certificate's first name. */
function sourceTls(given: Fragment, { scheme }: ApiAddress): Fragment {
  if (scheme === 'http') return {};
  const tls = { ...given, ...given.tls?.defaults, ...given.tls?.https };
  const { cert_file = '', key_file = '' } = tls;
  const ca_file = tls.ca_file || tls.ca_path || '';
  const isAsked = tls.verify_incoming === true || given.verify_incoming_https === true;
  return {
    migration: { ca_file, tls_server_name: firstName(cert_file), ...(isAsked && { cert_file, key_file }) },
  };
}

function firstName(certificateFile: string): string {
  try {
    const { subjectAltName = '' } = new X509Certificate(textOf(certificateFile));
    return /DNS:([^,]+)/.exec(subjectAltName)?.[1]?.replace('*', 'consul') ?? '';
  } catch {
    // The start names a file that cannot be read.
    return '';
  }
}
