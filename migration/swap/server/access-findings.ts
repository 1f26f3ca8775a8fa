import { join, relative, resolve } from 'node:path';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { inNetworks } from '../../../compat/config/ip-address.ts';
import { blocks, loses, note, type Finding } from '../findings.ts';
import { textOf } from '../processes.ts';
import type { Self } from '../running-agent.ts';
import { isReached, openings, safeAccessText } from './openings.ts';
import { connectionsBehind, type ServerFiles } from './server-files.ts';
import { isSupervised } from '../container.ts';

// After the swap of a server nobody may do more than before, and hosts must be able to attach.

/** What is wrong with the gateway's own file. */
export function ownFileFindings({ consul, gateway }: ServerFiles, hasConsul = true): readonly Finding[] {
  const key = gateway.gossip.encryptKey;
  const consulKeys = `${consul.gossip.encryptKey} ${textOf(join(consul.dataDir ?? '', 'serf/local.keyring'))}`;
  const isInside = !relative(consul.dataDir ?? '', gateway.dataDir ?? '').startsWith('..');
  const given = new Set(gateway.loadOptions.paths.map((path) => resolve(path)));
  const misplaced = gateway.sources.filter(
    (file) => hasConsul && !consul.sources.includes(file) && !given.has(resolve(file)),
  );
  return [
    key === undefined &&
      blocks(
        `this is one of Consul's servers, and its gateway has no file with a gossip key: "grapevine migrate init" writes it`,
      ),
    key !== undefined &&
      consulKeys.includes(key) &&
      blocks(
        `the gateway has Consul's gossip key, with which any host could join and read all data: use the key of "grapevine migrate init"`,
      ),
    isInside && !isSupervised() && blocks("the gateway's data_dir must be outside Consul's"),
    ...misplaced.map((file) =>
      blocks(`Consul would not start with ${file}: move it to /etc/grapevine-agent.hcl`),
    ),
  ].filter((each) => each !== false);
}

/** What the gateway's own file opens. `hasDefaultToken`: at the gateway. */
export function openingFindings(files: ServerFiles, hasDefaultToken: boolean): readonly Finding[] {
  const { consul, gateway } = files;
  const problem = openStoreProblem(files, true);
  if (problem !== undefined) return [blocks(problem)];
  const isGuarded = (config: AgentConfig): boolean =>
    !isReached(config, config.httpListeners) && config.httpsTls.verifyIncoming;
  const isUnguarded = consul.httpsListeners.length > 0 && isGuarded(consul) && !isGuarded(gateway);
  if (isUnguarded && !denies(consul))
    return [
      blocks(
        "the gateway's file lets clients in without a certificate, which needs ACLs that deny by default",
      ),
    ];
  const [opening] = openings(files);
  const hasApi = (config: AgentConfig): boolean =>
    isReached(config, [...config.httpListeners, ...config.httpsListeners]);
  const writersOf = ({ http }: AgentConfig): number => http.allowWriteHttpFrom.length || Infinity;
  const isExposed = (!hasApi(consul) && hasApi(gateway)) || writersOf(gateway) > writersOf(consul);
  if (opening === undefined && !isUnguarded && !isExposed) return [];
  const opens = `the gateway's file opens this server's API ${opening ?? (isExposed ? 'to other machines' : 'to clients without a certificate')}`;
  if (hasDefaultToken)
    return [loses(`${opens}, and requests without a token get this server's default token`)];
  if (opening !== undefined) return [loses(`${opens}, so only ACLs guard it. ${safeAccessText(files)}`)];
  return gateway.checks.enableScriptChecks && !denies(consul)
    ? [loses(`${opens}, which can then run programs here because of enable_script_checks`)]
    : [note(opens)];
}

/** Why anybody may now read and write, who could not before. `needsConsul`: Consul's ACLs are still in force. */
export function openStoreProblem(files: ServerFiles, needsConsul: boolean): string | undefined {
  const opened = openings(files);
  if (opened.length === 0 || denies(needsConsul ? files.consul : files.gateway)) return undefined;
  return (
    `the gateway's file opens all keys of ${files.gateway.nodeName} ${opened.join(', and ')}. Change addresses, client_addr, tls or ` +
    `http_config in that file on every server, and restart the gateways that run, one at a time. ${safeAccessText(files)}`
  );
}

function denies({ fleetAcl }: AgentConfig): boolean {
  return fleetAcl.enabled && fleetAcl.defaultPolicy === 'deny';
}

/** Before Consul had `ports.grpc_tls`, it used TLS for gRPC only while it served HTTPS. */
export function grpcFindings(
  { consul, behind }: ServerFiles,
  { GRPCPort = -1, GRPCTLSPort }: Pick<Self['DebugConfig'], 'GRPCPort' | 'GRPCTLSPort'>,
): readonly Finding[] {
  const losesHttps = behind.scheme === 'http' && consul.httpsListeners.length > 0;
  if (!losesHttps || GRPCPort <= 0 || GRPCTLSPort !== undefined) return [];
  return [
    blocks(
      `behind the gateway, this version of Consul may serve its gRPC port ${GRPCPort} without TLS. Only the service mesh uses that port: set ports { grpc = -1 }, and restart Consul`,
    ),
  ];
}

/** Enough for about 3,000 watches of clients. */
const connectionsMin = 4096;

/** Over plain HTTP, each blocking query that the gateway forwards needs a connection. `filesMax`: see `connectionsBehind`. */
export function connectionFindings({ consul, behind }: ServerFiles, filesMax: number): readonly Finding[] {
  const limit = connectionsBehind(consul, filesMax);
  if (behind.scheme === 'https' || limit === 0 || limit >= connectionsMin) return [];
  return [
    note(
      `Consul will allow the gateway only ${limit} connections, because its limit of open files (LimitNOFILE) is below ${2 * connectionsMin} or cannot be read. ` +
        'If clients have too many different watches for that, changes reach them seconds late, and "grapevine status" says so',
    ),
  ];
}

/** Consul's agents use its RPC port. Light agents use the listener for hosts, or else the API. */
export function attachFindings(files: ServerFiles): readonly Finding[] {
  const { given, httpListeners, httpsListeners, httpsTls, advertiseAddr, hostListener } = files.gateway;
  if (hostListener !== undefined)
    return hostListener.requires === 'certificate' && given.auto_config?.['authorization'] !== undefined
      ? [
          note(
            'a light agent gets no certificate by auto_config: give each host one before its swap ("grapevine tls cert create -client")',
          ),
        ]
      : [];
  const rpc = { ...given, ...given.tls?.defaults, ...given.tls?.internal_rpc };
  const needsTls = rpc.verify_outgoing === true || rpc.verify_server_hostname === true;
  if (!needsTls && isReached(files.gateway, httpListeners)) return [];
  if (!isReached(files.gateway, httpsListeners))
    return [
      blocks(
        `hosts could not attach to this server, because its API has no ${needsTls ? 'HTTPS ' : ''}listener at ${advertiseAddr}. ${safeAccessText(files)}`,
      ),
    ];
  if (!httpsTls.verifyIncoming || given.auto_encrypt?.allow_tls !== true) return [];
  return [
    loses(
      `hosts could not attach to this server's API, because a light agent gets no certificate by auto_encrypt. ${safeAccessText(files)}`,
    ),
  ];
}

/** The gateway writes at Consul from this machine, and a host attaches to the gateway by a write. */
export function writeFindings(
  files: ServerFiles,
  hosts: readonly { readonly address: string }[],
): readonly Finding[] {
  const { consul, gateway, front } = files;
  const own = refusedBy(consul, [
    '127.0.0.1',
    ...(inNetworks(front.host, ['127.0.0.0/8']) ? [] : [front.host]),
  ]);
  const [host] = refusedBy(
    gateway,
    hosts.map(({ address }) => address),
  );
  const key = 'http_config.allow_write_http_from';
  return [
    own.length > 0 &&
      blocks(
        `Consul would refuse the gateway's writes: add ${own.join(' and ')} to ${key}, and restart Consul`,
      ),
    host !== undefined &&
      gateway.hostListener === undefined &&
      blocks(
        `hosts such as ${host} could not attach, because ${key} in the gateway's file lacks their networks. ${safeAccessText(files)}`,
      ),
  ].filter((each) => each !== false);
}

function refusedBy(
  { http: { allowWriteHttpFrom: allowed } }: AgentConfig,
  addresses: readonly string[],
): readonly string[] {
  return addresses.filter((address) => allowed.length > 0 && !inNetworks(address, allowed));
}
