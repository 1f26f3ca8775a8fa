import { unrestricted } from '../../compat/acl/access-control.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { DnsServer } from '../../compat/dns/dns-server.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import { logDefect } from '../gateway/log-defect.ts';
import type { GatewayProxy } from '../../compat/light/host/gateway-proxy.ts';

/** Serves DNS where the configuration has it. All catalogs are read at the gateway, which applies the token's permissions. */
export async function openLightDns(
  config: AgentConfig,
  view: ReadView,
  proxy: GatewayProxy,
  log: Log,
): Promise<DnsServer | undefined> {
  if (config.dnsListeners.length === 0) return undefined;
  const { startDnsServer } = await import('../../compat/dns/dns-server.ts');
  const known = new Set<string>();
  const server = await startDnsServer({
    listeners: config.dnsListeners,
    config: config.dns,
    datacenter: config.datacenter,
    translateWanAddrs: config.translateWanAddrs,
    view,
    scheduler,
    onCommit: () => () => undefined,
    freshness: () => ({ knownLeader: true, lastContactMs: 0 }),
    caller: () => unrestricted,
    remote: (datacenter) => (path, clientIp) => {
      const other =
        datacenter === config.datacenter
          ? ''
          : `${path.includes('?') ? '&' : '?'}dc=${encodeURIComponent(datacenter)}`;
      return proxy.get(path + other, config.acl.dnsToken, { clientIp });
    },
    // If the gateway does not tell, the look-up itself fails next.
    gatewayKnows: async (datacenter) => {
      if (known.has(datacenter)) return true;
      const answer = await proxy.get('/v1/catalog/datacenters', config.acl.dnsToken);
      if (answer?.status !== 200) return true;
      for (const name of JSON.parse(answer.body) as readonly string[]) known.add(name.toLowerCase());
      return known.has(datacenter);
    },
    execute: () => ({ kind: 'unknown' }),
    random: Math.random,
    nowMs: Date.now,
    monoMs: () => performance.now(),
    onDefect: (error) => logDefect(log, 'in DNS', error),
  });
  const addresses = config.dnsListeners.map((listener) =>
    'host' in listener ? listener.host : listener.path,
  );
  log.info({ addresses: addresses.join(' '), port: server.ports[0] ?? 0 }, 'DNS is listening');
  return server;
}
