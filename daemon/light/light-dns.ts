import { setTimeout as delay } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { unrestricted } from '../../compat/acl/access-control.ts';
import { isBeyondStaleLimit } from '../../compat/acl/stale-limit.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { DnsServer } from '../../compat/dns/dns-server.ts';
import { incompleteHeader } from '../../compat/routes/datacenter.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import { logDefect } from '../gateway/log-defect.ts';
import type { GatewayProxy, OwnAnswer } from '../../compat/host/gateway-proxy.ts';
import type { ResponseSink } from '../../compat/wire/response-counts.ts';
import { flat } from '../../src/kernel/flat-text.ts';

const cacheBytesMax = 16 * 1024 * 1024;
/** A cached name waits this long for a silent gateway. */
const patienceMs = 1000;

/** Serves DNS where the configuration has it. All catalogs are read at the gateway, which applies the token's permissions. */
export async function openLightDns(
  config: AgentConfig,
  view: ReadView,
  proxy: GatewayProxy,
  log: Log,
  {
    usesCache,
    responses,
  }: { readonly usesCache: () => boolean; readonly responses: () => ResponseSink | undefined },
): Promise<DnsServer | undefined> {
  if (config.dnsListeners.length === 0) return undefined;
  const { startDnsServer } = await import('../../compat/dns/dns-server.ts');
  const known = new Set<string>();
  const last = new LRUCache<string, OwnAnswer>({ maxSize: cacheBytesMax });
  /** With `dns_config.use_cache`, the last response serves while no gateway responds. */
  const ask = async (path: string, clientIp: string | undefined): Promise<OwnAnswer | undefined> => {
    const { dnsToken } = config.acl;
    const asking = proxy.get(path, dnsToken, { clientIp });
    if (!usesCache()) return asking;
    const key = `${dnsToken} ${clientIp} ${path}`;
    const existing = last.get(key);
    const fresh = asking.then((answer) => {
      if (answer === undefined || (answer.status >= 500 && !isBeyondStaleLimit(answer.body)))
        return existing ?? answer;
      const { status, body } = answer;
      last.set(
        flat(key),
        { status, body, header: () => undefined },
        { size: 2 * (key.length + body.length) + 256 },
      );
      return answer;
    });
    return existing === undefined
      ? fresh
      : Promise.race([fresh, delay(patienceMs, existing, { ref: false })]);
  };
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
      return ask(path + other, clientIp);
    },
    // If the gateway cannot tell, the look-up itself fails next.
    gatewayKnows: async (datacenter) => {
      if (known.has(datacenter)) return true;
      const answer = await proxy.get('/v1/catalog/datacenters', config.acl.dnsToken);
      if (answer?.status !== 200) return true;
      for (const name of JSON.parse(answer.body) as readonly string[]) known.add(name.toLowerCase());
      return known.has(datacenter) || answer.header(incompleteHeader) !== undefined;
    },
    isListed: (datacenter) => known.has(datacenter),
    execute: () => ({ kind: 'unknown' }),
    responses,
    random: Math.random,
    wallMs: Date.now,
    monoMs: () => performance.now(),
    onDefect: (error) => logDefect(log, 'in DNS', error),
  });
  const addresses = config.dnsListeners.map((listener) =>
    'host' in listener ? listener.host : listener.path,
  );
  log.info({ addresses: addresses.join(' '), port: server.ports[0] ?? 0 }, 'DNS is listening');
  return server;
}
