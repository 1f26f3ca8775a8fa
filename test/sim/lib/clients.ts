import { Kind } from '../../../src/state/kinds.ts';
import { kvEntry } from '../../../src/state/kv/kv.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import type { Effect, Input } from '../../../src/node/machine-port.ts';
import type { SessionValue } from '../../../src/state/values.ts';
import {
  Recorder,
  type LockCall,
  type LockResult,
  type RegisterCall,
  type RegisterResult,
} from '../../support/history/history.ts';
import type { EventQueue } from './event-queue.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';

/** Relative frequencies of the clients' operations; 0 leaves one out. */
export interface WorkloadMix {
  readonly put: number;
  readonly cas: number;
  readonly remove: number;
  readonly removeTree: number;
  readonly txn: number;
  readonly consistentRead: number;
  readonly localRead: number;
  readonly lock: number;
  readonly session: number;
  readonly catalog: number;
}

export interface WorkloadOptions {
  readonly queue: EventQueue;
  readonly rng: Rng;
  readonly gateways: readonly SimGateway[];
  /** Prefixes of the zones. Clients write some keys in each. */
  readonly prefixes: readonly string[];
  readonly keysPerPrefix: number;
  readonly clientsPerGateway: number;
  readonly thinkMs: number;
  /** After this time without an answer a client goes on, and the outcome counts as unknown. */
  readonly patienceMs: number;
  readonly mix: WorkloadMix;
  /** One in twenty values has this size. */
  readonly valueBytes: number;
  /** Whether clients send each request to another gateway, as through a load balancer. */
  readonly roams: boolean;
  readonly mayRead: (gateway: SimGateway) => boolean;
  readonly wasTakenOver: (key: string) => boolean;
  /** See `ServerReads`. */
  readonly written: (gateway: SimGateway, key: string, value: string) => void;
  readonly defaultRead: (gateway: SimGateway, key: string) => void;
}

type Answer = Exclude<Effect, { kind: 'send' }>;
type Waiter = (answer: Answer) => void;

interface Session {
  readonly id: string;
  readonly gateway: SimGateway;
  /** Lock keys that it was ever used on. */
  readonly keys: Set<string>;
  /** A gateway may have taken the session for dead. */
  suspected: boolean;
}

/**
 * The clients of all gateways, and a record of their operations. Every value is written once only, so a compare-and-set
 * on an index is one on the value that was read with it. Registers, locks and transactions use different keys.
 */
export class Clients {
  readonly registers = new Recorder<RegisterCall, RegisterResult>();
  readonly locks = new Recorder<LockCall, LockResult>();
  /** Reads of local replicas. */
  readonly localReads = new Recorder<RegisterCall, RegisterResult>();
  readonly counts = new Map<string, number>();
  /** Groups of keys that are always written together, in one transaction, with the same value. */
  readonly groups: readonly (readonly string[])[];
  readonly #options: WorkloadOptions;
  readonly #waiters = new Map<number, { readonly gateway: SimGateway; readonly done: Waiter }>();
  readonly #sessions = new Map<string, Session>();
  /** By gateway: for each client that waits for an answer, the function that lets it go on. */
  readonly #waiting = new Map<SimGateway, Set<() => void>>();
  #token = 0;
  #values = 0;
  #running = true;

  constructor(options: WorkloadOptions) {
    this.#options = options;
    this.groups = options.prefixes.map((prefix) => [`${prefix}txn/a`, `${prefix}txn/b`, `${prefix}txn/c`]);
  }

  /** Starts the clients of a gateway. */
  begin(gateway: SimGateway): void {
    const { clientsPerGateway, rng } = this.#options;
    for (let i = 0; i < clientsPerGateway; i++)
      this.#think(gateway, rng.split(`client ${gateway.name} ${i}`));
  }

  /** Clients start no further operations. */
  stop(): void {
    this.#running = false;
  }

  /** Passes an effect to the client that waits for it. */
  effect(gateway: SimGateway, effect: Answer): void {
    if (!('token' in effect)) return;
    const waiter = this.#waiters.get(effect.token);
    if (waiter === undefined || waiter.gateway !== gateway) return;
    this.#waiters.delete(effect.token);
    waiter.done(effect);
  }

  /** The gateway's process has ended. Its clients get no answers. */
  died(gateway: SimGateway): void {
    for (const [token, waiter] of this.#waiters) {
      if (waiter.gateway === gateway) this.#waiters.delete(token);
    }
    for (const next of [...(this.#waiting.get(gateway) ?? [])]) next();
  }

  /** From now on some gateway may take the sessions of this one for dead. */
  suspected(nodeId: string): void {
    for (const session of this.#sessions.values()) {
      if (session.gateway.nodeId === nodeId) this.#suspect(session);
    }
  }

  /**
   * A session that loses a lock through a takeover ends, and so releases its locks in other zones too. This records that for each
   * session that was used in a zone that was taken over, and that a gateway has deleted.
   */
  #noteTakenOver(): void {
    for (const session of this.#sessions.values()) {
      const { id, keys } = session;
      if (session.suspected || ![...keys].some(this.#options.wasTakenOver)) continue;
      if (
        this.#options.gateways.some((each) => each.isUp && each.store.get(Kind.session, id)?.value === null)
      )
        this.#suspect(session);
    }
  }

  #suspect(session: Session): void {
    session.suspected = true;
    for (const key of session.keys) this.#invalidate(session.id, key, false);
  }

  /** Sends a gateway an input that is answered by an effect with its token. */
  ask(gateway: SimGateway, input: (token: number) => Input, done: Waiter): void {
    const token = ++this.#token;
    this.#waiters.set(token, { gateway, done });
    gateway.propose(input(token));
  }

  command(gateway: SimGateway, command: Command, done: (outcome: CommandOutcome) => void): void {
    this.ask(
      gateway,
      (token) => ({ kind: 'command', token, command }),
      (answer) => {
        if (answer.kind === 'answer') done(answer.outcome);
      },
    );
  }

  /** Reads a key of a zone consistently, beside the clients that the gateway has. */
  readZone(gateway: SimGateway, prefix: string): void {
    if (!this.#running || !gateway.isUp || !this.#options.prefixes.includes(prefix)) return;
    this.#consistentRead(gateway, `${prefix}reg/0`, () => {});
  }

  #think(gateway: SimGateway, rng: Rng): void {
    const { queue, thinkMs, mix, patienceMs } = this.#options;
    queue.after(rng.exponential(thinkMs), () => {
      if (!this.#running) return;
      if (!gateway.isUp) return this.#think(gateway, rng);
      const others = this.#waiting.get(gateway) ?? new Set<() => void>();
      this.#waiting.set(gateway, others);
      const next = (): void => {
        if (others.delete(next)) this.#think(gateway, rng);
      };
      others.add(next);
      const what = rng.weighted(
        Object.entries(mix).map(([name, weight]) => [weight as number, name] as const),
      );
      this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
      this.#act(what as keyof WorkloadMix, gateway, rng, next);
      queue.after(patienceMs, next);
    });
  }

  #act(what: keyof WorkloadMix, gateway: SimGateway, rng: Rng, next: () => void): void {
    switch (what) {
      case 'put':
        return this.#put(gateway, this.#key(rng), this.#next(gateway, rng), next);
      case 'remove':
        return this.#remove(gateway, this.#key(rng), next);
      case 'removeTree':
        return this.#removeTree(gateway, rng.pick(this.#options.prefixes), next);
      case 'cas':
        return this.#readThenCas(gateway, this.#key(rng), rng, next);
      case 'consistentRead':
        return this.#consistentRead(gateway, this.#key(rng), () => next());
      case 'localRead':
        this.#localRead(gateway, this.#key(rng));
        this.#options.defaultRead(gateway, this.#key(rng));
        return next();
      case 'txn':
        return this.#txn(gateway, rng.chance(0.4) ? rng.pick(this.groups) : this.#mixture(rng), next);
      case 'lock':
        return this.#lock(gateway, rng, next);
      case 'session':
        return this.#session(gateway, rng, next);
      case 'catalog':
        return this.#catalog(gateway, rng, next);
    }
  }

  /** Where a client sends its next request. */
  #next(last: SimGateway, rng: Rng): SimGateway {
    const { roams, gateways } = this.#options;
    return roams ? rng.pick(gateways) : last;
  }

  #key(rng: Rng): string {
    return `${rng.pick(this.#options.prefixes)}reg/${rng.below(this.#options.keysPerPrefix)}`;
  }

  /** Keys for a transaction, in changing combinations, so that entries become partial. */
  #mixture(rng: Rng): readonly string[] {
    const prefix = rng.pick(this.#options.prefixes);
    return rng.shuffled(['a', 'b', 'c', 'd'].map((key) => `${prefix}mix/${key}`)).slice(0, 2 + rng.below(2));
  }

  #value(): string {
    return `v${++this.#values}`;
  }

  get #now(): number {
    return this.#options.queue.nowMs;
  }

  #kvPut(key: string, value: string, mode: Extract<Command, { kind: 'kv-put' }>['mode']): Command {
    const padded = value.padEnd(this.#values % 20 === 0 ? this.#options.valueBytes : 0);
    return { kind: 'kv-put', key, flags: 0n, value: new TextEncoder().encode(padded), mode };
  }

  /** Carries out a write of a register, and records it with its outcome. */
  #write(gateway: SimGateway, key: string, call: RegisterCall, command: Command, next: () => void): void {
    const id = this.registers.invoke(gateway.name, key, call, this.#now);
    this.command(gateway, command, (outcome) => {
      if (outcome.kind === 'kv') this.registers.complete(id, { applied: outcome.applied }, this.#now);
      else if (isCertainRefusal(outcome)) this.registers.refused(id);
      if (outcome.kind === 'kv' && 'value' in call && call.value !== null)
        this.#options.written(gateway, key, call.value);
      next();
    });
  }

  /** Then reads the key at `reader`. */
  #put(gateway: SimGateway, key: string, reader: SimGateway, next: () => void): void {
    const value = this.#value();
    this.#write(gateway, key, { kind: 'write', value }, this.#kvPut(key, value, { kind: 'plain' }), () => {
      this.#options.defaultRead(reader, key);
      next();
    });
  }

  #remove(gateway: SimGateway, key: string, next: () => void): void {
    this.#write(gateway, key, { kind: 'write', value: null }, { kind: 'kv-delete', key }, next);
  }

  #removeTree(gateway: SimGateway, prefix: string, next: () => void): void {
    const tree = `${prefix}reg/`;
    const ids = Array.from({ length: this.#options.keysPerPrefix }, (_, i) =>
      this.registers.invoke(gateway.name, `${tree}${i}`, { kind: 'write', value: null }, this.#now),
    );
    this.command(gateway, { kind: 'kv-delete-tree', prefix: tree }, (outcome) => {
      for (const id of ids) {
        if (outcome.kind === 'kv') this.registers.complete(id, { applied: true }, this.#now);
        else if (isCertainRefusal(outcome)) this.registers.refused(id);
      }
      next();
    });
  }

  #readThenCas(gateway: SimGateway, key: string, rng: Rng, next: () => void): void {
    const cas = (seen: { readonly value: string | null; readonly index: number } | undefined): void => {
      const writer = this.#next(gateway, rng);
      if (seen === undefined || !writer.isUp) return next();
      const value = this.#value();
      const command = this.#kvPut(key, value, { kind: 'cas', index: BigInt(seen.index) });
      const call = { kind: 'cas', expected: seen.value, value } as const;
      if (writer === gateway) return this.#write(writer, key, call, command, next);
      // With another gateway's index a compare-and-set may fail although the key is unchanged. It must never succeed wrongly.
      const id = this.registers.invoke(writer.name, key, call, this.#now);
      return this.command(writer, command, (outcome) => {
        if (outcome.kind === 'kv' && outcome.applied)
          this.registers.complete(id, { applied: true }, this.#now);
        else if (outcome.kind === 'kv' || isCertainRefusal(outcome)) this.registers.refused(id);
        next();
      });
    };
    if (rng.chance(0.5)) this.#consistentRead(gateway, key, cas);
    else cas(this.#localRead(gateway, key));
  }

  #consistentRead(
    gateway: SimGateway,
    key: string,
    done: (seen: { readonly value: string | null; readonly index: number } | undefined) => void,
  ): void {
    const id = this.registers.invoke(gateway.name, key, { kind: 'read' }, this.#now);
    this.#confirm(gateway, key, (isConfirmed) => {
      if (!isConfirmed) {
        this.registers.refused(id);
        return done(undefined);
      }
      const seen = readReplica(gateway, key);
      this.registers.complete(id, { value: seen.value }, this.#now);
      return done(seen);
    });
  }

  /** Asks as the HTTP server does before a consistent read. */
  #confirm(gateway: SimGateway, key: string, done: (isConfirmed: boolean) => void): void {
    const { run } = gateway;
    gateway.whenAwake(async () => {
      const { kind } = await gateway.process.port.confirm({ kind: 'key', key });
      if (gateway.run === run) done(kind === 'confirmed' && gateway.process.port.isComplete);
    });
  }

  #localRead(
    gateway: SimGateway,
    key: string,
  ): { readonly value: string | null; readonly index: number } | undefined {
    if (!this.#options.mayRead(gateway)) return undefined;
    const seen = readReplica(gateway, key);
    const id = this.localReads.invoke(gateway.name, key, { kind: 'read' }, this.#now);
    this.localReads.complete(id, { value: seen.value }, this.#now);
    return seen;
  }

  /** Sets a whole group of keys to one value. */
  #txn(gateway: SimGateway, keys: readonly string[], next: () => void): void {
    const value = this.#value();
    const ids = keys.map((key) =>
      this.registers.invoke(gateway.name, key, { kind: 'write', value }, this.#now),
    );
    const ops = keys.map((key) => ({
      kind: 'kv' as const,
      verb: 'set' as const,
      key,
      value: new TextEncoder().encode(value),
      flags: 0n,
      index: 0n,
      session: '',
    }));
    this.command(gateway, { kind: 'txn', ops }, (outcome) => {
      for (const id of ids) {
        if (outcome.kind === 'txn' && outcome.errors.length === 0) {
          this.registers.complete(id, { applied: true }, this.#now);
        } else if (outcome.kind === 'txn' || isCertainRefusal(outcome)) {
          this.registers.refused(id);
        }
      }
      next();
    });
  }

  #session(gateway: SimGateway, rng: Rng, next: () => void): void {
    const own = [...this.#sessions.values()].filter((session) => session.gateway === gateway);
    if (own.length > 1 && rng.chance(0.5)) {
      const session = rng.pick(own);
      for (const key of session.keys) this.#invalidate(session.id, key, true);
      this.#sessions.delete(session.id);
      return this.command(gateway, { kind: 'session-destroy', id: session.id }, () => next());
    }
    const id = `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`;
    const session: SessionValue = {
      id,
      name: '',
      node: gateway.name,
      lockDelayNs: 0,
      behavior: 'release',
      ttl: '',
      nodeChecks: ['serfHealth'],
      serviceChecks: [],
    };
    return this.command(gateway, { kind: 'session-create', session }, (outcome) => {
      if (outcome.kind === 'session')
        this.#sessions.set(id, { id, gateway, keys: new Set(), suspected: false });
      next();
    });
  }

  /** Records that the key's owner may release the session's lock from now on. */
  #invalidate(session: string, key: string, final: boolean): void {
    this.locks.invoke('owner', key, { kind: 'invalidate', session, final }, this.#now);
  }

  #lock(gateway: SimGateway, rng: Rng, next: () => void): void {
    const own = [...this.#sessions.values()].filter((session) => session.gateway === gateway);
    if (own.length === 0) return this.#session(gateway, rng, next);
    const session = rng.pick(own);
    const key = `${rng.pick(this.#options.prefixes)}lock/${rng.below(2)}`;
    if (rng.chance(0.25)) return this.#holder(gateway, key, next);
    const kind = rng.chance(0.6) ? 'acquire' : 'release';
    if (session.suspected && !session.keys.has(key)) this.#invalidate(session.id, key, false);
    session.keys.add(key);
    const id = this.locks.invoke(gateway.name, key, { kind, session: session.id }, this.#now);
    const command = this.#kvPut(key, this.#value(), { kind, session: session.id });
    return this.command(gateway, command, (outcome) => {
      this.#noteTakenOver();
      if (outcome.kind === 'kv') this.locks.complete(id, { applied: outcome.applied }, this.#now);
      else if (isCertainRefusal(outcome)) this.locks.refused(id);
      next();
    });
  }

  #holder(gateway: SimGateway, key: string, next: () => void): void {
    const id = this.locks.invoke(gateway.name, key, { kind: 'holder' }, this.#now);
    this.#confirm(gateway, key, (isConfirmed) => {
      this.#noteTakenOver();
      if (isConfirmed) {
        const row = gateway.store.get(Kind.kv, key);
        const entry = row === undefined ? undefined : kvEntry(row);
        const holder = entry === undefined || entry.session === '' ? null : entry.session;
        this.locks.complete(id, { holder }, this.#now);
      } else {
        this.locks.refused(id);
      }
      next();
    });
  }

  #catalog(gateway: SimGateway, rng: Rng, next: () => void): void {
    const node = `external-${rng.below(4)}`;
    if (rng.chance(0.3)) {
      const command: Command = {
        kind: 'catalog-deregister',
        node,
        serviceId: rng.chance(0.5) ? 'web' : '',
        checkId: '',
      };
      return this.command(gateway, command, () => next());
    }
    const command: Command = {
      kind: 'catalog-register',
      node: { id: '', node, address: `192.0.2.${rng.below(250)}`, taggedAddresses: null, meta: null },
      skipNodeUpdate: false,
      service: {
        node,
        id: 'web',
        service: 'web',
        tags: [this.#value()],
        address: '',
        taggedAddresses: null,
        port: 80,
        meta: null,
        weights: { passing: 1, warning: 1 },
        enableTagOverride: false,
        extra: '',
      },
      checks: [],
    };
    return this.command(gateway, command, () => next());
  }
}

/** The value and index of a key in a gateway's replica. */
export function readReplica(
  gateway: SimGateway,
  key: string,
): { readonly value: string | null; readonly index: number } {
  const row = gateway.store.get(Kind.kv, key);
  const entry = row === undefined ? undefined : kvEntry(row);
  return entry === undefined
    ? { value: null, index: 0 }
    : { value: new TextDecoder().decode(entry.value).trimEnd(), index: entry.modifyIndex };
}

/** Whether the command was certainly not carried out. Where the owner may have done so, the reason says it. */
function isCertainRefusal(outcome: CommandOutcome): boolean {
  if (outcome.kind === 'refused') return !outcome.message.includes('took the write');
  return outcome.kind === 'not-owned' && !/not known|took the write/.test(outcome.reason);
}
