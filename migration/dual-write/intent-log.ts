import { Kind } from '../../src/state/kinds.ts';
import type { LocalCommand } from '../../src/state/local-registers.ts';
import { decodeValue, encodeValue } from '../../src/state/values.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { isTree, keyTarget, mayChangeBelow, pathOf, type WriteTarget } from '../consul/rules/write-target.ts';

/**
 * Why a key is to be read at Consul again, and stored at this gateway:
 * - `crash`: a write of it was under way when this gateway ended;
 * - `unknown`: Consul may have taken a write, and did not say so;
 * - `plain`: it was written without a transaction, and could not be read afterwards;
 * - `relay`: Consul has it, and this gateway could not store it;
 * - `asked`: an operator has requested it.
 */
export type RepairCause = (typeof repairCauses)[number];
export const repairCauses = ['crash', 'unknown', 'plain', 'relay', 'asked'] as const;

export interface Repair {
  readonly cause: RepairCause;
  /** Wall clock, milliseconds. */
  readonly sinceMs: number;
}

/** How an intent or a repair is stored. */
interface StoredEntry {
  readonly cause: RepairCause | 'intent';
  readonly sinceMs: number;
}

/** Repairs that may wait. The value is an estimate. */
const repairsMax = 100_000;

/** `isOpen` searches the repairs for trees only up to this number. With more repairs, Consul is failing anyway. The value is an estimate. */
const treesLookedAt = 256;

/**
 * An intent goes to disk after one to two of these times, milliseconds. Most writes are stored by then. After an earlier crash,
 * replication finds the write like any other change at Consul. The value is an estimate.
 */
const unwrittenMs = 125;

/** `aged`: it was open at the last round of the timer. `written`: it is in a register, or on its way there. */
type Intent = 'new' | 'aged' | 'written';

/**
 * The write-ahead log of dual writes, in local registers: intents of writes that are under way, and repairs, which are keys
 * to be read at Consul again. Intents that are found at a start become repairs.
 */
export class IntentLog {
  readonly #gateway: GatewayPort;
  readonly #intents = new Map<WriteTarget, Intent>();
  #isTimed = false;
  readonly #repairs = new Map<WriteTarget, Repair>();
  #onRepair: () => void = () => undefined;
  #dropped = 0;
  readonly #countDropped: (by?: number) => void;

  constructor(gateway: GatewayPort) {
    this.#gateway = gateway;
    const { metrics } = gateway;
    metrics.gauge('dual.open', () => this.#intents.size);
    metrics.gauge('dual.repairs', () => this.#repairs.size);
    metrics.gauge('dual.repairs_oldest', () => this.repairsBelow('').oldestMs);
    this.#countDropped = metrics.counter('dual.repairs_dropped');
  }

  /** Reads what an earlier run of this gateway left behind. */
  load(): void {
    for (const row of this.#gateway.view.live(Kind.openDualWrite)) {
      if (row.value === null) continue;
      const { cause, sinceMs } = decodeValue<StoredEntry>(row.value);
      this.#repairs.set(row.key, { cause: cause === 'intent' ? 'crash' : cause, sinceMs });
    }
  }

  get repairs(): ReadonlyMap<WriteTarget, Repair> {
    return this.#repairs;
  }

  /** Repairs that may concern keys below a prefix: how many, and the age of the oldest in milliseconds. */
  repairsBelow(prefix: string): { readonly keys: number; readonly oldestMs: number } {
    let keys = 0;
    let oldest = Infinity;
    for (const [target, { sinceMs }] of this.#repairs) {
      if (!mayChangeBelow(target, prefix)) continue;
      keys += 1;
      oldest = Math.min(oldest, sinceMs);
    }
    return { keys, oldestMs: keys === 0 ? 0 : Math.max(0, this.#gateway.clock.fleetMs() - oldest) };
  }

  /** Whether a write of the key is under way, or the key waits for a repair. */
  isOpen(key: string): boolean {
    const target = keyTarget(key);
    if (this.#intents.has(target) || this.#repairs.has(target)) return true;
    for (const tree of this.#trees()) if (key.startsWith(pathOf(tree))) return true;
    return false;
  }

  *#trees(): Iterable<WriteTarget> {
    for (const target of this.#intents.keys()) if (isTree(target)) yield target;
    if (this.#repairs.size > treesLookedAt) return;
    for (const target of this.#repairs.keys()) if (isTree(target)) yield target;
  }

  status(): object {
    return {
      open: this.#intents.size,
      repairs: this.#repairs.size,
      repairsOldestMs: this.repairsBelow('').oldestMs,
      repairsDropped: this.#dropped,
    };
  }

  /** Calls `listener` whenever repairs were added. */
  onRepair(listener: () => void): void {
    this.#onRepair = listener;
  }

  /** Opens the intents of a write. They cost a flush, so they go to disk only if the write takes long. */
  begin(targets: readonly WriteTarget[]): void {
    for (const target of targets) if (!this.#intents.has(target)) this.#intents.set(target, 'new');
    this.#ageSoon();
  }

  #ageSoon(): void {
    if (this.#isTimed) return;
    this.#isTimed = true;
    void this.#gateway.clock.sleep(unwrittenMs).then(() => {
      this.#isTimed = false;
      const open: StoredEntry = { cause: 'intent', sinceMs: this.#gateway.clock.fleetMs() };
      const puts = [];
      for (const [target, intent] of this.#intents) {
        if (intent === 'written') continue;
        this.#intents.set(target, intent === 'new' ? 'aged' : 'written');
        if (intent === 'new') this.#ageSoon();
        else puts.push(put(target, this.#repairs.get(target) ?? open));
      }
      if (puts.length > 0) this.#propose({ puts });
    });
  }

  /** Ends the intents of a write whose outcome is known and stored. Earlier repairs of its targets stay. */
  resolve(targets: readonly WriteTarget[]): void {
    const written = targets.filter((target) => this.#intents.get(target) === 'written');
    for (const target of targets) this.#intents.delete(target);
    this.#forget(written.filter((target) => !this.#repairs.has(target)));
    this.#storeRepairs(targets.filter((target) => this.#repairs.has(target)));
  }

  /** Turns the intents of these targets into repairs, or adds repairs where there was no intent. */
  addRepairs(targets: readonly WriteTarget[], cause: RepairCause): void {
    const sinceMs = this.#gateway.clock.fleetMs();
    const added: WriteTarget[] = [];
    const dropped: WriteTarget[] = [];
    for (const target of targets) {
      this.#intents.delete(target);
      if (!this.#repairs.has(target) && this.#repairs.size >= repairsMax) {
        dropped.push(target);
        continue;
      }
      if (!this.#repairs.has(target)) this.#repairs.set(target, { cause, sinceMs });
      added.push(target);
    }
    // Replication finds the changes of these dropped repairs later.
    this.#dropped += dropped.length;
    if (dropped.length > 0) this.#countDropped(dropped.length);
    this.#storeRepairs(added);
    this.#forget(dropped);
    this.#onRepair();
  }

  /** Ends a repair that was made. */
  repaired(target: WriteTarget): void {
    this.#repairs.delete(target);
    if (this.#intents.get(target) !== 'written') this.#forget([target]);
  }

  #storeRepairs(targets: readonly WriteTarget[]): void {
    const puts = targets.flatMap((target) => {
      const repair = this.#repairs.get(target);
      return repair === undefined ? [] : [put(target, repair)];
    });
    if (puts.length > 0) this.#propose({ puts });
  }

  #forget(targets: readonly WriteTarget[]): void {
    if (targets.length === 0) return;
    this.#propose({ deletes: targets.map((key) => ({ kind: Kind.openDualWrite, key })) });
  }

  /** Nobody waits for the change. If it is lost, replication still finds the write. */
  #propose(change: Partial<Pick<LocalCommand, 'puts' | 'deletes'>>): void {
    this.#gateway
      .propose({ kind: 'local', puts: [], deletes: [], catalog: [], ...change })
      .catch(() => undefined);
  }
}

function put(target: WriteTarget, entry: StoredEntry): LocalCommand['puts'][number] {
  return { kind: Kind.openDualWrite, key: target, value: encodeValue(entry) };
}
