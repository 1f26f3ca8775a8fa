import { noAccessControl } from '../../../compat/acl/access-control.ts';
import type { RunnerPorts } from '../../../compat/checks/runner-ports.ts';
import { isLive } from '../../../compat/fleet/member-status.ts';
import type { Resolve } from '../../../compat/light/admitted-entries.ts';
import { GatewayLink, type GatewayCalls } from '../../../compat/light/gateway-link.ts';
import { LightAgents } from '../../../compat/light/light-agents.ts';
import { answerMsMax, type HostState } from '../../../compat/light/protocol.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Logger } from '../../../src/kernel/logger.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import { check, serviceOf } from '../../node/machine.ts';
import { lanProfile } from '../../../src/swim/profile.ts';
import type { SuspicionTiming } from '../../../src/swim/suspicion.ts';
import { Fleet } from '../lib/fleet.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { planOf } from '../lib/plan.ts';
import { Rng } from '../lib/rng.ts';
import { afterPromises } from '../lib/run-seed.ts';
import type { Trouble } from '../../../compat/light/gateway-choice.ts';
import { fleetProbes } from '../../../compat/light/gateway-facts.ts';
import { GatewayList } from '../../../compat/light/gateway-list.ts';

export interface WorldOptions {
  readonly seed: string;
  readonly gateways: number;
  readonly regions: number;
  /** How far a gateway's wall clock is wrong at most. Hosts have no clock in the protocol. */
  readonly skewMs?: number;
  readonly criticalMsMax?: number;
  /** `gossip_lan`, as far as it concerns hosts. */
  readonly lan?: SuspicionTiming;
  /** Gateways tell hosts of each other. Otherwise a host knows only its seeds. */
  readonly namesPeers?: boolean;
}

const silent: Logger = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

const trouble = (problem: string): Trouble => ({ kind: 'trouble', problem, responds: false });

/** Real gateways with their side of light agents, and hosts with the real link, in virtual time. */
export class World {
  readonly fleet: Fleet;
  readonly hosts: SimHost[] = [];
  readonly rng: Rng;
  /** What gateways have logged as errors. */
  readonly alerts: string[] = [];
  /** The share of requests that arrive only after their sender has given them up. */
  lateShare = 0;
  resolve: Resolve = (secret) => noAccessControl.resolve(secret);
  /** Called after each commit of a gateway. */
  onCommit: (gateway: SimGateway, touched: ReadonlySet<string>) => void = () => {};
  readonly #options: WorldOptions;
  readonly #agents = new Map<SimGateway, LightAgents>();

  private constructor(options: WorldOptions) {
    const { seed, regions, skewMs = 0 } = options;
    this.#options = options;
    const rng = new Rng(seed);
    const drawn = planOf(seed, rng.split('plan'), { faults: [] });
    const plan = { ...drawn, regions, skewMs, clientsPerGateway: 0, zones: 0, lentZones: 0, flushMs: 2 };
    this.fleet = new Fleet({ rng, plan });
    this.rng = rng.split('light agents');
  }

  static async start(options: WorldOptions): Promise<World> {
    const world = new World(options);
    for (let i = 0; i < options.gateways; i++) world.addGateway();
    await world.pass(5000);
    return world;
  }

  get nowMs(): number {
    return this.fleet.nowMs;
  }

  pass(ms: number): Promise<void> {
    return this.fleet.queue.runUntilSettled(this.nowMs + ms, afterPromises);
  }

  /** Gateways take the regions in turn. */
  addGateway(): void {
    this.#serve(this.fleet.addGateway());
  }

  gateway(index: number): SimGateway {
    return must(this.fleet.gateways[index]);
  }

  /** Of the gateway's present or last process. */
  agentsOf(gateway: SimGateway): LightAgents {
    return must(this.#agents.get(gateway));
  }

  restart(gateway: SimGateway): void {
    if (gateway.isUp) return;
    this.fleet.restart(gateway);
    this.#serve(gateway);
  }

  /** `gateways`: those in its configuration. Default: all. */
  addHost(region: number, gateways: readonly SimGateway[] = this.fleet.gateways): SimHost {
    const host = new SimHost(this, `host-${this.hosts.length}`, region, gateways);
    this.hosts.push(host);
    return host;
  }

  /** The host's serfHealth as a gateway shows it; undefined if it has no such node. */
  statusAt(gateway: SimGateway, { name }: SimHost): string | undefined {
    return serfHealth(gateway.store, name)?.status;
  }

  #serve(gateway: SimGateway): void {
    const { run, store } = gateway;
    const { loop, machine, port } = gateway.process;
    const { queue } = this.fleet;
    const ports = {
      monoMs: () => gateway.now.monoMs,
      setTimer: (afterMs: number, call: () => void) => {
        let isCancelled = false;
        queue.after(afterMs, () => gateway.run === run && gateway.whenAwake(() => isCancelled || call()));
        return () => void (isCancelled = true);
      },
    };
    const agents = new LightAgents({
      view: store,
      propose: (command, done) => gateway.run === run && loop.propose(command, done),
      untilInRegion: () => port.regionWait.untilOwnLogArrives(),
      onCommit: (listener) => loop.onCommit(listener),
      scheduler: { run: (_task, steps) => atOnce(steps) },
      searchNames: () => Promise.resolve([]),
      isOwn: (row) => machine.replica.isOwnRow(row),
      writerOf: (row) => machine.replica.writer(row.origin)?.nodeId,
      resolve: (secret) => this.resolve(secret),
      datacenter: 'dc1',
      problem: () => port.waiting || undefined,
      coordinate: () => undefined,
      eventsAtSource: () => false,
      gateways: () =>
        new Map(
          port.members('lan').map((each) => {
            const process = String(this.fleet.gateways.find(({ nodeId }) => nodeId === each.facts.id)?.run);
            return [each.facts.id, { isLive: isLive(each), region: each.facts.region, process }];
          }),
        ),
      peers: () => {
        const named = port
          .members('lan')
          .filter(({ state }) => this.#options.namesPeers === true && state !== 'left');
        const peersOf = (region: string) => ({
          region,
          urls: named.flatMap(({ facts }) => (facts.region === region ? facts.name : [])),
        });
        const { region } = port.self('lan').facts;
        const others = [...new Set(named.map(({ facts }) => facts.region))].filter((each) => each !== region);
        return { ...peersOf(region), others: others.map(peersOf) };
      },
      ...fleetProbes(machine.replica, loop, port),
      ownsCatalog: () => port.ownsCatalog(),
      lan: this.#options.lan ?? lanProfile,
      massFailureShare: 0.9,
      criticalMsMax: this.#options.criticalMsMax ?? Infinity,
      newId: () => this.rng.hex(32),
      fleetMs: () => gateway.now.wallUs / 1000,
      ports,
      log: { ...silent, error: (_, message) => this.alerts.push(`${gateway.name}: ${message}`) },
    });
    this.#agents.set(gateway, agents);
    loop.onCommit((touched) => this.onCommit(gateway, touched));
    void agents.start();
  }
}

/** A host: its services, and the real link of its agent. */
export class SimHost {
  readonly name: string;
  readonly region: number;
  id: string;
  address: string;
  /** The status of each service's check, by service id. */
  readonly services = new Map([['web', 'passing']]);
  /** Gateways to and from which all is lost. */
  readonly cutFrom = new Set<SimGateway>();
  /** Undefined while the agent does not run. */
  link: GatewayLink | undefined;
  /** When a request of this host last arrived anywhere. */
  heardMs = 0;
  generation = 0;
  /** Every response takes so much longer. */
  slowMs = 0;
  reconnect: { readonly ms: number } | undefined;
  /** The responses of these gateways take so much longer. */
  readonly busyMs = new Map<SimGateway, number>();
  /** `grapevine.region`. */
  pinned: string | undefined;
  /** The token of its services and their checks. */
  serviceToken = '';
  /** For each gateway that it opened connections to before a move: that one, and the one it was attached to once they were open. */
  readonly prepared: (readonly [string, string | undefined])[] = [];
  readonly #world: World;
  readonly #seeds: readonly string[];
  #run = 0;

  constructor(world: World, name: string, region: number, gateways: readonly SimGateway[]) {
    this.#world = world;
    this.name = name;
    this.region = region;
    this.id = world.rng.hex(32);
    this.address = `address-of-${name}`;
    this.#seeds = gateways.map((gateway) => gateway.name);
  }

  #named(name: string | undefined): SimGateway | undefined {
    return this.#world.fleet.gateways.find((gateway) => gateway.name === name);
  }

  get gateway(): SimGateway | undefined {
    return this.link?.isAttached === true ? this.#named(this.link.gateway) : undefined;
  }

  state(): HostState {
    const { name: node, id, address } = this;
    const services = [...this.services];
    return {
      node: { id, node, address, taggedAddresses: null, meta: null },
      services: services.map(([service]) => ({
        value: { ...serviceOf(node), id: service, service },
        token: this.serviceToken,
      })),
      checks: services.map(([service, status]) => ({
        value: { ...check(node, `service:${service}`, status), serviceId: service, serviceName: service },
        token: this.serviceToken,
      })),
    };
  }

  /** `requests`: so many ask for a gateway before the link starts, as the agent's watches do. */
  start(requests = 0): this {
    const link = this.openLink();
    for (let i = 0; i < requests; i++) void link.chosen();
    link.start();
    return this;
  }

  /** A link that is not started yet. */
  openLink(): GatewayLink {
    const { fleet, rng } = this.#world;
    const run = (this.#run += 1);
    const ports: RunnerPorts = {
      monoMs: () => fleet.nowMs,
      random: () => rng.float(),
      setTimer: (afterMs, call) => {
        let isCancelled = false;
        fleet.queue.after(afterMs, () => isCancelled || this.#run !== run || call());
        return () => void (isCancelled = true);
      },
    };
    const calls: GatewayCalls = {
      readiness: (to, msMax) =>
        this.#ask(ports, to, msMax, ({ problem, readiness }) =>
          problem ? { ...trouble(problem), responds: true } : { ...readiness, kind: 'ready' as const },
        ),
      prepare: async (to, _, msMax) => {
        await calls.readiness(to, msMax);
        this.prepared.push([to, this.gateway?.name]);
      },
      attach: (to, request, msMax) =>
        this.#ask(ports, to, msMax, ({ attachments }) => attachments.attach(request)),
      heartbeat: (to, request, msMax) =>
        this.#ask(ports, to, msMax, ({ attachments }) => attachments.heartbeat(request)),
      leave: async (to, request) =>
        (await this.#ask(ports, to, answerMsMax, ({ attachments }) => attachments.leave(request))) === true,
    };
    this.link = new GatewayLink({
      gateways: new GatewayList({ seeds: () => this.#seeds, pinned: this.pinned }),
      datacenter: 'dc1',
      calls,
      reconnect: this.reconnect,
      state: () => this.state(),
      token: () => '',
      generation: { get: () => this.generation, set: (generation) => (this.generation = generation) },
      onEvent: () => {},
      ports,
      log: silent,
    });
    return this.link;
  }

  /** Ends the process. Its requests stay on their way. */
  die(): void {
    this.#run += 1;
    this.link = undefined;
  }

  /** `status` undefined: the service is deregistered. */
  set(service: string, status: string | undefined): void {
    if (status === undefined) this.services.delete(service);
    else this.services.set(service, status);
    void this.link?.changed();
  }

  #ask<T>(
    ports: RunnerPorts,
    name: string,
    msMax: number,
    call: (agents: LightAgents) => T | Promise<T>,
  ): Promise<T | Trouble> {
    const world = this.#world;
    const { queue, network } = world.fleet;
    const to = must(this.#named(name));
    const delayMs = (): number => network.delayMs(this.region, to.region) + world.rng.exponential(0.5);
    return new Promise((resolve) => {
      ports.setTimer(msMax, () => resolve(trouble('no response in time')));
      const respond = (answer: T | Trouble): void => {
        if (!this.cutFrom.has(to))
          ports.setTimer(delayMs() + this.slowMs + (this.busyMs.get(to) ?? 0), () => resolve(answer));
      };
      if (this.cutFrom.has(to)) return;
      const lateMs = world.rng.chance(world.lateShare) ? world.rng.range(answerMsMax, 4 * answerMsMax) : 0;
      queue.after(delayMs() + lateMs, () => {
        // A machine that is down refuses connections, or says nothing.
        if (!to.isUp) return to.index % 2 === 0 ? respond(trouble('connection refused')) : undefined;
        to.whenAwake(() => {
          this.heardMs = world.nowMs;
          void Promise.resolve(call(world.agentsOf(to))).then(respond);
        });
      });
    });
  }
}
