import { spawn, type ChildProcess } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { MachineClients, pauseAbout } from '../../migration/in-place/machine-clients.ts';
import { DayLeaders } from '../../migration/proof/day-leaders.ts';
import { isInstalled } from '../../migration/proof/day-tasks.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { saveSnapshot } from '../../support/consul-snapshot.ts';
import { consulBinary } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import type { Machine, Site } from '../../site/site.ts';

/** The site's real programs. They run beside the containers, use the machines' addresses, and are configured once. */
export class Programs {
  readonly clients: readonly MachineClients[];
  readonly lookUps = { all: 0, failed: 0 };
  readonly #site: Site;
  readonly #leaders = new DayLeaders();
  readonly #children = new Map<string, ChildProcess>();
  readonly #resolver = new Resolver({ timeout: 2000, tries: 2 });
  #rounds = 0;
  #isOver = false;

  constructor(site: Site) {
    this.#site = site;
    this.clients = site.all.map(({ name, api }) => new MachineClients(name, api));
  }

  async start(): Promise<void> {
    const { servers, hosts, tokens, place, installation } = this.#site;
    const { api, address, url } = must(servers[0]);
    await Promise.all(this.clients.map((each) => each.start()));
    this.#launch('consul lock', consulBinary(), 'lock', '-shell=false', 'job', 'sleep', '3600');
    await this.#leaders.start({
      hosts: hosts.length > 0 ? hosts : servers,
      tokens,
      registers: true,
      servers: [{ client: () => api }],
    });
    const prometheus = process.env['PROMETHEUS_BIN'] ?? 'prometheus';
    if (isInstalled(prometheus)) {
      const { host: server, protocol } = new URL(url);
      const tls_config = { ca_file: installation.caFile, server_name: 'localhost' };
      const discovery = {
        server,
        scheme: protocol.slice(0, -1),
        token: tokens.app,
        tls_config,
        services: ['probe'],
        refresh_interval: '1s',
      };
      const file = join(place, 'prometheus.yml');
      writeFileSync(
        file,
        JSON.stringify({ scrape_configs: [{ job_name: 'site', consul_sd_configs: [discovery] }] }),
      );
      this.#launch('Prometheus', prometheus, `--config.file=${file}`, `--web.listen-address=${address}:9090`);
    }
    if (!isInstalled('dnsmasq')) return;
    const forwarders = servers.map((each) => `--server=/consul/${each.address}#8600`);
    this.#launch(
      'dnsmasq',
      'dnsmasq',
      '-k',
      '-C',
      '/dev/null',
      '--pid-file=',
      '--no-resolv',
      '-z',
      '-a',
      address,
      '-p',
      '5300',
      ...forwarders,
    );
    this.#resolver.setServers([`${address}:5300`]);
    await eventually(() => this.#resolves());
    void this.#lookUp();
  }

  /** No leader has changed, no acknowledged write is lost, a backup succeeds, and DNS and Prometheus see what is registered now. */
  async expectUnharmed(): Promise<void> {
    const { servers } = this.#site;
    const { api, address } = must(servers[0]);
    expect(await this.#leaders.noticed(api)).toEqual([]);
    expect([...this.#children].filter(([, child]) => child.exitCode !== null).map(([name]) => name)).toEqual(
      [],
    );
    expect(await api.json('/v1/kv/job/.lock?consistent')).toMatchObject([
      { LockIndex: 1, Session: expect.any(String) },
    ]);
    for (const each of this.clients)
      expect([await each.holdsLock(api), await each.lostWrites(api)]).toEqual([true, []]);
    expect(await this.#backUp()).toMatchObject({ code: 0, stderr: '' });
    const ID = `probe-${++this.#rounds}`;
    await api.put('/v1/agent/service/register', JSON.stringify({ ID, Name: 'probe', Port: this.#rounds }));
    if (this.#children.has('dnsmasq')) await eventually(() => this.#resolves());
    if (this.#children.has('Prometheus'))
      await eventually(async () =>
        (await (await fetch(`http://${address}:9090/api/v1/targets`)).text()).includes(ID),
      );
  }

  /** From now on an application on each machine reads its lock every 1.5 s. A diff needs 1,000 compared reads. */
  startReaders(): void {
    for (const machine of this.#site.all) void this.#read(machine);
  }

  writeEvery(ms: number): void {
    for (const each of this.clients) each.writeEveryMs = ms;
  }

  outlastSessions(): Promise<void> {
    return this.#leaders.outlastSessions();
  }

  async close(): Promise<void> {
    this.#isOver = true;
    for (const child of this.#children.values()) child.kill();
    await Promise.all([this.#leaders.close(), ...this.clients.map((each) => each.stop())]);
  }

  /** What the backup job has set for `consul`. */
  get #env(): Readonly<Record<string, string>> {
    return this.#site.clientEnv(this.#site.first, this.#site.tokens.root);
  }

  #backUp(): Promise<CommandResult> {
    const words = ['snapshot', 'save', join(this.#site.place, 'backup.snap')];
    return saveSnapshot(() => runCommand(consulBinary(), words, { env: this.#env }));
  }

  #launch(name: string, program: string, ...args: readonly string[]): void {
    const env = { ...process.env, ...(name === 'consul lock' && this.#env) };
    this.#children.set(name, spawn(program, args, { cwd: this.#site.place, env, stdio: 'ignore' }));
  }

  #resolves(): Promise<boolean> {
    const name = this.#leaders.has('patroni') ? 'master.db' : 'db';
    return this.#resolver.resolve4(`${name}.service.consul`).then(
      () => true,
      () => false,
    );
  }

  /** The machine's agent is swapped and killed meanwhile. What its readers got is for the report to judge. */
  async #read({ name, api }: Machine): Promise<void> {
    for (; !this.#isOver; await pauseAbout(1500))
      await api.get(`/v1/kv/locks/${name}`).catch(() => undefined);
  }

  async #lookUp(): Promise<void> {
    for (; !this.#isOver; await delay(250)) {
      this.lookUps.failed += Number(!(await this.#resolves()));
      this.lookUps.all += 1;
    }
  }
}
