import type { OriginId } from '../../src/crdt/log-entry.ts';
import type { GroupMessage } from '../../src/group/messages.ts';
import { must } from '../../src/kernel/assert.ts';
import { planGroup } from '../../src/node/groups/group-forming.ts';
import type { Effect, Input } from '../../src/node/machine-port.ts';
import type { Message } from '../../src/node/message.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { groupOrigin } from '../../src/state/groups.ts';
import { Kind } from '../../src/state/kinds.ts';
import { bootMachine, firstOrigin, ownNode } from '../sim/lib/boot.ts';
import { cities, type City } from '../sim/lib/cities.ts';
import { NodeClock } from '../sim/lib/clock.ts';
import { Disk } from '../sim/lib/disk.ts';
import { EventQueue } from '../sim/lib/event-queue.ts';
import { SimGateway } from '../sim/lib/gateway.ts';
import { noMutation, type Mutation } from '../sim/lib/mutation.ts';
import { Network } from '../sim/lib/network.ts';
import { Rng } from '../sim/lib/rng.ts';
import { messageText } from './message-text.ts';
import { Names } from './names.ts';

const regions = ['frankfurt', 'ashburn', 'singapore'];

/** Messages and changes that a scenario shows together. Everything else is left out. */
const topics = {
  membership: {
    messages: [
      'ping',
      'ack',
      'ping-req',
      'nack',
      'gossip',
      'push-pull',
      'push-pull-reply',
      'summary',
      'members',
    ],
    registers: [],
  },
  replication: { messages: ['dots', 'ack', 'want'], registers: [Kind.kv, Kind.zone] },
  starts: { messages: ['log-ask', 'log-tell'], registers: [] },
  forwarding: { messages: ['forward', 'forward-reply'], registers: [] },
  group: {
    messages: ['offer', 'held', 'candidacy', 'vote', 'outdated', 'handover'],
    registers: [Kind.kv, Kind.group],
  },
  migration: { messages: ['call', 'call-reply'], registers: [Kind.migration] },
} as const;

export type Topic = keyof typeof topics;

interface Line {
  readonly atMs: number;
  readonly text: string;
  /** Of a ping without updates: the number that its ack repeats. */
  readonly probe?: number;
  /** Of messages about membership: they are sent several times, on purpose. */
  readonly repeats?: boolean;
}

/**
 * A few gateways on a virtual clock and network, without faults but those that are asked for. Each runs the machine
 * that a gateway's process runs. Messages and changes are recorded as text.
 */
export class SmallFleet {
  readonly queue = new EventQueue();
  readonly names = new Names();
  readonly #gateways = new Map<string, SimGateway>();
  readonly #rng = new Rng('protocol');
  readonly #network: Network;
  readonly #cuts = new Set<string>();
  readonly #waiting = new Map<number, (effect: Effect) => void>();
  /** What each register of each gateway was when it was last looked at. */
  readonly #registers = new Map<string, string>();
  /** Log entries by the tag under which their receiver acknowledges them. */
  readonly #tagged = new Map<string, string>();
  /** What was asked, by caller and number of the call. */
  readonly #calls = new Map<string, string>();
  /** Numbers of probes that were answered. */
  readonly #answered = new Set<number>();
  readonly #shown = new Set<Topic>();
  /** How many conflicts each gateway had when it was last looked at. */
  readonly #conflicts = new Map<SimGateway, number>();
  readonly #backups = new Map<SimGateway, Disk>();
  readonly #groupNews = new Map<string, string>();
  #lines: Line[] = [];
  #linesFromMs = 0;
  #token = 0;

  constructor() {
    const places = regions.map((name) => cities.find((city) => city.name === name) as City);
    this.#network = new Network(this.queue, this.#rng.split('network'), places);
    this.#network.cut((from, to) => this.#isCut(from.index, to.index));
  }

  show(topic: string): void {
    if (!(topic in topics)) throw new Error(`nothing is called ${topic}`);
    this.#shown.add(topic as Topic);
  }

  get all(): readonly SimGateway[] {
    return [...this.#gateways.values()];
  }

  gateway(name: string): SimGateway {
    const gateway = this.#gateways.get(name);
    if (gateway === undefined) throw new Error(`no gateway is called ${name}`);
    return gateway;
  }

  /** Starts a new gateway. The first one founds the cluster, the others join it through the first. */
  start(name: string, region: string): void {
    const index = this.#gateways.size;
    const gateway = new SimGateway(
      {
        index,
        name,
        region: regions.indexOf(region),
        store: new Disk(true),
        nodeId: `00000000-0000-4000-8000-${String(index + 1).padStart(12, '0')}`,
        clock: new NodeClock({ offsetUs: 0, driftPpm: 0, monoZeroMs: 0 }),
        endpoint: { address: `10.0.0.${index + 1}`, port: 8301 },
      },
      {
        queue: this.queue,
        network: this.#network,
        flushMs: () => 0.1,
        fate: () => 'live',
        committed: (each) => this.#noteChanges(each),
        effect: (each, effect) => this.#effect(each, effect),
        sent: (from, to, _channel, messages) => {
          for (const message of messages) this.#sent(from, this.gateway(this.names.of(to.address)), message);
        },
        died: () => {},
      },
    );
    this.#gateways.set(name, gateway);
    this.names.add(name, gateway.nodeId, gateway.endpoint.address, firstOrigin(gateway.nodeId));
    const rng = this.#rng.split(name);
    gateway.start(bootMachine(gateway, { region, rng, founds: index === 0, mutation: noMutation }));
    for (const command of ownNode(gateway)) this.command(gateway, command, () => {});
    const [first] = this.#gateways.values();
    if (first === undefined || first === gateway) return;
    this.ask(
      gateway,
      (token) => ({ kind: 'join', pool: 'lan', token, endpoints: [first.endpoint] }),
      () => {},
    );
  }

  /** Makes a group of these servers. */
  createGroup(name: string, servers: readonly string[]): void {
    const id = '99999999-9999-4999-8999-999999999999';
    const first = this.gateway(must(servers[0]));
    const { swim, replica } = first.process.machine;
    const command = planGroup({
      id,
      name,
      servers,
      region: '',
      members: swim.members(),
      groups: replica.groups,
    });
    if (command.kind !== 'group-create') throw new Error(JSON.stringify(command));
    this.names.add(name, id, groupOrigin(id));
    this.command(first, command, () => {});
  }

  /** The id of a gateway or a group. */
  ownerId(name: string): string {
    const groups = this.all.flatMap(({ machine }) => [...(machine?.replica.groups.values() ?? [])]);
    return groups.find((group) => group.name === name)?.id ?? this.gateway(name).nodeId;
  }

  backUp(name: string): void {
    const gateway = this.gateway(name);
    this.#backups.set(gateway, gateway.store.restoredTo(gateway.store.mark));
  }

  /** Starts a crashed gateway from its backup. */
  restore(name: string): void {
    const gateway = this.gateway(name);
    gateway.store = must(this.#backups.get(gateway));
    for (const place of this.#registers.keys())
      if (place.startsWith(`${name} ${Kind.kv} `)) this.#registers.delete(place);
    const region = must(regions[gateway.region]);
    const rng = this.#rng.split(`${name} ${gateway.run}`);
    const newOrigin = 'f'.repeat(32) as OriginId;
    this.names.add(`${name}'`, newOrigin);
    const mutation: Mutation = {
      name: 'a known origin',
      options: (options) => ({ ...options, newOrigin: () => newOrigin }),
    };
    gateway.start(bootMachine(gateway, { region, rng, founds: false, mutation }));
  }

  ask(gateway: SimGateway, input: (token: number) => Input, done: (effect: Effect) => void): void {
    this.#token += 1;
    this.#waiting.set(this.#token, done);
    gateway.propose(input(this.#token));
  }

  command(gateway: SimGateway, command: Command, done: (outcome: CommandOutcome) => void): void {
    this.ask(
      gateway,
      (token) => ({ kind: 'command', token, command }),
      (effect) => {
        if (effect.kind === 'answer') done(effect.outcome);
      },
    );
  }

  /** From now on nothing passes between two gateways, in either direction. */
  cut(a: string, b: string): void {
    this.#cuts.add(linkOf(this.gateway(a).index, this.gateway(b).index));
  }

  cutOneWay(from: string, to: string): void {
    this.#cuts.add(`${this.gateway(from).index} to ${this.gateway(to).index}`);
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Lets time pass, a millisecond at a time: promises that an event settles run before the next one. */
  async run(ms: number): Promise<void> {
    for (let left = ms; left > 0; left--) {
      this.queue.runUntil(this.queue.nowMs + 1);
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** Resolves after so much virtual time, at once when the signal aborts. */
  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      this.queue.after(ms, resolve);
      signal?.addEventListener('abort', () => resolve());
    });
  }

  note(text: string): void {
    this.#lines.push({ atMs: this.queue.nowMs, text: this.names.countTerms(text) });
  }

  noteOf(topic: Topic, text: string): void {
    if (this.#shown.has(topic)) this.note(text);
  }

  /** Whether a line that begins so was recorded since the last `takeLines`. */
  has(text: string): boolean {
    return this.#lines.some((line) => line.text.startsWith(text));
  }

  /**
   * The lines since the last call. Probes that were answered without updates are left out, and repeated gossip is
   * counted.
   */
  takeLines(): readonly string[] {
    const lines = this.#lines.filter(({ probe }) => probe === undefined || !this.#answered.has(probe));
    const fromMs = this.#linesFromMs;
    this.#lines = [];
    this.#linesFromMs = this.queue.nowMs;
    return lines.flatMap(({ atMs, text, repeats }, at) => {
      const same = repeats === true ? lines.filter((line) => line.text === text) : [];
      if (same.length > 1 && lines.findIndex((line) => line.text === text) < at) return [];
      const times = same.length > 1 ? ` (${same.length} times)` : '';
      return [`${`${Math.round(atMs - fromMs)} ms`.padStart(8)}  ${text}${times}`];
    });
  }

  #isCut(a: number, b: number): boolean {
    return this.#cuts.has(linkOf(a, b)) || this.#cuts.has(`${a} to ${b}`);
  }

  #sent(from: SimGateway, to: SimGateway, message: Message): void {
    const { family, body } = message;
    let text = messageText(this.names, message);
    if (family === 'replication' && body.kind === 'dots') {
      const [entry = ''] = text.slice('dots '.length).split(' ');
      if (body.tag > 0) this.#tagged.set(`${from.name} ${to.name} ${body.tag}`, entry);
    } else if (family === 'replication' && body.kind === 'ack') {
      text += ` ${body.tags.map((tag) => this.#tagged.get(`${to.name} ${from.name} ${tag}`)).join(' ')}`;
    } else if (family === 'rpc' && body.kind === 'call') {
      this.#calls.set(`${from.name} ${body.id}`, text.split(' ')[1] ?? '');
    } else if (family === 'rpc' && body.kind === 'call-reply') {
      text = text.replace('call-reply', `call-reply ${this.#calls.get(`${to.name} ${body.id}`)}:`);
    } else if (family === 'swim' && body.kind === 'ack') {
      this.#answered.add(body.seq);
      if (body.updates.length === 0) return;
    }
    if (![...this.#shown].some((topic) => isOf(topic, message))) return;
    if (family === 'group' && this.#isHeartbeat(`${from.name} ${to.name}`, body)) return;
    const lost = this.#isCut(from.index, to.index) ? ', lost' : '';
    const isIdlePing = family === 'swim' && body.kind === 'ping' && body.updates.length === 0;
    this.#lines.push({
      atMs: this.queue.nowMs,
      text: this.names.countTerms(`${from.name} -> ${to.name}  ${text}${lost}`),
      ...(isIdlePing && { probe: body.seq }),
      repeats: family === 'swim',
    });
  }

  /** Whether a message of a group says only what the last one on its link said. */
  #isHeartbeat(link: string, message: GroupMessage): boolean {
    if (message.kind !== 'offer' && message.kind !== 'held') return false;
    const news = `${message.kind} ${message.ballot} ${message.kind === 'offer' ? message.chosen : message.taken}`;
    const isSame = this.#groupNews.get(link) === news;
    this.#groupNews.set(link, news);
    return isSame && (message.kind === 'held' || message.slot === null);
  }

  #effect(gateway: SimGateway, effect: Exclude<Effect, { kind: 'send' }>): void {
    if (effect.kind === 'member') {
      const { event, member } = effect.change;
      this.noteOf('membership', `${gateway.name}: ${member.facts.name} ${event}`);
    }
    if (effect.kind === 'notice') this.noteOf('starts', `${gateway.name} logs: ${effect.text}`);
    if (!('token' in effect)) return;
    this.#waiting.get(effect.token)?.(effect);
    this.#waiting.delete(effect.token);
  }

  /** Notes which registers of the shown topics have changed. */
  #noteChanges(gateway: SimGateway): void {
    for (const conflict of gateway.store.setAside('conflicts', this.#conflicts.get(gateway) ?? 0, Infinity)) {
      this.#conflicts.set(gateway, conflict.id);
      this.noteOf('replication', `${gateway.name}: conflict ${this.names.register(conflict)}`);
    }
    for (const kind of [Kind.kv, Kind.zone, Kind.migration, Kind.group]) {
      for (const row of gateway.store.range(kind, '', undefined)) {
        const place = `${gateway.name} ${kind} ${row.key}`;
        const text = this.names.countTerms(this.names.register(row));
        if (this.#registers.get(place) === text) continue;
        this.#registers.set(place, text);
        if ([...this.#shown].some((topic) => (topics[topic].registers as readonly Kind[]).includes(kind)))
          this.#lines.push({ atMs: this.queue.nowMs, text: `${gateway.name}: ${text}` });
      }
    }
  }
}

function linkOf(a: number, b: number): string {
  return `${Math.min(a, b)} ${Math.max(a, b)}`;
}

function isOf(topic: Topic, { family, body }: Message): boolean {
  if (topic === 'group') return family === 'group';
  const isFamily =
    family ===
    (topic === 'membership' ? 'swim' : topic === 'replication' || topic === 'starts' ? 'replication' : 'rpc');
  return isFamily && (topics[topic].messages as readonly string[]).includes(body.kind);
}
