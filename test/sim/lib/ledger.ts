import type { Row } from '../../../src/state/store.ts';

/** A register as its writer committed it. */
export interface Accepted {
  readonly gateway: string;
  readonly nodeId: string;
  readonly origin: string;
  readonly seq: number;
  readonly row: Row;
  readonly atMs: number;
  /** The writer's disk was restored to a state from before, and no other gateway may have had it. */
  perhapsLost: boolean;
}

/**
 * All writes that gateways accepted, in the order of true time. The expected state follows from them. The class shares
 * no code with the gateways, so it compares versions itself.
 */
export class Ledger {
  readonly accepted: Accepted[] = [];
  /** By origin: when each entry was committed. Index 0 is seq 1. */
  readonly #times = new Map<string, number[]>();
  readonly #originsOf = new Map<string, Set<string>>();
  readonly #entries = new Map<string, Row[]>();

  add(accepted: Omit<Accepted, 'perhapsLost'>): void {
    this.accepted.push({ ...accepted, perhapsLost: false });
    const { origin, seq, atMs, nodeId } = accepted;
    const times = this.#times.get(origin) ?? [];
    times[seq - 1] ??= atMs;
    this.#times.set(origin, times);
    const origins = this.#originsOf.get(nodeId) ?? new Set<string>();
    origins.add(origin);
    this.#originsOf.set(nodeId, origins);
    const dot = `${origin} ${seq}`;
    this.#entries.set(dot, [...(this.#entries.get(dot) ?? []), accepted.row]);
  }

  /** All registers of one log entry. */
  entry(origin: string, seq: number): readonly Row[] {
    return this.#entries.get(`${origin} ${seq}`) ?? [];
  }

  /** All origins of a gateway. */
  originsOf(nodeId: string): ReadonlySet<string> {
    return this.#originsOf.get(nodeId) ?? new Set();
  }

  /** The last entry with registers that an origin's log had at a time. */
  headAt(origin: string, atMs: number): number {
    const times = this.#times.get(origin) ?? [];
    let head = times.length;
    while (head > 0 && (times[head - 1] ?? Infinity) > atMs) head -= 1;
    return head;
  }

  /** A gateway's disk was restored. `headOnDisk`: how far it has the gateway's own logs now. */
  restored(nodeId: string, headOnDisk: (origin: string) => number): void {
    for (const each of this.accepted) {
      if (each.nodeId === nodeId && each.seq > headOnDisk(each.origin)) each.perhapsLost = true;
    }
  }

  /** The greatest version of each register among the writes that count, by name; tombstones included. */
  fold(counts: (accepted: Accepted) => boolean): ReadonlyMap<string, Row> {
    const result = new Map<string, Row>();
    for (const each of this.accepted) {
      if (!counts(each)) continue;
      const name = registerName(each.row);
      const held = result.get(name);
      if (held === undefined || isAbove(each.row, held)) result.set(name, each.row);
    }
    return result;
  }
}

export function registerName({ kind, key }: { readonly kind: number; readonly key: string }): string {
  return `${kind}/${key}`;
}

/** Whether `a` wins over `b`: by term, then timeline, then stamp, then bytes, where a tombstone is the least. */
export function isAbove(a: Row, b: Row): boolean {
  for (const field of ['term', 'timeline', 'stamp'] as const) {
    if (a[field] !== b[field]) return a[field] > b[field];
  }
  if (a.value === null || b.value === null) return a.value !== null && b.value === null;
  return Buffer.compare(a.value, b.value) > 0;
}

export function sameVersionAndBytes(a: Row, b: Row): boolean {
  if (a.term !== b.term || a.timeline !== b.timeline || a.stamp !== b.stamp) return false;
  return a.value === null || b.value === null ? a.value === b.value : Buffer.compare(a.value, b.value) === 0;
}

export function rowText({ kind, key, term, timeline, stamp, value, seq }: Row): string {
  const content =
    value === null
      ? 'deleted'
      : Buffer.from(value)
          .toString('latin1')
          .replaceAll(/[^ -~]+/g, '.');
  return `${kind}/${JSON.stringify(key)} ${term}.${timeline}.${stamp} seq ${seq} ${content}`;
}
