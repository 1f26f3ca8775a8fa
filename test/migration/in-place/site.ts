import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type AgentProcess, type CommandResult } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { patientConsulConfig, patientFlags } from '../../support/patience.ts';
import { eventually, ReferenceFleet, type FleetOptions } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { MachineClients } from './machine-clients.ts';

/** One of Consul's servers, with the two processes that it has during a migration in place. */
export class Server {
  readonly machine: Machine;
  readonly consul: AgentProcess;
  readonly clients: MachineClients;
  gateway: AgentProcess | undefined;
  readonly #swap: readonly string[];
  readonly #consulCommand: readonly string[];
  #flag: readonly string[] = [];

  constructor(machine: Machine, ownFile: string) {
    this.machine = machine;
    this.consul = machine.process;
    this.clients = new MachineClients(machine.name, machine.api);
    this.#consulCommand = machine.command;
    this.#swap = [...gatewayCommand(), 'swap', '-config-dir=.', `-config-file=${ownFile}`];
  }

  get api(): FleetClient {
    return this.machine.api;
  }

  swap(...flags: readonly string[]): Promise<CommandResult> {
    return runCommand('env', ['-C', this.machine.directory, ...this.#swap, ...flags]);
  }

  async startGateway(): Promise<void> {
    await this.machine.start(this.#swap, () => Promise.resolve(true));
    const gateway = (this.gateway = this.machine.process);
    await eventually(
      () =>
        Promise.resolve(
          /gateway is running|Nothing was changed|==> (?!Start|Log)|\[ERROR\]/.test(gateway.output()),
        ),
      120_000,
    );
    expect(gateway.output()).toContain('gateway is running');
  }

  /** Kills the gateway, and deletes its data directory. */
  async loseData(): Promise<void> {
    await this.gateway?.kill();
    rmSync(`${this.machine.dataDir}-grapevine`, { recursive: true });
  }

  /** Kills Consul if it runs. */
  async restartConsul(): Promise<void> {
    await this.consul.kill();
    this.machine.command = [...this.#consulCommand, ...this.#flag];
    await this.consul.restart();
  }

  /** Runs the command, and changes Consul's command line as it says. */
  async beginMove(flag: '-take-ports' | '-undo', ...more: readonly string[]): Promise<void> {
    const told = await this.swap(flag, ...more);
    expect(told.stdout + told.stderr).toContain(`kill -KILL ${this.consul.pid}`);
    this.#flag = flag === '-undo' ? [] : [must(/^ {2}'(-hcl=.*)'$/m.exec(told.stdout)?.[1])];
  }

  async move(flag: '-take-ports' | '-undo', ...more: readonly string[]): Promise<void> {
    await this.beginMove(flag, ...more);
    await this.restartConsul();
    const { code, stderr } = await this.swap(flag, ...more);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  }

  async isGateway(): Promise<boolean> {
    return (await this.api.get('/v1/grapevine/ready')).status !== 404;
  }
}

/** Three servers of Consul with TLS and ACLs, which also run the applications. There is no systemd. */
export class InPlaceSite {
  readonly fleet: ReferenceFleet;
  readonly servers: readonly [Server, Server, Server];
  readonly out: string;

  private constructor(fleet: ReferenceFleet) {
    this.fleet = fleet;
    this.out = join(must(fleet.servers[0]).directory, '../files');
    const server = (at: number): Server =>
      new Server(must(fleet.servers[at]), join(this.out, 'grapevine-agent.hcl'));
    this.servers = [server(0), server(1), server(2)];
  }

  static async start({ serverConfig, ...options }: FleetOptions = {}): Promise<InPlaceSite> {
    const quick = { performance: { raft_multiplier: 2 }, autopilot: { server_stabilization_time: '1s' } };
    const site = new InPlaceSite(
      await ReferenceFleet.start({
        system: 'consul',
        layout: 'one region',
        hosts: [],
        serverConfig: { ...patientConsulConfig, ...quick, ...serverConfig },
        hostConfig: patientConsulConfig,
        ...options,
      }),
    );
    await Promise.all(site.servers.map(({ clients }) => clients.start()));
    return site;
  }

  /** The environment that the operator has for `consul`. */
  env({ machine } = this.servers[0]): Record<string, string> {
    return {
      CONSUL_HTTP_ADDR: machine.url,
      CONSUL_HTTP_TOKEN: this.fleet.tokens.root,
      CONSUL_CACERT: this.fleet.caFile,
      CONSUL_TLS_SERVER_NAME: must(machine.servername),
    };
  }

  command(args: readonly string[], at?: Server): Promise<CommandResult> {
    const [program, ...first] = gatewayCommand();
    return runCommand(program, [...first, ...args], { env: this.env(at) });
  }

  async run(args: readonly string[], at?: Server): Promise<string> {
    const { code, stdout, stderr } = await this.command(args, at);
    if (code !== 0)
      throw new Error(
        `"${args.join(' ')}" exited with ${code}:\n${stdout}${stderr}\n${this.fleet.output(15)}`,
      );
    return stdout;
  }

  /** A cutover would wait until the last direct write is ten minutes old, or for a new window. */
  async migrate(phase: string, ...flags: readonly string[]): Promise<string> {
    if (phase === 'cutover')
      await this.servers[0].api.json('/v1/grapevine/migration/report/restart', {
        reason: 'all ports have moved',
      });
    return this.run(['migrate', 'run', `-to=${phase}`, '-evidence=2s', '-yes', ...patientFlags, ...flags]);
  }

  /** The nodes of the passing instances. */
  async passing(service: string, api = this.servers[0].api): Promise<readonly string[]> {
    const found = await api.json<{ Node: { Node: string } }[]>(`/v1/health/service/${service}?passing`);
    return found.map(({ Node }) => Node.Node).toSorted();
  }

  /** At each of these servers, all of them have their locks, their instances and their acknowledged writes. */
  async expectUnharmed(servers: readonly Server[] = this.servers): Promise<void> {
    for (const { api } of servers) {
      expect(await this.passing('db', api)).toEqual(servers.map(({ machine }) => machine.name));
      for (const { clients } of servers) expect(await clients.holdsLock(api)).toBe(true);
      for (const { clients } of this.servers) expect(await clients.lostWrites(api)).toEqual([]);
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.servers.map(({ clients }) => clients.stop()), this.fleet.close()]);
  }
}
