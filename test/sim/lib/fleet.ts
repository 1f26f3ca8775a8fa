import { isLive } from '../../../src/swim/member.ts';
import { sessionTtlMs } from '../../../compat/routes/session/decode.ts';
import type { OriginId } from '../../../src/crdt/log-entry.ts';
import type { Effect } from '../../../src/node/machine-port.ts';
import { ownOrigin } from '../../../src/node/replica/replica.ts';
import type { Command } from '../../../src/state/command.ts';
import type { Row } from '../../../src/state/store.ts';
import type { ZoneValue } from '../../../src/state/values.ts';
import { readZones, zoneOfKey } from '../../../src/state/zones/zones.ts';
import { bootMachine, firstOrigin, healthAfter, ownNode } from './boot.ts';
import { cities, furtherCities } from './cities.ts';
import { Clients } from './clients.ts';
import { NodeClock } from './clock.ts';
import { Disk } from './disk.ts';
import { EventQueue } from './event-queue.ts';
import { Excuses } from './excuses.ts';
import { SimGateway, type BatchFate, type GatewayPorts } from './gateway.ts';
import { SimGroup } from './group.ts';
import { offerBytesMax } from './large-session.ts';
import { Leases } from './leases.ts';
import { Ledger } from './ledger.ts';
import { Migration } from './migration.ts';
import { noMutation, type Mutation } from './mutation.ts';
import { Network, perfectLinks } from './network.ts';
import { Observer } from './observer.ts';
import type { Plan } from './plan.ts';
import type { Rng } from './rng.ts';
import { ServerReads } from './server-reads.ts';
import { Trace } from './trace.ts';
import { deepFreeze, messageBytes } from './message-size.ts';

export interface FleetOptions {
  readonly plan: Plan;
  readonly rng: Rng;
  readonly mutation?: Mutation;
  /** Keep the lines of the trace. */
  readonly verbose?: boolean;
  /** Freeze every message when it is sent: machines must not change what they share. */
  readonly freeze?: boolean;
}

const rejoinMs = 15_000;

/** A fleet of simulated gateways with clients, as a plan describes it. */
export class Fleet {
  readonly plan: Plan;
  readonly queue = new EventQueue();
  readonly network: Network;
  readonly ledger = new Ledger();
  readonly trace: Trace;
  readonly clients: Clients;
  readonly observer: Observer;
  readonly migration: Migration;
  readonly leases: Leases;
  readonly group = new SimGroup(this);
  readonly serverReads = new ServerReads(this);
  readonly gateways: SimGateway[] = [];
  readonly mutation: Mutation;
  /** Histories with so many unknown outcomes that the checker of linearizability gave up. */
  readonly undecided = new Set<string>();
  readonly excuses = new Excuses();
  readonly regionNames: readonly string[];
  readonly #rng: Rng;
  /** Prefixes of all keys that clients use: one for each of the plan's zones, and '' for the others. */
  readonly #prefixes: readonly string[];
  readonly #freeze: boolean;
  readonly #doomed = new Map<SimGateway, BatchFate>();
  readonly #backups = new Map<SimGateway, { readonly atMs: number; readonly mark: number }[]>();
  /** Gateways that have left the fleet, or are about to. */
  readonly #left = new Set<SimGateway>();
  readonly #moves = new Map<SimGateway, number>();
  readonly #slowDisks = new Map<SimGateway, { readonly flushMs: number; readonly untilMs: number }>();
  readonly #readyZones = new Map<SimGateway, readonly ZoneValue[]>();
  #healing = false;

  /** Whether a gateway that starts has `retry_join`. Otherwise it has only the members on its disk. */
  joinsAtStart = true;

  constructor(options: FleetOptions) {
    const { plan, rng } = options;
    this.plan = plan;
    this.#rng = rng;
    this.#freeze = options.freeze ?? false;
    this.mutation = options.mutation ?? noMutation;
    this.trace = new Trace(options.verbose ?? false);
    const places = [...rng.split('places').shuffled(cities), ...furtherCities].slice(0, plan.regions);
    this.regionNames = places.map(({ name }) => name);
    this.network = new Network(this.queue, rng.split('network'), places);
    const owned = ['', ...Array.from({ length: plan.zones }, (_, i) => `zone-${i}/`)];
    const lent = Array.from({ length: plan.lentZones }, (_, i) => `lent-${i}/`);
    this.#prefixes = [...owned, ...lent];
    this.migration = new Migration(this, rng.split('migration'), lent);
    this.leases = new Leases(this, rng.split('leases'));
    this.observer = new Observer(this);
    this.clients = new Clients({
      queue: this.queue,
      rng: rng.split('clients'),
      gateways: this.gateways,
      prefixes: owned,
      keysPerPrefix: plan.keysPerPrefix,
      clientsPerGateway: plan.clientsPerGateway,
      thinkMs: plan.thinkMs,
      patienceMs: 15_000,
      mix: plan.mix,
      valueBytes: plan.valueBytes,
      roams: plan.roams,
      wasTakenOver: (key) => this.excuses.wasTakenOver(key),
      mayRead: (gateway) => this.observer.mayRead(gateway),
      written: (gateway, key, value) => this.serverReads.written(gateway, key, value),
      defaultRead: (gateway, key) => this.serverReads.read(gateway, key),
    });
  }

  get nowMs(): number {
    return this.queue.nowMs;
  }

  get up(): readonly SimGateway[] {
    return this.gateways.filter((gateway) => gateway.isUp);
  }

  log(text: string): void {
    this.trace.add(this.nowMs, text);
  }

  /** Adds a gateway and starts it. The first one founds the cluster, the others join it. */
  addGateway(): SimGateway {
    const index = this.gateways.length;
    const rng = this.#rng.split(`gateway ${index}`);
    const disk = this.#newDisk();
    const gateway: SimGateway = new SimGateway(
      {
        index,
        name: `g${index}`,
        nodeId: `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`,
        region: index < this.plan.groupSize ? 0 : index % this.plan.regions,
        clock: new NodeClock({
          offsetUs: Math.round(rng.range(-1, 1) * this.plan.skewMs * 1000),
          driftPpm: rng.range(-1, 1) * this.plan.driftPpm,
          monoZeroMs: rng.range(0, 1e6),
        }),
        endpoint: { address: `10.0.${index >> 8}.${index & 255}`, port: 8301 },
        store: disk,
      },
      this.#ports(rng.split('commits')),
    );
    this.gateways.push(gateway);
    this.observer.follow(gateway, disk);
    this.#boot(gateway, index === 0);
    this.clients.begin(gateway);
    return gateway;
  }

  #newDisk(): Disk {
    return new Disk(this.group.isOn || this.plan.faults.includes('restore-backup'));
  }

  /** The gateway's process ends during its next flush of registers. */
  doom(gateway: SimGateway, fate: BatchFate): void {
    this.#doomed.set(gateway, fate);
  }

  /** Flushes of the gateway take `flushMs` on average for a while. With `Infinity` a flush hangs until that time is over. */
  slowDown(gateway: SimGateway, flushMs: number, forMs: number): void {
    this.#slowDisks.set(gateway, { flushMs, untilMs: this.nowMs + forMs });
  }

  hasSlowDisk(gateway: SimGateway): boolean {
    return this.nowMs < (this.#slowDisks.get(gateway)?.untilMs ?? 0);
  }

  restart(gateway: SimGateway): void {
    this.#doomed.delete(gateway);
    if (gateway.isUp && !this.#left.has(gateway)) return;
    gateway.crash('to be started again');
    this.#left.delete(gateway);
    gateway.clock.restart(this.#rng.split(`restart ${gateway.name} ${gateway.run}`).range(0, 1e6));
    this.log(`${gateway.name} starts at ${gateway.endpoint.address}`);
    this.#boot(gateway, false);
  }

  /** Gives a gateway another address for its next start. */
  move(gateway: SimGateway): void {
    const moves = (this.#moves.get(gateway) ?? 0) + 1;
    this.#moves.set(gateway, moves);
    gateway.endpoint = { address: `10.${moves}.${gateway.index >> 8}.${gateway.index & 255}`, port: 8301 };
  }

  /** Makes a backup of every gateway's disk. */
  backUp(): void {
    for (const gateway of this.gateways) {
      const backups = this.#backups.get(gateway) ?? [];
      backups.push({ atMs: this.nowMs, mark: gateway.store.flushedMark });
      this.#backups.set(gateway, backups);
    }
  }

  /** Restores a backup of a gateway's disk; answers a text for the trace. */
  restoreBackup(gateway: SimGateway, rng: Rng): string {
    const backups = this.#backups.get(gateway) ?? [];
    if (backups.length === 0) return 'but there is no backup yet';
    const backup = rng.pick(backups.slice(-4));
    const disk = gateway.store;
    this.#backups.set(
      gateway,
      backups.filter(({ mark }) => mark <= backup.mark),
    );
    this.observer.restoring(gateway);
    const restored = disk.restoredTo(backup.mark);
    gateway.store = restored;
    this.excuseOwned(gateway, readZones(restored));
    this.ledger.restored(gateway.nodeId, (origin) => headOnDisk(restored, origin, gateway.nodeId));
    this.observer.follow(gateway, restored);
    return `as it was ${(this.nowMs - backup.atMs).toFixed(0)} ms ago`;
  }

  /** Gives a gateway that is not running an empty disk. It keeps its name and node id. */
  wipe(gateway: SimGateway, rng: Rng): void {
    const disk = this.#newDisk();
    disk.transact(() => disk.setMeta('origin', rng.hex(32)));
    this.group.wiping(gateway);
    this.observer.restoring(gateway);
    this.excuseOwned(gateway, readZones(gateway.store));
    this.ledger.restored(gateway.nodeId, () => 0);
    this.#backups.delete(gateway);
    gateway.store = disk;
    this.observer.follow(gateway, disk);
  }

  isLeaver(gateway: SimGateway): boolean {
    return this.#left.has(gateway);
  }

  get hasLeavers(): boolean {
    return this.#left.size > 0;
  }

  leave(gateway: SimGateway): boolean {
    if (this.#left.has(gateway)) return false;
    this.#left.add(gateway);
    this.withdraw(gateway, true, () =>
      this.clients.ask(
        gateway,
        (token) => ({ kind: 'leave', token }),
        () => gateway.crash('it has left'),
      ),
    );
    return true;
  }

  /** What a process does first in a planned stop. */
  withdraw(gateway: SimGateway, leaves: boolean, done: () => void): void {
    if (this.group.isOn) this.clients.ask(gateway, (token) => ({ kind: 'withdraw', token, leaves }), done);
    else done();
  }

  /** Collects old tombstones, as the process around a machine does now and then. */
  housekeeping(): void {
    const { tombstoneMs } = this.plan;
    if (tombstoneMs === undefined) return;
    for (const gateway of this.up) {
      const { now, machine } = gateway;
      const needed = [machine?.stableStamp(now), this.migration.process(gateway)?.tombstonesNeededFrom];
      this.clients.command(
        gateway,
        {
          kind: 'collect-tombstones',
          belowIndex: gateway.process.port.now().wallUs - tombstoneMs * 1000,
          stableStamp: Math.min(...needed.filter((each) => each !== undefined)),
          limit: 1000,
        },
        () => {},
      );
    }
  }

  /** Delegates each zone of the plan to a random gateway. */
  placeZones(): void {
    const rng = this.#rng.split('zones');
    for (let i = 0; i < this.plan.zones; i++) this.#place(`zone-${i}/`, this.#anyOwner(rng));
  }

  #anyOwner(rng: Rng): Pick<SimGateway, 'name' | 'nodeId'> {
    const { group } = this;
    return group.isOn && rng.chance(0.5) ? { name: 'the group', nodeId: group.id } : rng.pick(this.gateways);
  }

  #place(prefix: string, to: Pick<SimGateway, 'name' | 'nodeId'>): void {
    if (!this.group.isFormed) return this.queue.after(1000, () => this.#healing || this.#place(prefix, to));
    const founder = this.gateways[0] as SimGateway;
    const command: Command = { kind: 'zone-delegate', prefix, toNodeId: to.nodeId };
    this.clients.command(founder, command, ({ kind }) => {
      this.log(`${prefix} for ${to.name}: ${kind}`);
      if (kind !== 'zone' && !this.#healing) this.queue.after(1000, () => this.#place(prefix, to));
    });
  }

  takeover(by: SimGateway, rng: Rng): string | undefined {
    const zones = by.machine?.replica.zones ?? [];
    const others = zones.filter(({ ownerId }) => ownerId !== by.nodeId);
    if (others.length === 0 || !this.group.isFormed) return undefined;
    const { prefix } = rng.pick(others);
    this.excuseTakeover(zones, prefix, false);
    this.excuses.maySplit = true;
    this.clients.command(by, { kind: 'zone-takeover', prefix, reason: 'simulated' } as never, (outcome) =>
      this.log(`takeover of ${JSON.stringify(prefix)} by ${by.name}: ${outcome.kind}`),
    );
    return `${JSON.stringify(prefix)} by ${by.name}`;
  }

  /** Asks a random gateway to delegate a random zone; answers a text for the trace. */
  handoff(rng: Rng): string | undefined {
    if (this.up.length === 0 || !this.group.isFormed) return undefined;
    const asked = rng.pick(this.up);
    const zones = asked.machine?.replica.zones ?? [];
    if (zones.length === 0) return undefined;
    const prefix = rng.pick(this.#prefixes);
    const to = this.#anyOwner(rng);
    const command: Command = { kind: 'zone-delegate', prefix, toNodeId: to.nodeId };
    this.clients.command(asked, command, ({ kind }) =>
      this.log(`handoff of ${JSON.stringify(prefix)} to ${to.name}: ${kind}`),
    );
    return `${JSON.stringify(prefix)} to ${to.name}, asked of ${asked.name}`;
  }

  /** The writer of a row, as this gateway knows it. */
  writerOf(gateway: SimGateway, row: Row): { readonly nodeId: string; readonly origin: string } | undefined {
    const known = gateway.machine?.replica.writer(row.origin);
    if (known !== undefined) return known;
    // While the gateway starts, its first own origin may not be stored yet.
    const stored = gateway.store.origins().find(({ ref }) => ref === row.origin);
    if (stored !== undefined) return { nodeId: stored.nodeId, origin: stored.id };
    return row.origin === ownOrigin
      ? { nodeId: gateway.nodeId, origin: firstOrigin(gateway.nodeId) }
      : undefined;
  }

  /** The seq up to which a gateway has all entries of an origin. */
  seenUpTo(gateway: SimGateway, origin: string): number {
    const { machine } = gateway;
    if (machine === undefined) return 0;
    if (machine.replica.origin === origin) return machine.replica.headSeq;
    const first = machine.replica.originLog(origin as OriginId)?.seen[0];
    return first?.from === 1 ? first.to : 0;
  }

  /** Excuses the zones that a gateway owns, going by these, since it is restored from a backup. */
  excuseOwned(gateway: SimGateway, zones: readonly ZoneValue[]): void {
    for (const { prefix, ownerId } of zones) {
      if (ownerId === gateway.nodeId) this.#excuse(this.excuses.restored, zones, prefix);
    }
  }

  /** Excuses a zone that is taken over, and with `all` the other zones of its owner. */
  excuseTakeover(zones: readonly ZoneValue[], prefix: string, all: boolean): void {
    const ownerId = zones.find((zone) => zone.prefix === prefix)?.ownerId;
    for (const zone of zones)
      if (zone.prefix === prefix || (all && zone.ownerId === ownerId))
        this.#excuse(this.excuses.takenOver, zones, zone.prefix);
  }

  /** Adds the prefixes of the keys that are in this zone. */
  #excuse(to: Set<string>, zones: readonly ZoneValue[], prefix: string): void {
    for (const each of this.#prefixes) {
      const isBelow = this.migration.prefixOf(prefix) === each;
      if (isBelow || zoneOfKey(zones, `${each}x`)?.prefix === prefix) to.add(each);
    }
  }

  /** Ends all faults, and starts the gateways that are down. */
  heal(): void {
    this.#healing = true;
    this.#doomed.clear();
    this.#slowDisks.clear();
    this.network.heal();
    Object.assign(this.network.faults, perfectLinks);
    for (const gateway of this.gateways) {
      gateway.pausedUntilMs = 0;
      this.restart(gateway);
    }
    this.#rejoinLater();
  }

  /** As `RetryJoin`, which also goes on while a gateway is alone or has no cluster. All of its peers may have moved. */
  #rejoinLater(): void {
    this.queue.after(rejoinMs, () => {
      for (const gateway of this.up) {
        const { cluster, swim } = gateway.process.machine;
        if (cluster === '' || swim.members().filter(isLive).length < 2)
          this.#join(gateway, this.#rng.split(`rejoin ${gateway.name} ${this.nowMs}`));
      }
      this.#rejoinLater();
    });
  }

  get isHealing(): boolean {
    return this.#healing;
  }

  #boot(gateway: SimGateway, founds: boolean): void {
    const rng = this.#rng.split(`life ${gateway.name} ${gateway.run}`);
    const machine = bootMachine(gateway, {
      region: this.regionNames[gateway.region] ?? '',
      rng,
      founds,
      // The checks know only one group.
      isServer: !this.group.isLate || this.group.isServer(gateway),
      mutation: this.mutation,
      ...(this.leases.isOn && { ttlMsOf: sessionTtlMs }),
    });
    gateway.start(machine);
    this.observer.started(gateway);
    this.migration.started(gateway, rng);
    this.leases.started(gateway, rng);
    for (const command of ownNode(gateway)) this.clients.command(gateway, command, () => {});
    if (!founds && this.joinsAtStart) this.#join(gateway, rng);
  }

  /** Joins the cluster, and tries again until that succeeds, like `-retry-join`. */
  #join(gateway: SimGateway, rng: Rng): void {
    const { run } = gateway;
    const others = this.gateways.filter((other) => other !== gateway);
    if (gateway.run !== run || !gateway.isUp || others.length === 0) return;
    const endpoints = [this.gateways[0], rng.pick(others)].flatMap((each) =>
      each === undefined || each === gateway ? [] : [each.endpoint],
    );
    let answered = false;
    const again = (): void => {
      if (answered || gateway.run !== run) return;
      answered = true;
      this.queue.after(1000, () => {
        if (gateway.run === run && gateway.isUp) this.#join(gateway, rng);
      });
    };
    this.clients.ask(
      gateway,
      (token) => ({ kind: 'join', pool: 'lan', token, endpoints }),
      (effect) => {
        if (effect.kind === 'joined' && effect.count === 0) again();
        else answered = true;
      },
    );
    this.queue.after(15_000, again);
  }

  #ports(rng: Rng): GatewayPorts {
    return {
      queue: this.queue,
      network: this.network,
      flushMs: (gateway) => {
        this.#aimAtFlush(gateway);
        const slow = this.#slowDisks.get(gateway);
        const isSlow = slow !== undefined && this.nowMs < slow.untilMs;
        if (isSlow && slow.flushMs === Infinity) return slow.untilMs - this.nowMs;
        return 0.05 + rng.exponential(isSlow ? slow.flushMs : this.plan.flushMs);
      },
      fate: (gateway) => {
        const fate = this.#doomed.get(gateway) ?? 'live';
        this.#doomed.delete(gateway);
        return fate;
      },
      committed: (gateway) => this.observer.committed(gateway),
      losesMerge: (gateway) => this.observer.losesMerge(gateway),
      effect: (gateway, effect) => this.#effect(gateway, effect),
      died: (gateway, why) => {
        this.log(`${gateway.name} ends: ${why}`);
        this.clients.died(gateway);
      },
      sent: (gateway, to, channel, messages) => {
        if (this.#freeze) for (const message of messages) deepFreeze(message);
        const what = messages.map((message) => `${message.body.kind} ${messageBytes(message)}`).join(', ');
        this.log(`${gateway.name} -> ${to.address} ${channel}: ${what}`);
        if (messages.some((message) => message.family === 'group' && messageBytes(message) > offerBytesMax))
          this.observer.problem(`${gateway.name}: a batch has too many bytes: ${what}`);
      },
    };
  }

  /** A gateway's memory says that it may serve a zone now, and its disk does not have that yet: a client reads right then. */
  #aimAtFlush(gateway: SimGateway): void {
    const { replica } = gateway.process.machine;
    const ready = replica.zones.filter((zone) => replica.zoneReady(zone));
    const before = this.#readyZones.get(gateway) ?? ready;
    this.#readyZones.set(gateway, ready);
    for (const zone of ready)
      if (!before.includes(zone)) this.queue.after(0, () => this.clients.readZone(gateway, zone.prefix));
  }

  #effect(gateway: SimGateway, effect: Exclude<Effect, { kind: 'send' }>): void {
    if (effect.kind === 'member') {
      const { event, member } = effect.change;
      this.log(`${gateway.name} sees ${member.facts.name} ${event}`);
      if (event !== 'updated') this.clients.suspected(member.facts.id);
      if (member.facts.id !== gateway.nodeId) {
        for (const command of healthAfter(effect.change)) this.clients.command(gateway, command, () => {});
      }
    } else if (effect.kind === 'notice') {
      this.log(`${gateway.name} says: ${effect.text} ${JSON.stringify(effect.facts)}`);
      this.observer.said(gateway, effect.text);
    }
    this.clients.effect(gateway, effect);
  }
}

/** The head of a gateway's own log on a disk. */
function headOnDisk(disk: Disk, origin: string, nodeId: string): number {
  const row = disk.origins().find(({ id }) => id === origin);
  const ref = row?.ref ?? (origin === firstOrigin(nodeId) ? ownOrigin : undefined);
  return Math.max(row?.seen.at(-1)?.to ?? 0, ref === undefined ? 0 : disk.headSeq(ref));
}
