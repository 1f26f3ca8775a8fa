import type { AgentConfig, Listener } from '../../../compat/config/agent-config.ts';
import { inNetworks } from '../../../compat/config/ip-address.ts';
import { hostPortOffset, rpcRequirement } from '../../../compat/config/resolve-host-listener.ts';
import type { ServerFiles } from './server-files.ts';
import { joinHostPort } from '../../../src/kernel/host-port.ts';

// Other machines reach the data of a Consul server by its API and by its RPC port. The gateway's own file *opens* the server if it
// adds a listener that lets in a client which neither of them does.

interface Entrance {
  readonly host: string;
  /** The authority that must have signed a client's certificate. Undefined: a client needs none. */
  readonly authority: string | undefined;
}

const wildcards = new Set(['0.0.0.0', '::']);

/** The gateway's listeners that open the server, each as `ADDRESS, where …`. */
export function openings({ consul, gateway }: ServerFiles): readonly string[] {
  const [before, after] = [consul.http.allowWriteHttpFrom, gateway.http.allowWriteHttpFrom];
  const hasMoreWriters =
    before.length > 0 && (after.length === 0 || after.some((net) => !before.includes(net)));
  const ofConsul = [rpcOf(consul), ...(hasMoreWriters ? [] : apiOf(consul))];
  return [...apiOf(gateway), ...hostListenerOf(gateway, consul)].flatMap(({ host, port, authority }) => {
    const there = ofConsul.filter((each) => wildcards.has(each.host) || each.host === host);
    if (there.some((each) => each.authority === undefined || each.authority === authority)) return [];
    const why =
      there.length === 0
        ? `which includes addresses where Consul took no ${hasMoreWriters ? 'such writes' : 'requests'}`
        : 'to clients without the certificate that Consul required';
    return `at ${joinHostPort(host, port)}, ${why}`;
  });
}

/** How hosts can reach the gateway while no other client gains access. */
export function safeAccessText({ consul: { ports } }: ServerFiles): string {
  return (
    `Hosts need no open API if your firewall treats port ${ports.server + hostPortOffset} like ${ports.server}. ` +
    "Add this to the gateway's file on all servers: grapevine { listen_for_hosts = true }"
  );
}

/** It is guarded like Consul's RPC port, unless the gateway's file changes the settings of that port. */
function hostListenerOf(gateway: AgentConfig, consul: AgentConfig): ReturnType<typeof apiOf> {
  const { hostListener } = gateway;
  if (hostListener === undefined) return [];
  const takesMore = hostListener.requires === 'token' && rpcRequirement(consul.given) !== 'token';
  return [{ ...rpcOf(gateway), ...(takesMore && { authority: undefined }), port: hostListener.port }];
}

/** Whether other machines reach one of the listeners at the server's address. */
export function isReached(config: AgentConfig, listeners: readonly Listener[]): boolean {
  const reached = new Set([...wildcards, config.advertiseAddr, config.bindAddr]);
  return listeners.some((each) => each.kind === 'tcp' && reached.has(each.host));
}

/** Without the listeners that only this machine reaches. */
function apiOf(config: AgentConfig): readonly (Entrance & { readonly port: number })[] {
  const { verifyIncoming, caFile, caPath } = config.httpsTls;
  const entrances = (listeners: readonly Listener[], authority: string | undefined) =>
    listeners.flatMap((each) =>
      each.kind === 'tcp' && (isReached(config, [each]) || !inNetworks(each.host, ['127.0.0.0/8', '::1/128']))
        ? { host: each.host, port: each.port, authority }
        : [],
    );
  return [
    ...entrances(config.httpListeners, undefined),
    ...entrances(config.httpsListeners, verifyIncoming ? caFile || caPath || '' : undefined),
  ];
}

function rpcOf({ given, bindAddr }: AgentConfig): Entrance {
  const { ca_file, ca_path } = { ...given, ...given.tls?.defaults, ...given.tls?.internal_rpc };
  return {
    host: bindAddr,
    authority: rpcRequirement(given) === 'nothing' ? undefined : ca_file || ca_path || '',
  };
}
