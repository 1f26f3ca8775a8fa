import { atOnce } from '../../../src/kernel/steps.ts';
import type { CallResult } from '../../../src/node/requests/calls.ts';
import { defaultBudgets, type BudgetSettings } from '../../../src/sharing/budgets.ts';
import { FeedFollower } from '../../../src/sharing/feed-follower.ts';
import { Home } from '../../../src/sharing/home.ts';
import { fetchedSchema, requestSchema, watchedSchema, type Fetched } from '../../../src/sharing/messages.ts';
import { copiedRows, sharedRows, type RowSource } from '../../../src/sharing/row-sources.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { copyAgeMs, copyId, progressOf, sharesOf } from '../../../src/state/sharing/settings.ts';
import type { CopyProgress, Feed } from '../../../src/state/sharing/settings.ts';
import type { Store } from '../../../src/state/store.ts';
import { fromBytes, toBytes } from '../../../src/wire/schema.ts';
import { Gateway } from '../../node/fleet.ts';
import { startUs } from '../../node/machine.ts';
import { EventQueue } from '../lib/event-queue.ts';

// Datacenters of two gateways each, in virtual time. A gateway is a real replica with a real home and follower. The WAN and the
// gossip inside a datacenter are modelled: calls take a fixed time or are lost, and a gateway merges the other's log unless it is stalled.

export const valueBytesMax = 1024;
const gossipMs = 20;

export class SimGateway {
  readonly id: string;
  readonly name: string;
  readonly state: Gateway;
  readonly datacenter: Datacenter;
  /** Calls to it from other datacenters are lost. */
  isCut = false;
  /** It gets nothing from the other gateway, and has had everything until this time. */
  stalledSinceMs: number | undefined;
  #life: { readonly home: Home; readonly follower: FeedFollower; isOver: boolean };

  constructor(datacenter: Datacenter, name: string) {
    this.id = this.name = name;
    this.datacenter = datacenter;
    this.state = new Gateway(name);
    this.#life = this.#start();
  }

  get isWriter(): boolean {
    return this.state.replica.zoneReady({ prefix: '' });
  }

  get home(): Home {
    return this.#life.home;
  }

  get follower(): FeedFollower {
    return this.#life.follower;
  }

  do(command: Command): CommandOutcome {
    const outcome = this.#commit(() => this.state.do(command));
    this.datacenter.gossipSoon();
    return outcome;
  }

  pull(): void {
    const other = this.datacenter.gateways.find((each) => each !== this) as SimGateway;
    // An entry may have to wait for a grant that comes after it.
    while (this.stalledSinceMs === undefined && this.#commit(() => this.state.pull(other.state)));
  }

  /** The process ends, and begins again with its database. */
  restart(): void {
    this.stop();
    this.state.restarted();
    this.#life = this.#start();
    this.follower.look();
  }

  stop(): void {
    this.#life.follower.stop();
    this.#life.isOver = true;
  }

  #commit<T>(work: () => T): T {
    const { datacenter, state } = this;
    state.nowUs = Math.max(state.nowUs, datacenter.wallMs * 1000);
    const result = work();
    const touched = state.replica.takeTouched();
    this.home.touch(touched);
    this.follower.touch(touched);
    datacenter.world.onCommit(this, touched);
    return result;
  }

  #start(): { readonly home: Home; readonly follower: FeedFollower; isOver: boolean } {
    const { datacenter } = this;
    const { world } = datacenter;
    const ports = {
      view: this.state.store,
      scheduler: { run: <T>(_: string, steps: Generator<void, T, void>): T => atOnce(steps) },
      monoMs: () => world.nowMs,
      after: (ms: number, run: () => void): (() => void) =>
        world.after(ms, (): unknown => life.isOver || run()),
    };
    const life = {
      isOver: false,
      home: new Home({
        ...ports,
        cluster: () => datacenter.cluster,
        access: () => ({ acls: 'off', defaultPolicy: 'allow', keyListPolicy: false }),
        newId: () => world.newId(),
        lagMs: () => (this.isWriter ? 0 : world.nowMs - (this.stalledSinceMs ?? world.nowMs - gossipMs)),
        confirm: () => {
          this.pull();
          return Promise.resolve(this.isWriter || this.stalledSinceMs === undefined ? undefined : 'stalled');
        },
      }),
      follower: new FeedFollower({
        ...ports,
        valueBytesMax,
        budgets: world.budgets,
        wallMs: () => datacenter.wallMs,
        isWriter: () => this.isWriter,
        propose: (command) => new Promise((resolve) => ports.after(2, () => resolve(this.do(command)))),
        hasLeft: () => false,
        gatewaysOf: (name) => world.datacenter(name).gateways,
        call: (id, body, waitMs) => world.call(datacenter, id, body, waitMs),
        onProblem: () => undefined,
        onDefect: (error) => world.defects.push(error),
      }),
    };
    return life;
  }
}

export class Datacenter {
  readonly world: World;
  readonly name: string;
  readonly number: number;
  cluster = '';
  gateways: readonly SimGateway[] = [];
  /** How far its clocks are wrong. */
  clockMs = 0;
  /** Changes the rows in replies on their way. */
  tamper: ((reply: Fetched) => Fetched) | undefined;
  #isGossipDue = false;

  constructor(world: World, number: number) {
    this.world = world;
    this.number = number;
    this.name = `dc${number}`;
    this.rebuild();
  }

  get wallMs(): number {
    return startUs / 1000 + Math.floor(this.world.nowMs) + this.clockMs;
  }

  /** During a handoff: the last one. */
  get writer(): SimGateway {
    return this.gateways.find(({ isWriter }) => isWriter) ?? (this.gateways[0] as SimGateway);
  }

  get standby(): SimGateway {
    return this.gateways.find((each) => each !== this.writer) as SimGateway;
  }

  get view(): Store {
    return this.writer.state.store;
  }

  /** Founds it anew, with empty databases and another cluster id. */
  rebuild(): void {
    for (const gateway of this.gateways) gateway.stop();
    this.cluster = this.world.newId();
    this.gateways = ['a', 'b'].map((letter) => new SimGateway(this, `${this.name}${letter}`));
    this.gateways[0]?.state.found();
    this.gateways[1]?.pull();
  }

  /** @throws if it is refused */
  do(command: Command): void {
    const outcome = this.writer.do(command);
    if (outcome.kind === 'refused' || outcome.kind === 'not-owned') {
      throw new Error(`${this.name} refused ${command.kind}: ${JSON.stringify(outcome)}`);
    }
  }

  put(key: string, value: string): void {
    this.do({ kind: 'kv-put', key, flags: 0n, value: Buffer.from(value), mode: { kind: 'plain' } });
  }

  follow(home: Datacenter, ...feeds: readonly Feed[]): void {
    this.do({
      kind: 'follow',
      home: home.name,
      cluster: home.cluster,
      feeds,
      bootstraps: true,
      makeLocal: [],
    });
  }

  /** The root zone goes to the other gateway, and the copies with it. */
  failOver(): void {
    const { standby } = this;
    standby.stalledSinceMs = undefined;
    this.do({ kind: 'zone-delegate', prefix: '', toNodeId: standby.state.nodeId });
    standby.pull();
  }

  gossipSoon(): void {
    if (this.#isGossipDue) return;
    this.#isGossipDue = true;
    this.world.after(gossipMs, () => {
      this.#isGossipDue = false;
      for (const gateway of this.gateways) gateway.pull();
    });
  }

  progress({ name }: Datacenter, feed: Feed): CopyProgress | undefined {
    return progressOf(this.view).copies[copyId({ home: name, feed })];
  }

  ageMs({ name }: Datacenter, feed: Feed): number | undefined {
    return copyAgeMs(this.view, copyId({ home: name, feed }), this.wallMs, 0);
  }

  /** The rows of its copy of a feed, and those that the home sends. */
  bothSides(home: Datacenter, feed: Feed): readonly [copy: Rows, original: Rows] {
    return [
      rowsOf(copiedRows(this.view, { home: home.name, feed })),
      rowsOf(sharedRows(home.view, feed, sharesOf(home.view).services)),
    ];
  }
}

type Rows = Readonly<Record<string, string>>;

function rowsOf(source: RowSource): Rows {
  const rows = [...source.allKeys()].toSorted().flatMap((key) => {
    const value = source.read(key);
    return value === undefined ? [] : [[key, Buffer.from(value).toString('base64')] as const];
  });
  return Object.fromEntries(rows);
}

export class World {
  readonly datacenters: readonly Datacenter[];
  readonly budgets: BudgetSettings;
  readonly defects: unknown[] = [];
  /** The keys of all rows that have crossed the WAN, once for each time. */
  readonly sent: string[] = [];
  onCommit: (gateway: SimGateway, touched: ReadonlySet<string>) => void = () => undefined;
  readonly #queue = new EventQueue();
  #ids = 0;

  constructor(datacenters: number, budgets: BudgetSettings = defaultBudgets) {
    this.budgets = budgets;
    this.datacenters = Array.from({ length: datacenters }, (_, number) => new Datacenter(this, number));
  }

  get nowMs(): number {
    return this.#queue.nowMs;
  }

  datacenter(name: string | number): Datacenter {
    return this.datacenters[
      typeof name === 'number' ? name : Number.parseInt(name.slice(2), 10)
    ] as Datacenter;
  }

  /** A UUID. */
  newId(): string {
    this.#ids += 1;
    return `${(Math.imul(this.#ids, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0')}-0000-4000-8000-000000000000`;
  }

  after(ms: number, run: () => unknown): () => void {
    let isCancelled = false;
    this.#queue.after(ms, () => isCancelled || run());
    return () => (isCancelled = true);
  }

  /** One way: from 20 to 120 ms. */
  delayMs(a: Datacenter, b: Datacenter): number {
    return 20 + (((a.number + b.number) * 37) % 101);
  }

  call(from: Datacenter, id: string, body: Uint8Array, waitMs: number): Promise<CallResult> {
    const to = this.datacenter(id);
    const gateway = to.gateways.find((each) => each.id === id) as SimGateway;
    const delayMs = this.delayMs(from, to);
    return new Promise((resolve) => {
      const respond = (result: CallResult): unknown =>
        gateway.isCut || this.after(delayMs, () => resolve(result));
      this.after(waitMs, () => resolve({ ok: false, error: 'no answer in time' }));
      this.after(delayMs, () => {
        if (gateway.isCut) return;
        gateway.home.answer(body).then(
          (reply) => respond({ ok: true, body: this.#carried(to, body, reply) }),
          (error: Error) => respond({ ok: false, error: error.message }),
        );
      });
    });
  }

  async run(ms: number): Promise<void> {
    const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
    await settled();
    await this.#queue.runUntilSettled(this.nowMs + ms, settled);
    if (this.defects.length > 0) throw this.defects[0];
  }

  #carried({ tamper }: Datacenter, request: Uint8Array, reply: Uint8Array): Uint8Array {
    const carry = (fetched: Fetched): Fetched => {
      for (const { key } of fetched.rows) this.sent.push(key);
      return tamper?.(fetched) ?? fetched;
    };
    if (fromBytes(requestSchema, request, 'request').kind === 'fetch')
      return toBytes(fetchedSchema, carry(fromBytes(fetchedSchema, reply, 'reply')));
    const watched = fromBytes(watchedSchema, reply, 'reply');
    return toBytes(watchedSchema, { ...watched, changes: watched.changes && carry(watched.changes) });
  }
}
