import type { HostListenerConfig } from './agent-config.ts';
import type { Fragment } from './config-schema.ts';
import { resolveAgentTls } from './resolve-serving.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';

/** The listener for hosts has port 8310 if Consul's RPC has 8300. So a host finds it by the addresses of Consul's servers. */
export const hostPortOffset = 10;

/** What Consul's RPC port requires with these settings. */
export function rpcRequirement(given: Fragment): HostListenerConfig['requires'] {
  const { verify_incoming } = {
    ...given,
    ...given.tls?.defaults,
    ...(given.verify_incoming_rpc === true && { verify_incoming: true }),
    ...given.tls?.internal_rpc,
  };
  if (verify_incoming !== true) return 'nothing';
  return given.auto_encrypt?.allow_tls === true ? 'token' : 'certificate';
}

export function resolveHostListener(
  settings: Settings,
  isServer: boolean,
  rpcPort: number,
): HostListenerConfig | undefined {
  if (!combinedKeys.listensForHosts.read(settings)) return undefined;
  const key = 'grapevine.listen_for_hosts';
  const port = rpcPort + hostPortOffset;
  const files = resolveAgentTls(settings);
  const tls = files.certFile === undefined || files.keyFile === undefined ? undefined : files;
  const requires = rpcRequirement(settings.set);
  if (!isServer) settings.reject(key, `${key} is only for servers: remove it, or set server = true`);
  if (rpcPort <= 0 || port > 65_535)
    settings.reject(key, `${key} needs ports.server from 1 to ${65_535 - hostPortOffset}`);
  // Without a CA, every authority of the machine could sign a host's certificate.
  if (requires !== 'nothing' && (tls?.caFile ?? tls?.caPath) === undefined)
    settings.reject(
      key,
      `${key} with verify_incoming needs ca_file, cert_file and key_file in tls.internal_rpc or tls.defaults`,
    );
  return { port, tls, requires };
}
