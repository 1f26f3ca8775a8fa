import { must } from '../src/kernel/assert.ts';
import { eventually, ReferenceFleet } from '../test/support/reference/fleet.ts';
import type { Machine } from '../test/support/reference/machine.ts';
import { loopbackSite, type Site } from '../test/support/reference/site.ts';
import { fillForBench } from './fill.ts';
import type { Side } from './side-by-side.ts';

/** Where clients ask: at the leading server, at another one, or at the agent of an application's host. */
export type Place = 'leader' | 'standby' | 'agent';

export interface Setting {
  readonly statsdPort: number;
  /** Each flush of each agent waits this much longer. */
  readonly flushDelayMs: number;
  readonly keepsHistory?: boolean;
}

/** One region of the reference fleet with one host, of gateways or of Consul, filled with the benchmark's data. */
export async function deploy(
  side: Side,
  { statsdPort, flushDelayMs, keepsHistory }: Setting,
): Promise<ReferenceFleet> {
  const config = {
    log_level: 'warn',
    telemetry: { statsd_address: `127.0.0.1:${statsdPort}` },
    limits: { http_max_conns_per_client: 5000 },
  };
  const fleet = await ReferenceFleet.start({
    system: side === 'gateway' ? 'grapevine' : 'consul',
    layout: 'one region',
    hosts: ['eu'],
    serverConfig: { ...config, ...(keepsHistory && { grapevine: { history: { enabled: true } } }) },
    hostConfig: config,
    site: withSlowFlushes(await loopbackSite(), flushDelayMs),
  });
  try {
    const host = must(fleet.hosts[0]);
    await fillForBench(host.url, { 'X-Consul-Token': fleet.tokens.root });
    // Every Consul since 1.8 uses the default token for DNS.
    for (const { api } of fleet.servers)
      await api.put('/v1/agent/token/default', JSON.stringify({ Token: fleet.tokens.dns }));
    // The benchmark reads only the 31 instances that it has registered.
    await host.api.put('/v1/agent/service/deregister/web');
    await eventually(async () => (await host.api.json<unknown[]>('/v1/health/service/web')).length === 31);
    return fleet;
  } catch (error) {
    await fleet.close();
    throw error;
  }
}

/** The leader may change under load, so it is looked up each time. */
export async function machineAt(fleet: ReferenceFleet, place: Place): Promise<Machine> {
  if (place === 'agent') return must(fleet.hosts[0]);
  const leader = await fleet.leader();
  return place === 'leader' ? leader : must(fleet.servers.find((server) => server !== leader));
}

/** strace also reaches Go programs, which call the kernel directly. With `--seccomp-bpf` it slows no other system call. */
function withSlowFlushes(site: Site, ms: number): Site {
  if (ms === 0) return site;
  const calls = 'fsync,fdatasync';
  const delay = [`-etrace=${calls}`, `-einject=${calls}:delay_enter=${ms}ms`];
  const enter = ['strace', '-D', '-f', '--seccomp-bpf', '-qq', '-o/dev/null', ...delay];
  return { ...site, add: async (name) => ({ ...(await site.add(name)), enter }) };
}
