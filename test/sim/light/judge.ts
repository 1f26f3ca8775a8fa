import { isDeepStrictEqual } from 'node:util';
import { attachedHealth, rowsOfNode } from '../../../src/state/catalog/attached-nodes.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { topic } from '../../../src/state/topics.ts';
import { decodeValue } from '../../../src/state/values.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { SimHost, World } from './world.ts';
import { generationOf } from '../../../src/state/catalog/own-node-version.ts';

/** What is promised for a dead host. */
const deadMsMax = 12_000;
/** If its gateway has died too: the time in which membership finds that out comes first. */
const strandedMsMax = 45_000;
/** While the other hosts of a restarted gateway keep arriving, a dead one may pass for this long. */
const arrivingMsMax = 300_000;
/** Any other attachment delays that by a second, and by up to one tick. */
const crowdMs = 1500;
/** After a fault a gateway needs this long to hear of the others and to catch up. */
const recoveryMs = 25_000;
/** A host that starts attaches within this time, also if some of its requests are lost. */
const attachMsMax = 15_000;

/** Of one node's own rows at each gateway, in a whole run. A few dozen are usual. */
const changesMax = 200;

const problemsMax = 10;

/** Checks what gateways show of hosts, during a run and at its end. */
export class Judge {
  readonly problems: string[] = [];
  /** How often a dead host was due to be critical, by whether its gateway was alive. */
  readonly deadChecks = { silent: 0, stranded: 0 };
  readonly #world: World;
  readonly #byTopic = new Map<string, SimHost>();
  /** Since when a host has run and reached a gateway. Missing: it does not. */
  readonly #reachingSinceMs = new Map<SimHost, number>();
  readonly #changes = new Map<SimHost, number>();
  readonly #dead = new Set<SimHost>();
  /** When a gateway was last down or paused, and when it last ran. */
  readonly #stoppedMs = new Map<SimGateway, number>();
  readonly #ranMs = new Map<SimGateway, number>();
  readonly #massFailureMs = new Map<SimGateway, number>();
  /** The hosts that a gateway had when it crashed and that have not attached since, with their generations. */
  readonly #awaited = new Map<SimGateway, Map<SimHost, number>>();
  /** When a gateway last saw one of those attach, plus the time since in which it took other hosts or did not run. */
  readonly #arrivedMs = new Map<SimGateway, number>();
  readonly #attachedMs = new Map<SimGateway, number>();
  readonly #attachments = new Map<SimHost, string | undefined>();
  /** Until then some gateways do not hear from each other, and may rightly show each other's hosts as critical. */
  splitUntilMs = 0;

  constructor(world: World) {
    this.#world = world;
    world.onCommit = (gateway, touched) => {
      for (const name of touched) {
        const host = this.#byTopic.get(name);
        if (host === undefined) continue;
        this.#checkAlive(gateway, host);
        this.#noteArrival(gateway, host);
        const changes = (this.#changes.get(host) ?? 0) + 1;
        this.#changes.set(host, changes);
        if (changes === changesMax * world.fleet.gateways.length)
          this.#problem(`gateways fight over ${host.name}`);
      }
    };
  }

  started(host: SimHost): void {
    this.#byTopic.set(topic.nodeLevel(host.name), host);
    this.#reachingSinceMs.set(host, this.#world.nowMs);
    this.#dead.delete(host);
  }

  died(host: SimHost): void {
    this.#reachingSinceMs.delete(host);
    this.#dead.add(host);
  }

  /** To be called just before a gateway crashes. */
  crashing(gateway: SimGateway): void {
    const own = this.#world.hosts.flatMap((host) => {
      const health = attachedHealth(gateway.store, host.name);
      const isOwn = health && this.#world.fleet.writerOf(gateway, health)?.nodeId === gateway.nodeId;
      return isOwn && this.#world.statusAt(gateway, host) === 'passing'
        ? [[host, generationOf(health)] as const]
        : [];
    });
    this.#awaited.set(gateway, new Map(own));
    this.#arrivedMs.set(gateway, this.#world.nowMs);
  }

  #noteArrival(gateway: SimGateway, host: SimHost): void {
    const awaited = this.#awaited.get(gateway);
    const health = awaited?.has(host) && attachedHealth(gateway.store, host.name);
    if (!health || generationOf(health) === awaited?.get(host)) return;
    awaited?.delete(host);
    this.#arrivedMs.set(gateway, this.#world.nowMs);
  }

  /** To be called every 100 ms. */
  look(): void {
    const world = this.#world;
    const { nowMs, fleet } = world;
    for (const host of world.hosts) {
      const id = host.link?.attachment;
      if (id === undefined || id === this.#attachments.get(host) || host.gateway === undefined) continue;
      this.#attachments.set(host, id);
      this.#attachedMs.set(host.gateway, nowMs);
    }
    for (const gateway of fleet.gateways) {
      const isRunning = gateway.isUp && gateway.pausedUntilMs <= nowMs;
      (isRunning ? this.#ranMs : this.#stoppedMs).set(gateway, nowMs);
      if (!isRunning || nowMs - (this.#attachedMs.get(gateway) ?? 0) <= crowdMs)
        this.#arrivedMs.set(gateway, (this.#arrivedMs.get(gateway) ?? 0) + 100);
      if (world.agentsOf(gateway).attachments.inMassFailure > 0) this.#massFailureMs.set(gateway, nowMs);
    }
    const observer = world.rng.pick(fleet.gateways);
    if (!this.#isInformed(observer)) return;
    for (const host of this.#dead) this.#checkDead(observer, host);
    for (let i = 0; i < 10; i++) this.#checkAlive(observer, world.rng.pick(world.hosts));
  }

  /** Every replica has what each agent has. `left`: hosts whose leaving was confirmed. */
  checkEnd(left: ReadonlySet<SimHost>): void {
    const world = this.#world;
    for (const host of world.hosts) {
      const { node, services, checks } = host.state();
      const wanted = left.has(host)
        ? []
        : [...services, ...checks].map(({ value }): object => value).concat(node);
      for (const gateway of world.fleet.gateways) {
        const status = world.statusAt(gateway, host);
        if (this.#dead.has(host) && !left.has(host)) {
          if (status === 'passing')
            this.#problem(`${gateway.name} still shows the dead ${host.name} as passing`);
          continue;
        }
        const health = attachedHealth(gateway.store, host.name);
        const rows = rowsOfNode(gateway.store, host.name).filter(
          (row) => row.key !== health?.key || row.kind !== Kind.check,
        );
        const held = rows.flatMap(({ value }) => (value === null ? [] : [decodeValue<object>(value)]));
        const isEqual =
          held.length === wanted.length && wanted.every((one) => held.some((other) => isSame(one, other)));
        if (!isEqual)
          this.#problem(`${gateway.name} does not have the state of ${host.name}: ${JSON.stringify(held)}`);
        if (!left.has(host) && status !== 'passing')
          this.#problem(`${gateway.name} shows ${host.name} as ${status}`);
      }
    }
    this.problems.push(...world.fleet.observer.problems);
  }

  #isInformed(gateway: SimGateway): boolean {
    const troubleMs = Math.max(this.splitUntilMs, this.#stoppedMs.get(gateway) ?? -Infinity);
    return gateway.isUp && this.#world.nowMs - troubleMs > recoveryMs;
  }

  #checkAlive(observer: SimGateway, host: SimHost): void {
    const world = this.#world;
    const isReaching = world.nowMs - (this.#reachingSinceMs.get(host) ?? Infinity) > attachMsMax;
    if (isReaching && this.#isInformed(observer) && world.statusAt(observer, host) !== 'passing')
      this.#problem(`${observer.name} does not show ${host.name} as passing, though it reaches a gateway`);
  }

  #checkDead(observer: SimGateway, host: SimHost): void {
    const world = this.#world;
    const health = attachedHealth(observer.store, host.name);
    const writer = health && world.fleet.writerOf(observer, health)?.nodeId;
    const gateway = world.fleet.gateways.find(({ nodeId }) => nodeId === writer);
    if (gateway === undefined) return;
    const silentMs = world.nowMs - Math.max(host.heardMs, this.#massFailureMs.get(gateway) ?? 0);

    const isStranded = world.nowMs - (this.#ranMs.get(gateway) ?? 0) > strandedMsMax;
    const isAwaited =
      !isStranded && this.#awaited.get(gateway)?.has(host) === true && silentMs < arrivingMsMax;
    if (isAwaited && world.nowMs - (this.#arrivedMs.get(gateway) ?? -Infinity) <= deadMsMax) return;
    if (!isStranded && !(this.#isInformed(gateway) && silentMs > deadMsMax)) return;
    this.deadChecks[isStranded ? 'stranded' : 'silent'] += 1;
    if (world.statusAt(observer, host) === 'passing')
      this.#problem(
        `${observer.name} shows ${host.name} as passing, which was last heard ${Math.round(silentMs)} ms ago`,
      );
  }

  #problem(text: string): void {
    if (this.problems.length < problemsMax)
      this.problems.push(`at ${Math.round(this.#world.nowMs)} ms: ${text}`);
  }
}

/** The decoder's objects have another prototype in tests. */
function isSame(a: object, b: object): boolean {
  return isDeepStrictEqual(JSON.parse(JSON.stringify(a)), JSON.parse(JSON.stringify(b)));
}
