import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { findConsulBinary, withoutGrpc } from '../../test/support/real-consul.ts';
import { percentilesOf, type Percentiles } from '../percentiles.ts';
import { startServer, type Setup } from './fleet.ts';
import { nowMs } from './http.ts';
import { delayMs, ports, type Region } from './network.ts';
import type { Outcomes } from './region-orders.ts';
import { printHead, printShare, printTimes } from './table.ts';

// Two datacenters of one server each, in the regions that are furthest apart, with ACLs. The gateway in dc2 follows dc1; Consul's
// server replicates the ACLs and forwards all else.

const [home, follower] = ['B', 'C'] as const;
const datacenters = { [home]: 'dc1', [follower]: 'dc2' };
const root = '11111111-aaaa-bbbb-cccc-222222222222';
const roundTripMs = 2 * delayMs(home, follower);
const reads = {
  health: '/v1/health/service/web?dc=dc1&stale',
  key: '/v1/kv/global/colour?dc=dc1&stale',
} as const;

type Program = 'grapevine' | 'consul';
type Read = keyof typeof reads | 'dns';

interface Figures {
  readonly reads: Readonly<Record<Read, Percentiles>>;
  readonly change: Percentiles;
  readonly revocation: Percentiles;
}

class Federation {
  readonly #setup: Setup;
  readonly #program: Program;

  constructor(setup: Setup, program: Program) {
    this.#setup = setup;
    this.#program = program;
  }

  async start([command = '', ...before]: readonly string[]): Promise<void> {
    const { network, resources } = this.#setup;
    const [program, encrypt] = [this.#program, randomBytes(32).toString('base64')];
    const own = ports.federated[program];
    const servers = [home, follower].map((region) => {
      const name = `${program}-${datacenters[region]}`;
      const file = join(resources.place, `${name}.json`);
      const tokens = {
        default: root,
        agent: root,
        ...(region === home ? { master: root } : { replication: root }),
      };
      const config = {
        server: true,
        bootstrap: true,
        node_name: name,
        datacenter: datacenters[region],
        primary_datacenter: 'dc1',
        encrypt,
        log_level: 'warn',
        disable_update_check: true,
        acl: { enabled: true, default_policy: 'deny', enable_token_replication: true, tokens },
        bind_addr: network.bindAddress(region),
        client_addr: network.bindAddress(region),
        advertise_addr: network.advertiseAddress(region),
        retry_join_wan: region === home ? [] : [`${network.advertiseAddress(home)}:${own.serf_wan}`],
        retry_interval_wan: '1s',
        ports: { ...own, ...(program === 'consul' ? withoutGrpc() : { grpc: -1 }) },
      };
      writeFileSync(file, JSON.stringify(config), { mode: 0o600 });
      return startServer(this.#setup, region, name, command, (data) => [
        ...before,
        'agent',
        `-config-file=${file}`,
        `-data-dir=${data}`,
      ]);
    });
    try {
      await this.#fill();
    } catch (error) {
      for (const server of servers) console.log(server.log());
      throw error;
    }
  }

  async measure(samples: number): Promise<Figures> {
    const times = async (read: Read) => percentilesOf((await this.read(read, samples)).tookMs);
    return {
      reads: { health: await times('health'), key: await times('key'), dns: await times('dns') },
      change: await this.#changes(samples),
      revocation: await this.#revocations(Math.ceil(samples / 5)),
    };
  }

  /** Reads in the follower's region, 20 times a second. */
  async read(read: Read, count: number): Promise<Outcomes> {
    const { clients } = this.#setup;
    const [server, everyMs, limitMs] = [this.#server(follower), 50, 3000];
    if (read === 'dns') {
      const dns = { ...server, port: ports.federated[this.#program].dns };
      return clients[follower].order('lookUp', {
        server: dns,
        name: 'web.service.dc1.consul',
        count,
        everyMs,
        limitMs,
      });
    }
    const requests = [{ name: read, method: 'GET', path: reads[read] }] as const;
    const fared = await clients[follower].order('load', {
      server,
      requests,
      everyMs,
      forMs: count * everyMs,
      limitMs,
    });
    return fared[read] as Outcomes;
  }

  async #fill(): Promise<void> {
    await this.#until(home, '/v1/kv/global/colour', 200, 'blue');
    for (let n = 1; n <= 10; n++) {
      const instance = { Node: `web-${n}`, Address: `192.0.2.${n}`, Service: { Service: 'web', Port: 80 } };
      await this.#until(home, '/v1/catalog/register', 200, JSON.stringify(instance));
    }
    if (this.#program === 'grapevine') {
      const what = { Keys: ['global/'], ACL: true };
      await this.#until(
        home,
        '/v1/grapevine/sharing/share',
        200,
        JSON.stringify({ ...what, Services: ['web'] }),
      );
      for (const more of [{ ACL: true }, { ...what, Services: true }]) {
        await this.#until(
          follower,
          '/v1/grapevine/sharing/follow',
          200,
          JSON.stringify({ Home: 'dc1', ...more }),
        );
      }
      await this.#until(follower, '/v1/kv/global/colour', 200);
    }
    await this.#until(follower, reads.health, 200);
    await sleep(2000);
  }

  /** From the start of a PUT at home to a blocking query of the follower. */
  async #changes(count: number): Promise<Percentiles> {
    const { clients } = this.#setup;
    const [key, watch] = ['global/colour', `federated ${this.#program}`];
    const seenMs = new Map<string, number>();
    clients[follower].onSeen((seen) => seen.watch === watch && seenMs.set(seen.value, seen.atMs));
    await clients[follower].order('watch', {
      server: this.#server(follower),
      key,
      query: 'dc=dc1&stale',
      watch,
    });
    const tookMs: number[] = [];
    for (let n = 0; n < count; n++) {
      const { startedMs } = await clients[home].order('write', {
        server: this.#server(home),
        key,
        value: `change-${n}`,
      });
      while (!seenMs.has(`change-${n}`) && nowMs() < startedMs + 5000) await sleep(5);
      tookMs.push((seenMs.get(`change-${n}`) ?? Infinity) - startedMs);
      await sleep(Math.random() * roundTripMs);
    }
    await clients[follower].order('unwatch', { watch });
    return percentilesOf(tookMs);
  }

  /** From the start of a token's deletion at home to the response 403 of the follower. */
  async #revocations(count: number): Promise<Percentiles> {
    const { clients } = this.#setup;
    const tookMs: number[] = [];
    for (let n = 0; n < count; n++) {
      const made = await this.#until(
        home,
        '/v1/acl/token',
        200,
        '{"Policies":[{"Name":"global-management"}]}',
      );
      const { AccessorID, SecretID } = JSON.parse(made) as Record<string, string>;
      const path = `/v1/kv/absent?token=${SecretID}`;
      await this.#until(follower, path, 404);
      await sleep(1000 + Math.random() * 1000);
      const startedMs = nowMs();
      await clients[home].order('ask', {
        server: this.#server(home),
        path: `/v1/acl/token/${AccessorID}`,
        method: 'DELETE',
      });
      await this.#until(follower, path, 403);
      tookMs.push(nowMs() - startedMs);
    }
    return percentilesOf(tookMs);
  }

  #server(region: Region): { readonly host: string; readonly port: number } {
    return { host: this.#setup.network.bindAddress(region), port: ports.federated[this.#program].http };
  }

  /** Repeats a request until its response has this status, and returns the body. */
  async #until(region: Region, path: string, status: number, body?: string): Promise<string> {
    for (const dueMs = nowMs() + 60_000; ; await sleep(20)) {
      const response = await this.#setup.clients[region]
        .order('ask', { server: this.#server(region), path, ...(body !== undefined && { body }) })
        .catch((error: Error) => ({ status: 0, body: error.message }));
      if (response.status === status) return response.body;
      if (nowMs() > dueMs)
        throw new Error(`${this.#program} in ${region}: ${path}: ${response.status} ${response.body}`);
    }
  }
}

/** Prints the rows of two federated datacenters. `only`: `gateway` or `consul` alone. */
export async function measureFederation(setup: Setup, samples: number, only: string): Promise<void> {
  const binary = findConsulBinary();
  const started = async (program: Program, command: readonly string[]): Promise<Federation> => {
    const federation = new Federation(setup, program);
    await federation.start(command);
    return federation;
  };
  const both = await Promise.all([
    only === 'consul' ? undefined : started('grapevine', gatewayCommand()),
    only === 'gateway' || 'missing' in binary ? undefined : started('consul', [binary.path]),
  ]);
  const [ours, theirs] = await Promise.all(both.map(async (each) => each?.measure(samples)));
  const names = {
    health: 'health of its service, ?stale',
    key: 'its key, ?stale',
    dns: 'its service by DNS',
  };
  const systems = ['Grapevine', 'Consul'];
  const rows = Object.entries(names) as readonly (readonly [Read, string])[];
  printHead(`Another datacenter, ${roundTripMs / 2} ms away`, systems);
  for (const [read, name] of rows) {
    const p50Max = Math.floor((theirs?.reads[read].p50 ?? roundTripMs) / 20);
    printTimes(name, [ours?.reads[read], theirs?.reads[read]], { p50Max });
  }
  const arrival = { p50Max: roundTripMs / 2 + 50, p99Max: 4 * roundTripMs };
  printTimes('a change of its key reaches a blocking query', [ours?.change, theirs?.change], arrival);
  printTimes('a token that it revokes is refused', [ours?.revocation, theirs?.revocation], {
    p50Max: 2000,
    p99Max: 2000,
  });

  await setup.network.cutOff(home);
  await sleep(10_000);
  printHead('That datacenter is cut off, answered well', systems);
  for (const [read, name] of rows) {
    printShare(name, await Promise.all(both.map(async (each) => each?.read(read, 40))), 'all');
  }
  await setup.network.heal(home);
}
