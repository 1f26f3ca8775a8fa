import type { Channel } from '../../../src/wire/channel.ts';
import type { Endpoint } from '../../../src/wire/endpoint.ts';
import { oneWayMs, type City } from './cities.ts';
import type { EventQueue } from './event-queue.ts';
import { NarrowLink } from './narrow-link.ts';
import type { Rng } from './rng.ts';

/** A machine on the network. */
export interface Host {
  readonly index: number;
  readonly region: number;
  /** Changes when the process starts again. Messages on their way to the old process are lost. */
  readonly run: number;
  receive(from: Endpoint, payload: unknown): void;
}

/** The faults of all links; may be changed while the simulation runs. Probabilities are per datagram. */
export interface LinkFaults {
  loss: number;
  duplication: number;
  /** The probability that a datagram is held back, for up to `reorderMs`. */
  reordering: number;
  reorderMs: number;
  /** Mean of the extra delay of every datagram (exponential). */
  jitterMs: number;
  /** Factor on the delay between regions. */
  slowness: number;
  /** The rate of each direction between two regions, in Mbit/s. */
  mbit: number;
}

export const perfectLinks: LinkFaults = {
  loss: 0,
  duplication: 0,
  reordering: 0,
  reorderMs: 0,
  jitterMs: 0,
  slowness: 1,
  mbit: Infinity,
};

/** Bytes of the headers around one datagram: IPv4 20, UDP 8. */
const packetHeaderBytes = 28;
/** Bytes of the headers of a segment (IPv4 20, TCP 20, timestamps 12) and of its acknowledgement. */
const streamHeaderBytes = 52 + 52;
/** Three empty segments for the handshake. */
const connectBytes = 3 * 52;

/** TCP's minimum retransmission timeout: 1 s in RFC 6298, 200 ms in Linux. */
const tcpTimeoutMs = 200;
/** An unused connection is closed after this time. */
const idleMs = 60_000;
const refusedMs = 50;

interface Connection {
  /** When its last message arrives. Later ones arrive after it. */
  arrivesMs: number;
  usedMs: number;
  broken: boolean;
  readonly targetRun: number;
}

export interface Traffic {
  sentBytes: number;
  receivedBytes: number;
  sentMessages: number;
  datagrams: number;
  /** Sent to other regions. */
  wanMessages: number;
  wanBytes: number;
}

/** Whether everything that one host sends to another is lost. */
export type Cut = (from: Host, to: Host) => boolean;

/**
 * A network with the delays between real cities, and with faults. Payloads are not copied.
 * - channel `packet`: each datagram is lost, duplicated and delayed independently;
 * - channel `stream`: messages arrive in order, and none is lost while the connection lasts. Opening one takes a round
 *   trip, and loss on the link costs time for retransmissions. A cut or a restart loses the messages on their way.
 * - `bulk`: a second stream between the same hosts.
 */
export class Network {
  readonly faults: LinkFaults = { ...perfectLinks };
  /** Hosts whose packets are all lost, while their streams go on. */
  readonly withoutPackets = new Set<Host>();
  readonly #queue: EventQueue;
  readonly #rng: Rng;
  readonly #delays: readonly Float64Array[];
  readonly #places = new Map<string, Map<number, Host>>();
  readonly #connections = new Map<Host, Map<string, Connection>>();
  readonly #narrow = new Map<string, NarrowLink>();
  readonly #traffic: Traffic[] = [];
  readonly #cuts = new Set<Cut>();

  constructor(queue: EventQueue, rng: Rng, regions: readonly City[]) {
    this.#queue = queue;
    this.#rng = rng;
    this.#delays = regions.map((from) => Float64Array.from(regions, (to) => oneWayMs(from, to)));
  }

  /** The one-way delay without faults. */
  delayMs(fromRegion: number, toRegion: number): number {
    return this.#delays[fromRegion]?.[toRegion] ?? 0;
  }

  get slowestMs(): number {
    return Math.max(...this.#delays.flatMap((row) => [...row]));
  }

  trafficOf(host: Host): Traffic {
    return (this.#traffic[host.index] ??= {
      sentBytes: 0,
      receivedBytes: 0,
      sentMessages: 0,
      datagrams: 0,
      wanMessages: 0,
      wanBytes: 0,
    });
  }

  attach(at: Endpoint, host: Host): void {
    let ports = this.#places.get(at.address);
    if (ports === undefined) this.#places.set(at.address, (ports = new Map<number, Host>()));
    ports.set(at.port, host);
  }

  detach(at: Endpoint): void {
    this.#places.get(at.address)?.delete(at.port);
  }

  /** Adds a rule by which messages are lost; answers a function that removes it. */
  cut(rule: Cut): () => void {
    this.#cuts.add(rule);
    return () => this.#cuts.delete(rule);
  }

  get cutCount(): number {
    return this.#cuts.size;
  }

  heal(): void {
    this.#cuts.clear();
    Object.assign(this.faults, perfectLinks);
  }

  isCutBetween(a: Host, b: Host): boolean {
    return this.#isCut(a, b) || this.#isCut(b, a);
  }

  /** Whether the stream of either direction delivers nothing for another second: it still waits out the retransmissions of a cut. */
  isHeldUpBetween(a: Host, b: Host): boolean {
    return ['stream', 'bulk']
      .flatMap((channel) => [
        this.#connections.get(a)?.get(channel + b.index),
        this.#connections.get(b)?.get(channel + a.index),
      ])
      .some((connection) => connection?.broken === false && connection.arrivesMs > this.#queue.nowMs + 1000);
  }

  /** Calls `lost` when a message of the stream certainly did not arrive. */
  send(
    source: Host,
    from: Endpoint,
    to: Endpoint,
    channel: Channel | 'bulk',
    bytes: number,
    payload: unknown,
    lost: () => void = () => {},
  ): void {
    const target = this.#places.get(to.address)?.get(to.port);
    const traffic = this.trafficOf(source);
    traffic.sentMessages += 1;
    const wireBytes = bytes + (channel === 'packet' ? packetHeaderBytes : streamHeaderBytes);
    traffic.sentBytes += wireBytes;
    if (target !== undefined && target.region !== source.region) {
      traffic.wanMessages += 1;
      traffic.wanBytes += wireBytes;
    }
    if (channel === 'packet') {
      if (target !== undefined) this.#sendPacket(source, from, target, bytes, payload);
    } else if (target !== undefined) {
      this.#sendStream(source, from, target, channel + target.index, bytes, payload, lost);
    } else {
      // No process listens there, and the connection is refused.
      this.#queue.after(refusedMs, lost);
    }
  }

  #sendPacket(source: Host, from: Endpoint, target: Host, bytes: number, payload: unknown): void {
    const { faults } = this;
    if (this.#lost(source, target) || this.withoutPackets.has(source)) return;
    const link = this.#narrowLink(source, target);
    const queuedMs = link === undefined ? 0 : link.packet(bytes + packetHeaderBytes);
    if (queuedMs === undefined) return;
    const copies = faults.duplication > 0 && this.#rng.chance(faults.duplication) ? 2 : 1;
    const { run } = target;
    for (let copy = 0; copy < copies; copy++) {
      this.#queue.after(queuedMs + this.#delay(source, target), () => {
        if (target.run !== run || this.#isCut(source, target)) return;
        this.#arrived(target, bytes + packetHeaderBytes);
        target.receive(from, payload);
      });
    }
  }

  #sendStream(
    source: Host,
    from: Endpoint,
    target: Host,
    name: string,
    bytes: number,
    payload: unknown,
    lost: () => void,
  ): void {
    const nowMs = this.#queue.nowMs;
    let peers = this.#connections.get(source);
    if (peers === undefined) this.#connections.set(source, (peers = new Map<string, Connection>()));
    let connection = peers.get(name);
    let sendMs = nowMs;
    if (
      connection === undefined ||
      connection.broken ||
      connection.targetRun !== target.run ||
      nowMs - connection.usedMs > idleMs
    ) {
      connection = { arrivesMs: 0, usedMs: nowMs, broken: false, targetRun: target.run };
      peers.set(name, connection);
      sendMs += this.#delay(source, target) + this.#delay(target, source);
      this.trafficOf(source).sentBytes += connectBytes;
    }
    connection.usedMs = nowMs;
    // TCP sends lost segments again after its timeout, and later ones wait for them.
    for (let tries = 0; tries < 6 && this.#lost(source, target); tries++) sendMs += tcpTimeoutMs * 2 ** tries;
    const live = connection;
    const arrive = (): void => {
      if (live.broken || target.run !== live.targetRun || this.#isCut(source, target)) {
        live.broken = true;
        lost();
        return;
      }
      this.#arrived(target, bytes + streamHeaderBytes);
      target.receive(from, payload);
    };
    const travel = (): void => {
      live.arrivesMs = Math.max(
        live.arrivesMs,
        Math.max(sendMs, this.#queue.nowMs) + this.#delay(source, target),
      );
      this.#queue.at(live.arrivesMs, arrive);
    };
    const link = this.#narrowLink(source, target);
    if (link === undefined) travel();
    else link.stream(live, bytes + streamHeaderBytes, travel);
  }

  /** Undefined: nothing waits on the way between the two. */
  #narrowLink(source: Host, target: Host): NarrowLink | undefined {
    if (source.region === target.region) return undefined;
    const name = `${source.region} ${target.region}`;
    const link = this.#narrow.get(name) ?? new NarrowLink(this.#queue, () => this.faults.mbit * 125);
    this.#narrow.set(name, link);
    return this.faults.mbit === Infinity && link.isIdle ? undefined : link;
  }

  /** Closes the connections of a process that has ended. */
  hangUp(host: Host): void {
    for (const connection of this.#connections.get(host)?.values() ?? []) connection.broken = true;
    this.#connections.delete(host);
  }

  #arrived(target: Host, bytes: number): void {
    const traffic = this.trafficOf(target);
    traffic.receivedBytes += bytes;
    traffic.datagrams += 1;
  }

  #lost(source: Host, target: Host): boolean {
    const { loss } = this.faults;
    return (loss > 0 && source !== target && this.#rng.chance(loss)) || this.#isCut(source, target);
  }

  #isCut(source: Host, target: Host): boolean {
    for (const rule of this.#cuts) if (rule(source, target)) return true;
    return false;
  }

  #delay(source: Host, target: Host): number {
    const { faults } = this;
    const base = this.delayMs(source.region, target.region);
    let delay = source.region === target.region ? base : base * faults.slowness;
    if (faults.jitterMs > 0) delay += this.#rng.exponential(faults.jitterMs);
    if (faults.reordering > 0 && this.#rng.chance(faults.reordering))
      delay += this.#rng.range(0, faults.reorderMs);
    return delay;
  }
}
