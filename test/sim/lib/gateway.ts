import { GossipFleet, type RunningFleet } from '../../../compat/fleet/gossip-fleet.ts';
import { PeerServices, type PeerServicesOptions } from '../../../compat/fleet/peer-services.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Instant } from '../../../src/kernel/instant.ts';
import type { GatewayMachine } from '../../../src/node/gateway-machine.ts';
import type { Effect, Input } from '../../../src/node/machine-port.ts';
import type { Message } from '../../../src/node/message.ts';
import { DriveLoop, type AdapterEffect } from '../../../src/runtime/drive-loop.ts';
import type { Timers } from '../../../src/runtime/timers.ts';
import type { Endpoint } from '../../../src/wire/endpoint.ts';
import { envelopeOverheadBytes } from '../../../src/wire/envelope.ts';
import { bulkBytesMin, type Channel } from '../../../src/wire/channel.ts';
import type { NodeClock } from './clock.ts';
import type { Disk } from './disk.ts';
import type { EventQueue } from './event-queue.ts';
import { bodyBytesMax, messageBytes } from './message-size.ts';
import type { Host, Network } from './network.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { OnlyCopy } from '../../../compat/fleet/only-copy.ts';
import { receivesZone } from '../../../compat/fleet/takeover.ts';
import { makeClock, type Clock } from '../../../src/kernel/clock.ts';

/** The content of a datagram or a frame. */
interface Parcel {
  readonly cluster: string;
  readonly messages: readonly Message[];
}

/** Whether the process survives a flush and, if not, whether the commit does. */
export type BatchFate = 'live' | 'dies-before-commit' | 'dies-after-commit';

export interface GatewayPorts {
  readonly queue: EventQueue;
  readonly network: Network;
  /** How long the next flush takes, in ms. */
  readonly flushMs: (gateway: SimGateway) => number;
  /** Asked at the end of each flush of registers. */
  readonly fate: (gateway: SimGateway) => BatchFate;
  /** Called when a commit is on disk, before its effects are carried out. */
  readonly committed: (gateway: SimGateway) => void;
  /** Called with every effect except `send`. */
  readonly effect: (gateway: SimGateway, effect: Exclude<Effect, { kind: 'send' }>) => void;
  readonly sent?: (gateway: SimGateway, to: Endpoint, channel: Channel, messages: readonly Message[]) => void;
  /** The process is about to end, and a merge that its readers have seen is not on disk. */
  readonly losesMerge?: (gateway: SimGateway) => void;
  readonly died: (gateway: SimGateway, why: string) => void;
}

/** The real parts of one run of a gateway's process. */
export interface Process extends RunningFleet {
  /** Virtual time. The port's clock has it only within `VirtualTime.run`. */
  readonly clock: Clock;
  /** What the process answers to calls of other gateways. Its parts add themselves. */
  readonly services: { -readonly [Name in keyof PeerServicesOptions]: PeerServicesOptions[Name] };
  readonly onlyCopy: OnlyCopy;
}

/** How many datagrams the socket of a paused process keeps. Guess, for a buffer of about 200 KiB. */
const inboxMax = 500;

/**
 * A gateway's process on a virtual clock, disk and network: the real drive loop around the real machine. While it is not
 * running, only its disk is left.
 */
export class SimGateway implements Host {
  readonly index: number;
  readonly name: string;
  readonly nodeId: string;
  readonly region: number;
  readonly clock: NodeClock;
  endpoint: Endpoint;
  store: Disk;
  run = 0;
  /** The process is stopped (SIGSTOP) until this time. */
  pausedUntilMs = 0;
  /** The time that its CPU takes to write one register. Nothing else of the process runs meanwhile. */
  putMs = 0;
  /** How many timers of the loop have fired, in earlier processes too. */
  ticks = 0;
  /** Wraps each event of the process: see `VirtualTime.run`. */
  enter: (work: () => void) => void = (work) => work();
  #process: Process | undefined;
  readonly #ports: GatewayPorts;
  /** Datagrams that wait for the end of a pause. */
  #unread = 0;
  /** When the work ends that the present event has done so far. */
  #busyUntilMs = 0;
  /** Messages that share a datagram, by receiver, until the end of a batch. */
  readonly #packets = new Map<string, { readonly to: Endpoint; bytes: number; messages: Message[] }>();

  constructor(
    identity: Pick<SimGateway, 'index' | 'name' | 'nodeId' | 'region' | 'clock' | 'endpoint' | 'store'>,
    ports: GatewayPorts,
  ) {
    this.index = identity.index;
    this.name = identity.name;
    this.nodeId = identity.nodeId;
    this.region = identity.region;
    this.clock = identity.clock;
    this.endpoint = identity.endpoint;
    this.store = identity.store;
    this.#ports = ports;
  }

  /** @throws while the process is not running */
  get process(): Process {
    return must(this.#process);
  }

  /** Undefined while the process is not running. */
  get machine(): GatewayMachine | undefined {
    return this.#process?.machine;
  }

  get isUp(): boolean {
    return this.#process !== undefined;
  }

  get now(): Instant {
    return this.clock.read(Math.max(this.#ports.queue.nowMs, this.#busyUntilMs));
  }

  start(machine: GatewayMachine): void {
    this.run += 1;
    const { run, store } = this;
    const now = (): Instant => this.now;
    const timers = this.#timers();
    const clock = makeClock({
      monoMs: () => now().monoMs,
      fleetMs: () => now().wallUs / 1000,
      after: (ms, work) => timers.after(ms, work),
    });
    const onlyCopy = new OnlyCopy(machine.replica, clock);
    const services: Process['services'] = {
      nodeName: this.name,
      keyring: undefined,
      onEvent: () => {},
      renewSession: () => false,
      receivesZone: (grant) => receivesZone(machine.replica, clock, grant),
      hasLogs: (logs) => onlyCopy.hasLogs(logs),
      untilHas: (position, from) => port.untilHas(position, from),
    };
    const peers = new PeerServices(services);
    this.#chargeCpu(machine);
    const loop = new DriveLoop({
      machine,
      store,
      now,
      timers,
      onEffect: (effect) => this.run === run && this.#carryOut(effect, peers),
      onBatch: () => this.run === run && this.#endBatch(),
      onSentEarly: () => this.run === run && this.#sendPackets(),
      onFatal: rethrow,
      onDefect: rethrow,
    });
    const port: GossipFleet = new GossipFleet({
      machine,
      loop,
      services: peers,
      encrypted: true,
      coordinates: false,
      transport: () => ({}),
      ownClock: systemClock,
      now,
    });
    this.#process = { machine, loop, port, isCoreBusy: () => false, services, clock, onlyCopy };
    store.device = {
      flushLater: (end) =>
        this.#at(Math.max(this.#ports.queue.nowMs, this.#busyUntilMs) + this.#ports.flushMs(this), run, end),
      onFlushEnd: (hasRegisters) => this.#meetFate(hasRegisters),
      onFlushed: () => this.#ports.committed(this),
    };
    this.#ports.network.attach(this.endpoint, this);
    loop.start();
  }

  /** Ends the process. What it had in memory is lost, and so is a commit that is not flushed. */
  crash(why: string): void {
    if (this.#process === undefined) return;
    const left = this.store.losePower();
    if (left !== this.store) this.#ports.losesMerge?.(this);
    this.store = left;
    this.#process = undefined;
    this.run += 1;
    this.#unread = 0;
    this.#packets.clear();
    this.pausedUntilMs = this.#busyUntilMs = 0;
    this.#ports.network.detach(this.endpoint);
    this.#ports.network.hangUp(this);
    this.#ports.died(this, why);
  }

  receive(from: Endpoint, payload: unknown): void {
    if (this.#process === undefined || this.#unread >= inboxMax) return;
    const { cluster, messages } = payload as Parcel;
    const { loop } = this.#process;
    this.#unread += 1;
    this.whenAwake(() => {
      this.#unread -= 1;
      loop.input({ kind: 'received', pool: 'lan', from, cluster, messages });
    });
  }

  /** Gives the loop an input. The answer goes to `GatewayPorts.effect`, with the input's token. */
  propose(input: Input): void {
    if (this.#process === undefined) return;
    const { loop } = this.#process;
    if (!('token' in input)) return loop.input(input);
    const { run } = this;
    return loop.ask(input, (answer) => {
      if (this.run === run) this.#ports.effect(this, { ...answer, token: input.token });
    });
  }

  /** Runs code of the process now or, during a pause, after it. */
  whenAwake(work: () => void): void {
    if (this.#ports.queue.nowMs < this.pausedUntilMs) this.#at(this.pausedUntilMs, this.run, work);
    else if (this.isUp) this.enter(work);
  }

  #chargeCpu(machine: GatewayMachine): void {
    const charged = (work: () => void): void => {
      const before = this.store.puts;
      work();
      const ms = this.putMs * (this.store.puts - before);
      if (ms === 0) return;
      this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#ports.queue.nowMs) + ms;
      this.pausedUntilMs = Math.max(this.pausedUntilMs, this.#busyUntilMs);
    };
    const [step, endBatch] = [machine.step.bind(machine), machine.endBatch.bind(machine)];
    machine.step = (input, now) => charged(() => step(input, now));
    machine.endBatch = (now) => charged(() => endBatch(now));
  }

  #at(atMs: number, run: number, work: () => void): void {
    this.#ports.queue.at(atMs, () => this.run === run && this.whenAwake(work));
  }

  #timers(): Timers {
    const { run } = this;
    const { queue } = this.#ports;
    return {
      soon: (work) => this.#at(queue.nowMs, run, work),
      after: (ms, work) => {
        let isCancelled = false;
        // As in Node, a timer waits for a millisecond at least.
        this.#at(this.clock.trueMs(this.now.monoMs + Math.max(ms, 1)), run, () => {
          if (isCancelled) return;
          this.ticks += 1;
          work();
        });
        return () => void (isCancelled = true);
      },
    };
  }

  #meetFate(hasRegisters: boolean): void {
    const fate = hasRegisters ? this.#ports.fate(this) : 'live';
    if (fate === 'dies-before-commit') this.crash('before its transaction was on disk');
    if (fate !== 'dies-after-commit') return;
    this.store.keepUnflushed();
    this.crash('after its transaction was on disk');
  }

  #carryOut(effect: AdapterEffect, peers: PeerServices): void {
    const { loop, port } = this.process;
    if (effect.kind === 'send') return this.#send(effect);
    if (effect.kind === 'member' && effect.change.event !== 'suspect')
      port.membersChanged(effect.change.member.facts.id);
    if (effect.kind === 'called') {
      const { pool, to, id, service } = effect;
      void peers
        .answer(effect)
        .then((result) => loop.input({ kind: 'call-answer', pool, to, id, service, result }));
    }
    return this.#ports.effect(this, effect);
  }

  #send({ to, channel, bulk, message }: Extract<Effect, { kind: 'send' }>): void {
    const bytes = messageBytes(message);
    if (channel === 'stream' || bytes > bodyBytesMax)
      return this.#post(to, 'stream', [message], bytes, bulk || bytes >= bulkBytesMin);
    const place = `${to.address}:${to.port}`;
    const open = this.#packets.get(place);
    if (open !== undefined && open.bytes + bytes <= bodyBytesMax) {
      open.bytes += bytes;
      open.messages.push(message);
      return;
    }
    if (open !== undefined) this.#post(open.to, 'packet', open.messages, open.bytes);
    this.#packets.set(place, { to, bytes, messages: [message] });
  }

  #endBatch(): void {
    this.#sendPackets();
    this.process.port.committed();
  }

  #sendPackets(): void {
    for (const { to, bytes, messages } of this.#packets.values()) this.#post(to, 'packet', messages, bytes);
    this.#packets.clear();
  }

  #post(to: Endpoint, channel: Channel, messages: readonly Message[], bytes: number, isBulk = false): void {
    const { network, sent } = this.#ports;
    sent?.(this, to, channel, messages);
    const parcel: Parcel = { cluster: this.process.machine.cluster, messages };
    const { run } = this;
    network.send(
      this,
      this.endpoint,
      to,
      isBulk ? 'bulk' : channel,
      bytes + envelopeOverheadBytes,
      parcel,
      () => {
        if (this.run === run) this.propose({ kind: 'lost', pool: 'lan', to, reason: 'connection refused' });
      },
    );
  }
}

/** A machine or a callback that throws has a defect, which ends the simulation. */
function rethrow(error: unknown): never {
  throw error;
}
