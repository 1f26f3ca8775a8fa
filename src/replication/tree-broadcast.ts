import type { OriginId } from '../crdt/log-entry.ts';
import { TimerQueue } from '../kernel/timer-queue.ts';
import { hashText } from './hash.ts';
import type { EntryBody, OriginRanges } from './message-parts.ts';
import { unsigned, type DotsMessage } from './messages.ts';
import type { Channel } from '../wire/channel.ts';
import type { Flow, Flows, Pace, Run } from './flows.ts';
import type { Outbox } from './outbox.ts';
import type { Links } from './links.ts';
import { chunked, type Chunk } from './sizes.ts';
import type { ReplicationStats } from './stats.ts';
import type { Topology } from './topology.ts';

/** A peer that the message was sent to, and the hash by which its acknowledgement names it. */
interface Tried {
  readonly id: string;
  readonly hash: number;
}

/** A receiver that must acknowledge a message: a region, through any of its relays, or one child in the tree. */
interface Target {
  /** Undefined for a child. */
  readonly far: { readonly region: string; readonly flow: Flow; readonly pace: Pace } | undefined;
  readonly tried: Tried[];
  attempts: number;
  sentAtMs: number;
  /** When the message counts as lost. Earlier deadlines of this target in the queue are stale. */
  dueMs: number;
  /** The peer got the entries another way, too, so its acknowledgement does not show the round trip. */
  isRepaired: boolean;
  done: boolean;
}

/** A message on its way, until all targets have acknowledged it or were given up. */
interface Sending {
  readonly message: DotsMessage;
  readonly writerId: string;
  readonly bytes: number;
  readonly channel: Channel;
  readonly targets: Target[];
  /** Targets that are not done. */
  open: number;
}

interface Deadline {
  readonly sending: Sending;
  readonly target: Target;
}

/** Up to this seq, messages name the log's writer: membership may not have named it everywhere yet. */
const namedUntilSeq = 16;

const attemptsMax = 6;
/** Limits on unacknowledged bytes per child and in all, and on sendings. Beyond them nothing new is sent. The values are estimates. */
const windowBytesMax = 4 << 20;
const unackedBytesMax = 32 << 20;
const sendingsMax = 16_384;
const streamExtraMs = 100;
const deadlineStepMs = 5;

/**
 * Broadcasts new entries along trees, with an acknowledgement for every hop. The writer sends them to one relay of
 * every other region and to its children in its own region's tree; every gateway forwards entries that are new to it to
 * its own children. Where the acknowledgement does not come in time, a region's standby gets the entries instead of its
 * relay; a child gets them again, then its children get them directly. After `attemptsMax` tries a target is given up:
 * by then membership knows who is dead, and those who live notice the gap.
 *
 * Only a few kilobytes to another region are repeated like that. What follows them is queued in a stream, or left to a sync (flows.ts).
 */
export class TreeBroadcast {
  readonly #topology: Topology;
  readonly #links: Links;
  readonly #outbox: Outbox;
  readonly #stats: ReplicationStats;
  readonly #flows: Flows;
  readonly #sendings = new Map<number, Sending>();
  readonly #deadlines = new TimerQueue<Deadline>();
  #nextTag: number;
  #unackedBytes = 0;

  constructor(
    topology: Topology,
    links: Links,
    outbox: Outbox,
    stats: ReplicationStats,
    random: () => number,
    flows: Flows,
  ) {
    this.#flows = flows;
    this.#topology = topology;
    this.#links = links;
    this.#outbox = outbox;
    this.#stats = stats;
    // Not from 1: a late acknowledgement for the last run of this process must not match a tag of this one.
    this.#nextTag = 1 + Math.floor(random() * 0xfffe);
  }

  get nextMs(): number {
    this.#deadlines.dropStale(({ target }, atMs) => target.done || target.dueMs > atMs);
    return this.#deadlines.nextMs;
  }

  get unacked(): { readonly messages: number; readonly bytes: number } {
    return { messages: this.#sendings.size, bytes: this.#unackedBytes };
  }

  /** Sends entries that this gateway has logged, or a group that it leads, oldest first. */
  publish(
    origin: OriginId,
    entries: readonly EntryBody[],
    context: readonly OriginRanges[],
    nowMs: number,
    writerId = this.#topology.self.id,
    holders: readonly string[] = [],
  ): void {
    const { self } = this.#topology;
    const regions: string[] = [];
    for (const region of this.#topology.regions()) if (region !== self.region) regions.push(region);
    const children = this.#topology
      .childrenOf(origin, writerId, self.id, true)
      .filter((id) => !holders.includes(id));
    const messageOf = ({ dots }: Chunk, lead: boolean): DotsMessage => {
      const nodeId = (dots[0]?.seq ?? 0) <= namedUntilSeq ? writerId : null;
      return { kind: 'dots', tag: 0, origin, nodeId, dots, context, lead };
    };
    for (const run of regions.length === 0 ? [] : this.#flows.runsOf(entries)) {
      for (const chunk of chunked(run.entries))
        this.#begin(messageOf(chunk, true), writerId, chunk, regions, nowMs, run);
    }
    for (const chunk of children.length === 0 ? [] : chunked(entries))
      this.#begin(messageOf(chunk, false), writerId, chunk, children, nowMs);
  }

  /** Sends entries of another gateway to this one's children in the tree of their origin. `lead`: see `DotsMessage`. */
  forward(
    origin: OriginId,
    writerId: string,
    { dots, context }: Pick<DotsMessage, 'dots' | 'context'>,
    lead: boolean,
    nowMs: number,
  ): void {
    const children = this.#topology.childrenOf(origin, writerId, this.#topology.self.id, lead);
    if (children.length === 0) return;
    const known = this.#topology.peer(writerId)?.origin === origin;
    for (const chunk of chunked(dots)) {
      const nodeId = known && (chunk.dots[0]?.seq ?? 0) > namedUntilSeq ? null : writerId;
      const message = {
        kind: 'dots',
        tag: 0,
        lead: false,
        origin,
        nodeId,
        dots: chunk.dots,
        context,
      } as const;
      this.#begin(message, writerId, chunk, children, nowMs);
    }
  }

  acknowledged(by: number, tags: readonly number[], nowMs: number): void {
    for (const tag of tags) {
      const sending = this.#sendings.get(tag);
      if (sending === undefined) continue;
      for (const target of sending.targets) {
        if (target.done) continue;
        const who = target.tried.find((tried) => tried.hash === by);
        if (who === undefined) continue;
        const link = this.#links.open(who.id);
        if (target.far?.pace === 'queued') target.far.flow.delivered(target.sentAtMs, nowMs);
        else if (target.attempts === 1 && sending.channel === 'packet' && !target.isRepaired) {
          this.#links.measured(link, this.#topology.peer(who.id)?.region, nowMs - target.sentAtMs);
        }
        this.#links.acknowledged(link);
        this.#close(sending, target);
      }
    }
  }

  /** A peer was just sent these entries because it asked for them: retransmissions to it can wait. */
  sentInRepair(id: string, origin: OriginId, from: number, to: number, nowMs: number): void {
    const link = this.#links.get(id);
    if (link === undefined || link.unackedBytes === 0) return;
    for (const sending of this.#sendings.values()) {
      const first = sending.message.dots[0];
      if (sending.message.origin !== origin || first === undefined || first.seq < from || first.seq > to)
        continue;
      for (const target of sending.targets) {
        if (target.done || target.tried.at(-1)?.id !== id) continue;
        target.isRepaired = true;
        this.#arm(sending, target, id, nowMs);
      }
    }
  }

  tick(nowMs: number): void {
    for (;;) {
      const due = this.#deadlines.popDue(nowMs);
      if (due === undefined) return;
      if (!due.target.done && due.target.dueMs <= nowMs) this.#overdue(due.sending, due.target, nowMs);
    }
  }

  /** Sends one message to some children or, if its `run` is given, to the relays of some regions. */
  #begin(
    template: DotsMessage,
    writerId: string,
    { bytes, channel }: Chunk,
    receivers: readonly string[],
    nowMs: number,
    run?: Run,
  ): void {
    if (this.#sendings.size >= sendingsMax || this.#unackedBytes > unackedBytesMax) {
      this.#stats.abandoned += receivers.length;
      return;
    }
    const message = { ...template, tag: this.#tag() };
    const sending: Sending = { message, writerId, bytes, channel, targets: [], open: 0 };
    this.#sendings.set(message.tag, sending);
    for (const receiver of receivers) {
      this.#addTarget(sending, receiver, nowMs, run && this.#flows.to(receiver, run));
      // The child did not respond lately. Its own children get the entries now, not after another timeout.
      if (run === undefined && this.#isAvoided(receiver, nowMs)) this.#sendPast(sending, receiver, nowMs);
    }
    if (sending.open === 0) this.#sendings.delete(message.tag);
  }

  /** Adds a target, and sends it the message. With a flow the receiver is a region, and otherwise a child. */
  #addTarget(sending: Sending, receiver: string, nowMs: number, flow?: Flow): void {
    const candidates =
      flow === undefined ? [receiver].filter((id) => this.#hasRoom(id)) : this.#candidates(sending, receiver);
    const id = candidates.find((each) => !this.#isAvoided(each, nowMs)) ?? candidates[0];
    const pace = id === undefined || flow === undefined ? 'prompt' : flow.admit(sending.bytes);
    if (id === undefined || pace === undefined) {
      this.#stats.abandoned += 1;
      return;
    }
    const target: Target = {
      far: flow && { region: receiver, flow, pace },
      tried: [],
      attempts: 0,
      sentAtMs: nowMs,
      dueMs: nowMs,
      isRepaired: false,
      done: false,
    };
    sending.targets.push(target);
    sending.open += 1;
    this.#send(sending, target, id, nowMs);
  }

  #candidates(sending: Sending, region: string): readonly string[] {
    return this.#topology.relays(sending.message.origin, region);
  }

  #isAvoided(id: string, nowMs: number): boolean {
    return (this.#links.get(id)?.avoidedUntilMs ?? 0) > nowMs;
  }

  #hasRoom(id: string): boolean {
    return (this.#links.get(id)?.unackedBytes ?? 0) < windowBytesMax;
  }

  #send(sending: Sending, target: Target, id: string, nowMs: number): void {
    const peer = this.#topology.peer(id);
    if (peer === undefined) {
      this.#close(sending, target);
      return;
    }
    const link = this.#links.open(id);
    target.attempts += 1;
    if (target.attempts > 1) this.#stats.retransmissions += 1;
    else this.#stats.sentDots += sending.message.dots.length;
    if (!target.tried.some((tried) => tried.id === id)) {
      target.tried.push({ id, hash: unsigned(hashText(id)) });
      link.unackedBytes += sending.bytes;
      this.#unackedBytes += sending.bytes;
    }
    const message =
      target.attempts === 1 ? sending.message : { ...sending.message, nodeId: sending.writerId };
    const { far } = target;
    const channel = far?.pace === 'queued' ? 'stream' : sending.channel;
    const bulk = far === undefined ? channel === 'stream' : far.pace === 'queued' && !far.flow.isUrgent;
    const effect = { kind: 'send', to: peer.endpoint, channel, bulk, message } as const;
    this.#outbox.send('write', effect, sending.bytes, nowMs);
    target.sentAtMs = nowMs;
    this.#arm(sending, target, id, nowMs);
  }

  #arm(sending: Sending, target: Target, id: string, nowMs: number): void {
    const peer = this.#topology.peer(id);
    const baseMs = peer === undefined ? 100 : this.#links.rtoMs(peer);
    const extraMs =
      sending.channel === 'stream' || target.far?.pace === 'queued' ? streamExtraMs + 2 * baseMs : 0;
    const waitMs = (baseMs + extraMs) * 1.5 ** (target.attempts - 1) + this.#outbox.delayMs('write');
    // Rounded up, so that many losses wake the machine only once.
    target.dueMs = Math.ceil((nowMs + waitMs) / deadlineStepMs) * deadlineStepMs;
    this.#deadlines.push(target.dueMs, { sending, target });
  }

  #overdue(sending: Sending, target: Target, nowMs: number): void {
    const last = target.tried.at(-1)?.id ?? '';
    const queuedIn = target.far?.pace === 'queued' ? target.far.flow : undefined;
    const isLive = this.#topology.peer(last)?.live === true;
    if (isLive && queuedIn?.mayDeliver(target, nowMs)) return this.#arm(sending, target, last, nowMs);
    this.#links.lost(this.#links.open(last), nowMs);
    // The region notices the gap that bulk entries leave, and fetches them at the link's pace.
    if (target.attempts >= attemptsMax || queuedIn?.isUrgent === false) {
      this.#stats.abandoned += 1;
      this.#close(sending, target);
      return;
    }
    if (target.far !== undefined) {
      const candidates = this.#candidates(sending, target.far.region);
      const others = candidates.filter((id) => id !== last);
      const next =
        others.find((id) => !target.tried.some((tried) => tried.id === id)) ?? others[0] ?? candidates[0];
      if (next === undefined) this.#close(sending, target);
      else this.#send(sending, target, next, nowMs);
      return;
    }
    if (!isLive || target.attempts === 2) this.#sendPast(sending, last, nowMs);
    if (isLive) this.#send(sending, target, last, nowMs);
    else this.#close(sending, target);
  }

  /** Sends the message to the children of a child that does not respond. */
  #sendPast(sending: Sending, id: string, nowMs: number): void {
    const { origin } = sending.message;
    for (const child of this.#topology.childrenOf(origin, sending.writerId, id, false)) {
      const known = sending.targets.some(({ tried }) => tried.some((each) => each.id === child));
      if (!known && child !== this.#topology.self.id) this.#addTarget(sending, child, nowMs);
    }
  }

  #close(sending: Sending, target: Target): void {
    if (target.done) return;
    target.done = true;
    target.far?.flow.release(target.far.pace, sending.bytes);
    for (const { id } of target.tried) {
      const link = this.#links.get(id);
      if (link !== undefined) link.unackedBytes = Math.max(0, link.unackedBytes - sending.bytes);
      this.#unackedBytes -= sending.bytes;
    }
    sending.open -= 1;
    if (sending.open === 0) this.#sendings.delete(sending.message.tag);
  }

  #tag(): number {
    do this.#nextTag = this.#nextTag >= 0xffff ? 1 : this.#nextTag + 1;
    while (this.#sendings.has(this.#nextTag));
    return this.#nextTag;
  }
}
