import { execFileSync } from 'node:child_process';
import { createPrivateKey } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import type { TestAuthority } from '../../../test/support/certificates.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { consulBinary } from '../../../test/support/real-consul.ts';
import { ReferenceFleet } from '../../../test/support/reference/fleet.ts';
import type { Machine } from '../../../test/support/reference/machine.ts';
import { until } from '../../../test/support/until.ts';
import { Ledger } from '../clients/ledger.ts';
import { holdLock, type HeldLock } from '../clients/locks.ts';
import { counted, Observations, type Place } from '../clients/observations.ts';
import { Logins } from './logins.ts';
import { Semaphore } from './semaphore.ts';
import { TcpBalancer } from './tcp-balancer.ts';
import { Watcher } from './watcher.ts';

/** A Consul with its clients, and gateways beside it that nobody uses yet. */
export class Site {
  readonly seen = new Observations();
  readonly balancer = new TcpBalancer();
  readonly #ledger = new Ledger(this.seen, 1000);
  readonly #logins = new Logins();
  /** Stands for the name server that forwards the domain `consul`. */
  #resolver = new Resolver({ timeout: 2000 });
  readonly #clients: FleetClient[] = [];
  consul!: ReferenceFleet;
  fleet!: ReferenceFleet;
  semaphore!: Semaphore;
  watcher!: Watcher;
  /** The first host holds it, and the second waits. */
  hostLock!: HeldLock;

  async start(): Promise<void> {
    const { seen } = this;
    const serverConfig = { dns_config: { only_passing: true }, max_query_time: '2m' };
    const consul = (this.consul = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      hosts: ['eu', 'eu'],
      serverConfig,
      prepare: giveStandardCertificate,
    }));
    await this.balancer.start(consul.balancer.url);
    const hosts = consul.hosts.map((machine): Place => ({
      name: machine.name,
      kind: 'host',
      region: 'eu',
      machine,
      client: machine.client(consul.tokens.app),
    }));
    // Each has connections of its own, which stay open.
    const balanced = (name: string): Place => {
      const client = new FleetClient(this.balancer.url, { token: consul.tokens.app });
      this.#clients.push(client);
      return { name, kind: 'balancer', region: 'eu', client };
    };
    this.hostLock = await holdLock(seen, must(hosts[0]), must(hosts[1]));
    await holdLock(seen, balanced('leader'), balanced('standby'));
    this.semaphore = new Semaphore(seen, [...hosts, balanced('worker')]);
    await until(() => this.semaphore.isFull);
    this.#ledger.addWriter(balanced('writer'), 'eu');
    const clientOf = ({ machine }: Place, token: string): FleetClient =>
      new FleetClient(machine?.url ?? this.balancer.url, { token });
    await this.#logins.start(
      seen,
      must(consul.servers[0]).api,
      [must(hosts[0]), balanced('workloads')],
      clientOf,
    );
    this.forwardDnsTo(must(consul.servers[1]));
    seen.repeat(500, async () => {
      await this.#resolver.resolve4('web.service.consul').catch(() => []);
    });
    this.watcher = new Watcher(seen, must(consul.servers[2]));
    this.fleet = await ReferenceFleet.start({
      source: consul,
      serverConfig: { migration: { tls_server_name: 'server.dc1.consul' } },
      layout: 'one region',
    });
  }

  forwardDnsTo({ address }: Machine): void {
    this.#resolver = new Resolver({ timeout: 2000 });
    this.#resolver.setServers([`${address}:8600`]);
  }

  /** Stops Consul, lets the clients work for longer than their sessions live without it, and returns every harm that they noticed. */
  async turnConsulOff(): Promise<readonly string[]> {
    const { seen, fleet } = this;
    await Promise.all(this.consul.servers.map((server) => server.kill()));
    seen.failures.length = 0;
    const offMs = performance.now();
    await until(() => performance.now() - offMs > 35_000);
    await this.hostLock.switchOver();
    const addresses = await this.#resolver.resolve4('web.service.consul').catch(() => []);
    const works = {
      writes: this.#ledger.allWroteSince(offMs + 30_000, []),
      'the watcher': this.watcher.isServed,
      DNS: addresses.length === 2,
      'the semaphore': this.semaphore.isFull,
    };
    await seen.stop();
    for (const { api } of fleet.servers) await api.keys('eu/ledger/', 'recurse&consistent');
    const missing = await Promise.all(fleet.servers.map((server) => this.#ledger.missingAt(server, 'eu')));
    console.log(this.#logins.summary);
    return [
      ...Object.entries(works).flatMap(([what, isWorking]) =>
        isWorking ? [] : [`without Consul, ${what} did not work`],
      ),
      ...Object.keys(counted(seen.failures)).map((failure) => `without Consul: ${failure}`),
      ...seen.wrong,
      ...seen.lostLocks,
      ...seen.doubledLocks.map((key) => `too many holders of ${key}`),
      ...missing.flat().map((key) => `${key} is lost`),
      ...(await this.#logins.audit(must(fleet.servers[0]).client())),
    ];
  }

  async close(): Promise<void> {
    await this.seen.stop();
    for (const client of this.#clients) client.close();
    this.balancer.close();
    await this.fleet?.close();
    await this.consul?.close();
  }
}

/** Such a certificate names `server.dc1.consul` and localhost, but not the server's address. */
function giveStandardCertificate({ isServer, directory }: Machine, authority: TestAuthority): void {
  if (!isServer) return;
  const cwd = join(directory, 'tls');
  // Consul 1.8 reads no key in the format PKCS #8.
  const key = createPrivateKey(readFileSync(join(authority.directory, 'ca-key.pem')));
  const keyFile = join(authority.directory, 'ca-key-sec1.pem');
  writeFileSync(keyFile, key.export({ type: 'sec1', format: 'pem' }));
  execFileSync(consulBinary(), ['tls', 'cert', 'create', '-server', '-ca=ca.pem', `-key=${keyFile}`], {
    cwd,
  });
  for (const end of ['.pem', '-key.pem'])
    renameSync(join(cwd, `dc1-server-consul-0${end}`), join(cwd, `server${end}`));
}
