import type { SimGateway } from '../lib/gateway.ts';
import { Judge } from './judge.ts';
import { World, type SimHost } from './world.ts';

export interface LightRun {
  readonly seed: string;
  readonly gateways: number;
  readonly hosts: number;
}

export interface LightResult {
  readonly problems: readonly string[];
  readonly faults: readonly string[];
  readonly attachments: number;
  readonly deadChecks: Judge['deadChecks'];
  readonly virtualMs: number;
}

const regions = 2;
/** Two sweeps for rows without a node, and time for all to meet again. */
const settleMs = 75_000;

/** Hosts change, die and leave all the time, while each fault of gateways happens once, in an order that the seed draws. */
export async function runLightSeed({ seed, gateways, hosts }: LightRun): Promise<LightResult> {
  const world = await World.start({ seed, gateways, regions, skewMs: 5000 });
  const { rng, fleet } = world;
  const judge = new Judge(world);
  const left = new Set<SimHost>();
  const leaving = new Set<SimHost>();
  const faults: string[] = [];
  let isActive = true;
  const every = (ms: number, work: () => void): void =>
    fleet.queue.after(ms, () => {
      every(ms, work);
      work();
    });
  /** Stops at the first problem: gateways that fight would keep a run going for hours. */
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms && judge.problems.length === 0; passed += 500) await world.pass(500);
  };
  const start = (host: SimHost): void => judge.started(host.start());
  const kill = (host: SimHost): void => {
    if (leaving.has(host)) return;
    host.die();
    judge.died(host);
  };
  const change = (host: SimHost): void => {
    if (host.link === undefined || leaving.has(host)) return;
    host.set(rng.pick(['web', 'db', 'cache']), rng.pick(['passing', 'warning', 'critical', undefined]));
  };
  const hostsOf = (gateway: SimGateway): readonly SimHost[] =>
    world.hosts.filter((host) => host.gateway === gateway);
  const busy = (): SimGateway => rng.pick(fleet.gateways.filter((gateway) => hostsOf(gateway).length > 0));
  const split = (isCut: (a: SimGateway, b: SimGateway) => boolean, ms: number): void => {
    const repair = fleet.network.cut(
      (a, b) => isCut(a as SimGateway, b as SimGateway) || isCut(b as SimGateway, a as SimGateway),
    );
    judge.splitUntilMs = world.nowMs + ms;
    fleet.queue.after(ms, repair);
  };
  const cutOff = (some: readonly SimHost[], gateway: SimGateway, ms: number): void => {
    for (const host of some) host.cutFrom.add(gateway);
    fleet.queue.after(ms, () => some.forEach((host) => host.cutFrom.delete(gateway)));
  };

  for (let i = 0; i < hosts; i++) {
    const host = world.addHost(i % regions);
    fleet.queue.after(rng.range(0, 5000), () => start(host));
  }
  await world.pass(10_000);
  every(100, () => judge.look());
  // A late request costs its host 3 s. Two in a row would leave it without a gateway, which is another case.
  world.lateShare = 0.02 / Math.max(10, Math.sqrt(hosts));
  every(Math.max(20, 20_000 / hosts), () => isActive && change(rng.pick(world.hosts)));
  every(Math.max(250, 300_000 / hosts), () => {
    const host = rng.pick(world.hosts);
    if (!isActive || host.link === undefined || leaving.has(host)) return;
    if (rng.chance(0.2)) {
      leaving.add(host);
      judge.died(host);
      void host.link.stop(true).then((isRemoved) => isRemoved && left.add(host));
      return;
    }
    kill(host);
    // A host that has lost its disk has forgotten its generation.
    if (rng.chance(0.3)) host.generation = 0;
    if (rng.chance(0.8)) fleet.queue.after(rng.range(100, 40_000), () => host.link ?? start(host));
  });

  /** Each returns how long it takes. */
  const acts: Readonly<Record<string, (gateway: SimGateway) => number>> = {
    'crashes with some of its hosts': (gateway) => {
      const some = hostsOf(gateway);
      some.slice(0, Math.ceil(some.length / 20)).forEach(kill);
      judge.crashing(gateway);
      gateway.crash('simulated');
      fleet.queue.after(55_000, () => world.restart(gateway));
      return 60_000;
    },
    'restarts at once': (gateway) => {
      hostsOf(gateway).slice(0, 1).forEach(kill);
      judge.crashing(gateway);
      gateway.crash('simulated');
      fleet.queue.after(rng.range(100, 3000), () => world.restart(gateway));
      return 15_000;
    },
    stalls: (gateway) => {
      gateway.pausedUntilMs = world.nowMs + rng.range(11_000, 20_000);
      return 25_000;
    },
    'has its clock set, and loses some hosts': (gateway) => {
      gateway.clock.step(rng.between(-20, 20) * 1e6);
      cutOff(
        hostsOf(gateway).filter(() => rng.chance(0.2)),
        gateway,
        15_000,
      );
      return 15_000;
    },
    'is cut off, and its hosts undo elsewhere what they have just written there': (gateway) => {
      const some = hostsOf(gateway).filter((host) => rng.chance(0.25) && !leaving.has(host));
      // With a clock that is ahead, its last writes would win by their stamps.
      gateway.clock.step(20e6);
      split((a) => a === gateway, 20_000);
      for (const host of some) host.set('brief', 'passing');
      fleet.queue.after(1000, () => {
        cutOff(some, gateway, 19_000);
        for (const host of some) host.set('brief', undefined);
      });
      return 50_000;
    },
    'is in a region that is cut off': ({ region }) => {
      split((a, b) => a.region === region && b.region !== region, 35_000);
      for (const gateway of fleet.gateways)
        cutOff(
          world.hosts.filter((host) => host.region !== gateway.region),
          gateway,
          35_000,
        );
      return 65_000;
    },
  };
  for (const [name, act] of rng.shuffled(Object.entries(acts))) {
    const gateway = busy();
    faults.push(`${Math.round(world.nowMs)} ms: ${gateway.name} ${name}`);
    await pass(act(gateway));
    if (judge.problems.length > 0) break;
  }
  isActive = false;
  world.lateShare = 0;
  await pass(settleMs);
  if (judge.problems.length === 0) judge.checkEnd(left);
  const attachments = world.hosts.reduce((sum, { generation }) => sum + generation, 0);
  return {
    problems: judge.problems,
    faults,
    attachments,
    deadChecks: judge.deadChecks,
    virtualMs: world.nowMs,
  };
}
