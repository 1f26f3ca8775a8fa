import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { Metrics } from '../../compat/agent/metrics.ts';
import { callerOf } from '../../compat/acl/permissions.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { AskRemote } from '../../compat/dns/remote-catalog.ts';
import type { PreparedQueries } from '../../compat/prepared-query/execution.ts';
import type { DnsServer, DnsServerOptions } from '../../compat/dns/dns-server.ts';
import type { Freshness } from '../../compat/fleet/fleet-port.ts';
import type { RegionDistance } from '../../compat/fleet/region-distances.ts';
import type { ReadScope } from '../../compat/wire/read-scope.ts';
import type { Log } from '../../src/io/host/logging.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import { logDefect } from './log-defect.ts';
import type { Sharing } from '../../compat/sharing/open-sharing.ts';
import { followOfServices } from '../../src/state/sharing/settings.ts';

export interface DnsParts {
  readonly config: AgentConfig;
  readonly view: ReadView;
  readonly loop: DriveLoop;
  readonly freshness: (scope: ReadScope) => Freshness;
  readonly untilWhole: NonNullable<DnsServerOptions['untilWhole']>;
  /** Who holds a datacenter's catalog, where it is not this gateway. */
  readonly remote: (datacenter: string) => AskRemote | undefined;
  readonly isListed: NonNullable<DnsServerOptions['isListed']>;
  readonly distanceOf: RegionDistance;
  readonly responses: NonNullable<DnsServerOptions['responses']>;
  readonly counts: NonNullable<DnsServerOptions['counts']>;
  readonly sharing: Sharing;
  readonly access: AccessControl;
  readonly preparedQueries: PreparedQueries;
  readonly metrics: Metrics;
  readonly log: Log;
}

/** Serves DNS where the configuration has it; its code is loaded only then. */
export async function openDns(parts: DnsParts): Promise<DnsServer | undefined> {
  const { config, view, loop, freshness, remote, access, preparedQueries, metrics, log } = parts;
  if (config.dnsListeners.length === 0) return undefined;
  const { startDnsServer } = await import('../../compat/dns/dns-server.ts');
  const server = await startDnsServer({
    listeners: config.dnsListeners,
    config: config.dns,
    datacenter: config.datacenter,
    translateWanAddrs: config.translateWanAddrs,
    view,
    scheduler,
    onCommit: (listener) => loop.onCommit(listener),
    freshness: () => freshness({ kind: 'catalog' }),
    untilWhole: parts.untilWhole,
    distanceOf: parts.distanceOf,
    caller: () => {
      const resolution = access.resolve(config.acl.dnsToken);
      return resolution instanceof Promise ? resolution.then(callerOf) : callerOf(resolution);
    },
    // A home whose gateways are all away still exists: what its copy lacks is a failure, not an unknown name.
    remote: (datacenter) =>
      remote(datacenter) ?? (followOfServices(view, datacenter) && (() => Promise.resolve(undefined))),
    isListed: parts.isListed,
    copyOf: (datacenter, service) => parts.sharing.reads.service(datacenter, service, config.acl.dnsToken),
    execute: (idOrName, caller, clientIp) =>
      preparedQueries.execute({
        idOrName,
        caller,
        clientIp,
        token: config.acl.dnsToken,
        near: '',
        limit: 0,
        consistency: config.dns.allowStale ? 'stale' : 'default',
      }),
    responses: parts.responses,
    counts: parts.counts,
    random: Math.random,
    wallMs: Date.now,
    monoMs: () => performance.now(),
    ...(metrics.isPushed ? { onAnswered: sampleQuestion(metrics, config.nodeName) } : {}),
    onDefect: (error) => logDefect(log, 'in DNS', error),
  });
  const addresses = config.dnsListeners.map((listener) =>
    'host' in listener ? listener.host : listener.path,
  );
  log.info({ addresses: addresses.join(' '), port: server.ports[0] ?? 0 }, 'DNS is listening');
  return server;
}

function sampleQuestion(metrics: Metrics, node: string): NonNullable<DnsServerOptions['onAnswered']> {
  const [reverse, forward] = ['dns.ptr_query', 'dns.domain_query'].map((name) =>
    metrics.sender('sample', name, { node }),
  );
  return ({ name }, ms) => (/\.arpa\.?$/i.test(name) ? reverse : forward)?.(ms);
}
