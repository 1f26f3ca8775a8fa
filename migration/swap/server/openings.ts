import type { AgentConfig, Listener } from '../../../compat/config/agent-config.ts';
import { inNetworks, joinHostPort } from '../../../compat/config/ip-address.ts';
import type { ServerFiles } from './server-files.ts';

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
  return apiOf(gateway).flatMap(({ host, port, authority }) => {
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
export function safeAccessText({ consul }: ServerFiles): string {
  const { host, authority } = rpcOf(consul);
  const address = wildcards.has(host) ? consul.advertiseAddr : host;
  return authority === undefined
    ? `It is safe to serve the API where Consul's RPC port is, at ${address}, if your firewall guards both ports alike`
    : `It is safe to serve the API where Consul's RPC port is, at ${address}, only by HTTPS that requires the same client certificates (tls.https.verify_incoming)`;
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
  const { ca_file, ca_path, verify_incoming } = {
    ...given,
    ...given.tls?.defaults,
    ...(given.verify_incoming_rpc === true && { verify_incoming: true }),
    ...given.tls?.internal_rpc,
  };
  return { host: bindAddr, authority: verify_incoming === true ? ca_file || ca_path || '' : undefined };
}
