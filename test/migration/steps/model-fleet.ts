import type { MoveActions } from '../../../migration/steps/authority-move.ts';
import type { LogPosition } from '../../../migration/calls/schemas.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { ruleOf } from '../../support/live-gateway.ts';

/** A value, or null for a deletion, with what orders it: as in src/crdt/version.ts. */
interface Version {
  readonly term: number;
  readonly stamp: number;
  readonly value: number | null;
}

interface Put extends Version {
  readonly key: string;
}

/** The owner of the zone logs the step: a gateway acts on it once it has the entry. */
interface Step {
  readonly phase: Phase;
  readonly term: number;
}

type LogEntry = Put | Step;

/** One gateway: what it has of every log, and what it knows of the step. */
class ModelGateway {
  readonly name: string;
  readonly log: LogEntry[] = [];
  /** By the name of the gateway that logged: how many entries are here. */
  readonly seen = new Map<string, number>();
  readonly state = new Map<string, Version>();
  phase: Phase;
  term = 1;
  holdUntilMs = -1;
  /** When it takes writes again after a restart. */
  upAtMs = 0;

  constructor(name: string, phase: Phase) {
    this.name = name;
    this.phase = phase;
  }

  merge(entry: LogEntry): void {
    if ('phase' in entry) {
      this.phase = entry.phase;
      this.term = entry.term;
      this.holdUntilMs = -1;
      return;
    }
    const { key, ...version } = entry;
    const held = this.state.get(key);
    const isNewer =
      held === undefined ||
      version.term > held.term ||
      (version.term === held.term && version.stamp > held.stamp);
    if (isNewer) this.state.set(key, version);
  }
}

class Crash extends Error {}

export interface FleetModelOptions {
  readonly phase: Phase;
  /** The coordinator crashes at this call; Infinity: it does not. */
  readonly crashAt: number;
  /** The longest time that a call takes, milliseconds. */
  readonly slowMs: number;
  /** How probable it is that a gateway is started again during a call. */
  readonly restarts: number;
  /** From 0 to 1. */
  readonly chance: () => number;
}

export const names = ['g1', 'g2', 'g3'];
/** The shortest time that a restart takes, milliseconds. */
const restartMs = 600;
const keys = ['k0', 'k1', 'k2', 'k3'];

/**
 * Three gateways with a replica each, which entries of logs reach late, and their source. The first gateway owns the zone,
 * the second copies. Clients write and delete between any two actions of a move, through gateways and past them.
 */
export class FleetModel {
  readonly source = new Map<string, { readonly value: number; readonly index: number }>();
  /** The last value of each key that was acknowledged to a client; null: its deletion. */
  readonly acknowledged = new Map<string, number | null>();
  /** How many writes were acknowledged. */
  written = 0;
  /** Writes that were refused, because Consul has another term than the gateway. */
  refused = 0;
  /** The value of the term key. */
  sourceTerm = 1;
  nowMs = 0;
  readonly #options: FleetModelOptions;
  readonly #gateways: readonly ModelGateway[];
  /** How far logs count under the term before the step. */
  #fences: readonly LogPosition[] | undefined;
  #sourceIndex = 100;
  #isSettled = false;
  #calls = 0;
  #value = 0;

  constructor(options: FleetModelOptions) {
    this.#options = options;
    this.#gateways = names.map((name) => new ModelGateway(name, options.phase));
    for (let i = 0; i < 8; i += 1) this.write();
  }

  get phase(): Phase {
    return this.#owner.phase;
  }

  get #owner(): ModelGateway {
    return this.#of('g1');
  }

  #of(name: string): ModelGateway {
    return this.#gateways.find((gateway) => gateway.name === name) as ModelGateway;
  }

  #any<T>(of: readonly T[]): T {
    return of[Math.floor(this.#options.chance() * of.length)] as T;
  }

  isHeld(name: string): boolean {
    return this.nowMs < this.#of(name).holdUntilMs;
  }

  #append(gateway: ModelGateway, entry: LogEntry): void {
    gateway.log.push(entry);
    gateway.seen.set(gateway.name, gateway.log.length);
    gateway.merge(entry);
  }

  /** A client writes or deletes a key through some gateway. */
  write(): void {
    const gateway = this.#any(this.#gateways);
    if (this.isHeld(gateway.name) || this.nowMs < gateway.upAtMs) return;
    const key = this.#any(keys);
    const value = this.#options.chance() < 0.4 ? null : ++this.#value;
    if (gateway.phase === 'cutover') {
      // The owner decides: a gateway that has not heard of the rollback is refused.
      if (this.#owner.phase !== 'cutover') return;
      const stamp = (this.#owner.state.get(key)?.stamp ?? 0) + 1;
      this.#append(this.#owner, { key, value, stamp, term: this.#owner.term });
    } else {
      if (this.sourceTerm !== gateway.term) {
        this.refused += 1;
        return;
      }
      this.#writeAtSource(key, value);
      // The gateway logs what Consul took, under Consul's index. Now and then it crashes before.
      if (!this.#isSettled && this.#options.chance() < this.#options.restarts) this.#restart(gateway);
      else this.#append(gateway, { key, value, stamp: this.#sourceIndex, term: gateway.term });
    }
    this.acknowledged.set(key, value);
    this.written += 1;
  }

  #writeAtSource(key: string, value: number | null): void {
    this.#sourceIndex += 1;
    if (value === null) this.source.delete(key);
    else this.source.set(key, { value, index: this.#sourceIndex });
  }

  /** Some entries reach some gateways; without `heads` any, as they come. */
  #deliver(to: ModelGateway, heads: readonly LogPosition[]): void {
    for (const { origin, seq } of heads) {
      const { log } = this.#of(origin);
      const from = to.seen.get(origin) ?? 0;
      for (const [i, entry] of log.slice(from, seq).entries()) {
        const fence = this.#fences?.find((each) => each.origin === origin)?.seq ?? Infinity;
        // An entry of an earlier term behind the fence is a conflict.
        if (from + i < fence || entry.term >= this.#owner.term) to.merge(entry);
      }
      to.seen.set(origin, Math.max(from, seq));
    }
  }

  #restart(gateway: ModelGateway): void {
    gateway.holdUntilMs = -1;
    // A cutover does not count on it: the term key refuses what comes late.
    gateway.upAtMs = gateway.phase === 'cutover' ? this.nowMs + restartMs : this.nowMs;
  }

  /** An action takes a while, in which clients write. After so many of them the coordinator crashes. */
  async #call<T>(work: () => T): Promise<T> {
    await Promise.resolve();
    const { chance, slowMs, crashAt, restarts } = this.#options;
    for (let i = 0; i < 4; i += 1) {
      this.nowMs += (chance() * slowMs) / 4;
      if (chance() < restarts / 4) this.#restart(this.#any(this.#gateways));
      this.write();
      const origin = this.#any(names);
      if (chance() < 0.2)
        this.#deliver(this.#any(this.#gateways), [{ origin, seq: this.#of(origin).log.length }]);
    }
    this.#calls += 1;
    if (this.#calls > crashAt) throw new Crash('crashed');
    return work();
  }

  #head(name: string): LogPosition {
    return { origin: name, seq: this.#of(name).log.length };
  }

  actions(): MoveActions {
    return {
      participants: names,
      copier: 'g2',
      monoMs: () => this.nowMs,
      newId: () => 'move',
      stage: () => {},
      pause: (name, _id, forMs) =>
        this.#call(() => {
          const isNew = !this.isHeld(name);
          this.#of(name).holdUntilMs = this.nowMs + forMs;
          return { open: 0, head: this.#head(name), highestIndex: 1_000_000, isNew };
        }),
      resume: (name) => this.#call(() => void (this.#of(name).holdUntilMs = -1)),
      untilSeen: (name, heads) => this.#call(() => this.#deliver(this.#of(name), heads)),
      compare: () => this.#call(() => this.#compare(this.#of('g2'))),
      drainReverse: () =>
        this.#call(() => {
          for (const [key, { value }] of this.#owner.state) {
            if (value !== (this.source.get(key)?.value ?? null)) this.#writeAtSource(key, value);
          }
          return { drained: true, contested: 0 };
        }),
      wakeWatchers: async () => undefined,
      checkHolders: async () => undefined,
      pairHolders: () => Promise.resolve(true),
      keepLocks: () => this.#call(() => {}),
      raiseTermKey: () => this.#call(() => void (this.sourceTerm = this.#owner.term + 1)),
      untilLeasesExpire: undefined,
      restoreTermKey: () => this.#call(() => void (this.sourceTerm = this.#owner.term)),
      sourceIndex: () => this.#sourceIndex,
      step: async (fences) => {
        this.#calls += 1;
        if (this.#calls > this.#options.crashAt) throw new Crash('crashed');
        this.#step(fences);
        await Promise.resolve();
        const rule = ruleOf('kv', 'app/', this.phase, { step: 6, term: this.#owner.term });
        return { rule, head: this.#head('g1') };
      },
    };
  }

  /** Logs what differs from Consul; a key that is absent on both sides leaves no trace. */
  #compare(copier: ModelGateway): { entries: number; changed: number; head: LogPosition } {
    let changed = 0;
    const { term } = copier;
    for (const key of keys) {
      const there = this.source.get(key);
      const here = copier.state.get(key)?.value ?? null;
      if (here === (there?.value ?? null)) continue;
      changed += 1;
      const stamp = there?.index ?? this.#sourceIndex;
      this.#append(copier, { key, value: there?.value ?? null, stamp, term });
    }
    return { entries: this.source.size, changed, head: this.#head(copier.name) };
  }

  #step(fences: readonly LogPosition[]): void {
    this.#fences = fences;
    const phase = this.phase === 'cutover' ? 'local-reads' : 'cutover';
    this.#append(this.#owner, { phase, term: this.#owner.term + 1 });
    if (phase === 'local-reads') this.sourceTerm = this.#owner.term;
  }

  /** Lets all entries arrive, holds expire, and the owner of the zone restore the term key. */
  settle(): void {
    this.#isSettled = true;
    this.nowMs += 60_000;
    this.sourceTerm = this.#owner.term;
    for (const gateway of this.#gateways)
      this.#deliver(
        gateway,
        names.map((name) => this.#head(name)),
      );
  }

  /** What a client reads of a key at the side that decides, at each gateway. */
  read(key: string): readonly (number | null)[] {
    if (this.phase !== 'cutover') return [this.source.get(key)?.value ?? null];
    return this.#gateways.map(({ state }) => state.get(key)?.value ?? null);
  }
}

/** Numbers from 0 to 1 that follow from a seed. */
export function chanceOf(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}
