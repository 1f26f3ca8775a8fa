/** What may be found under a key in the end; null: no such key. */
type Value = string | null;

interface KeyState {
  /** The value that was acknowledged last. */
  acknowledged: Value;
  /** Values of writes whose outcome no client was told. */
  possible: Value[];
}

interface CounterState {
  acknowledged: number;
  /** Increments whose outcome no client was told. */
  unknown: number;
  /** The numbers that were acknowledged: each must be given out once. */
  given: Set<number>;
}

/** What had been acknowledged at one moment. */
export interface WriteSnapshot {
  readonly keys: ReadonlyMap<string, Readonly<KeyState>>;
  readonly counters: ReadonlyMap<string, Readonly<CounterState>>;
}

/** One write that is under way: exactly one of these is called when it ends. */
export interface PendingWrite {
  /** False: data was being restored meanwhile, so the acknowledgement proves nothing. */
  acknowledged(): boolean;
  refused(): void;
  unknown(): void;
}

const problemsMax = 20;

/**
 * Records every write of the clients of a test and what they were told. From that it judges the state in the end, without
 * knowing how it came about.
 */
export class WriteRecord {
  readonly problems: string[] = [];
  readonly #keys = new Map<string, KeyState>();
  readonly #counters = new Map<string, CounterState>();
  /** Values that were written during the present restore. */
  readonly #duringRestore = new Map<string, Value[]>();
  #restores = 0;
  #isRestored: (key: string) => boolean = () => true;

  /** Rises when a restore of older data begins, and when it ends: odd while one is under way. */
  get restores(): number {
    return this.#restores;
  }

  /** What is acknowledged now, for `endRestore`. */
  snapshot(): WriteSnapshot {
    const copyKey = ({ acknowledged, possible }: KeyState): KeyState => ({
      acknowledged,
      possible: [...possible],
    });
    const copyCounter = (state: CounterState): CounterState => ({ ...state, given: new Set(state.given) });
    return {
      keys: new Map([...this.#keys].map(([key, state]) => [key, copyKey(state)])),
      counters: new Map([...this.#counters].map(([key, state]) => [key, copyCounter(state)])),
    };
  }

  /** Older data begins to replace that of these keys: a write may now come before or after it is replaced. */
  beginRestore(isRestored: (key: string) => boolean = () => true): void {
    this.#restores += 1;
    this.#isRestored = isRestored;
  }

  /** The data is that of a snapshot now, or of writes during the restore: what was written in between is lost on purpose. */
  endRestore({ keys, counters }: WriteSnapshot): void {
    this.#restores += 1;
    for (const [key, state] of this.#keys) {
      if (!this.#isRestored(key)) continue;
      const then = keys.get(key);
      state.acknowledged = then?.acknowledged ?? null;
      state.possible = [...(then?.possible ?? []), ...(this.#duringRestore.get(key) ?? [])];
    }
    for (const [key, state] of this.#counters) {
      if (!this.#isRestored(key)) continue;
      const then = counters.get(key);
      state.acknowledged = then?.acknowledged ?? 0;
      state.unknown = (then?.unknown ?? 0) + (this.#duringRestore.get(key)?.length ?? 0);
      state.given = new Set(then?.given);
    }
    this.#duringRestore.clear();
  }

  /** How many keys were written. */
  get size(): number {
    return this.#keys.size;
  }

  problem(text: string): void {
    if (this.problems.length < problemsMax) this.problems.push(text);
  }

  /** Begins a write. Each key has one client that writes it, and that waits for the answer before its next write. */
  begin(key: string, value: Value): PendingWrite {
    const state = this.#keys.get(key) ?? { acknowledged: null, possible: [] };
    this.#keys.set(key, state);
    const began = this.#restores;
    const unknown = (): void => {
      state.possible.push(value);
      this.#noteDuringRestore(key, value);
    };
    return {
      acknowledged: () => {
        const isProof = !this.#isRestored(key) || (this.#restores === began && began % 2 === 0);
        if (isProof) state.acknowledged = value;
        else unknown();
        return isProof;
      },
      refused: () => {},
      unknown,
    };
  }

  /** Begins an increment of a counter to `next`. Answers how to tell what became of it. */
  increment(key: string, next: number): (outcome: 'applied' | 'not-applied' | 'unknown') => void {
    const state = this.#counters.get(key) ?? { acknowledged: 0, unknown: 0, given: new Set() };
    this.#counters.set(key, state);
    const began = this.#restores;
    return (outcome) => {
      if (outcome === 'not-applied') return;
      const isProof = !this.#isRestored(key) || (this.#restores === began && began % 2 === 0);
      if (outcome === 'unknown' || !isProof) {
        state.unknown += 1;
        this.#noteDuringRestore(key, String(next));
        return;
      }
      if (state.given.has(next)) this.problem(`${key} was counted to ${next} twice`);
      state.given.add(next);
      state.acknowledged += 1;
    };
  }

  #noteDuringRestore(key: string, value: Value): void {
    if (this.#restores % 2 === 0) return;
    const values = this.#duringRestore.get(key) ?? [];
    this.#duringRestore.set(key, values);
    values.push(value);
  }

  /** Judges a consistent read of a key of which no write is under way. */
  read(where: string, key: string, seen: Value): void {
    const wrong = this.#wrong(where, key, seen);
    if (wrong !== undefined) this.problem(wrong);
  }

  #wrong(where: string, key: string, seen: Value): string | undefined {
    const { acknowledged = null, possible = [] } = this.#keys.get(key) ?? {};
    if (seen === acknowledged || possible.includes(seen)) return undefined;
    const allowed = [acknowledged, ...possible].map((value) => JSON.stringify(value)).join(' or ');
    return `${where}: ${key} is ${JSON.stringify(seen)}, must be ${allowed}`;
  }

  /** Judges a reading of all keys that clients wrote. `where`: names the reader. Answers what is wrong. */
  judge(where: string, found: ReadonlyMap<string, string>): readonly string[] {
    const wrong = [...this.#keys.keys()].flatMap(
      (key) => this.#wrong(where, key, found.get(key) ?? null) ?? [],
    );
    for (const [key, { acknowledged, unknown }] of this.#counters) {
      const seen = Number(found.get(key) ?? 0);
      if (seen < acknowledged || seen > acknowledged + unknown) {
        wrong.push(
          `${where}: ${key} is ${seen}, counted ${acknowledged} times, and perhaps ${unknown} times more`,
        );
      }
    }
    for (const key of found.keys()) {
      if (key.includes('/own/') && !this.#keys.has(key)) wrong.push(`${where}: ${key} was never written`);
    }
    for (const [key, value] of found) {
      const [, group] = /^(.*\/group\/\d+\/)a$/.exec(key) ?? [];
      if (group === undefined) continue;
      const isWhole = ['b', 'c'].every((name) => found.get(`${group}${name}`) === value);
      if (!isWhole) wrong.push(`${where}: ${group} is torn`);
    }
    return wrong.slice(0, problemsMax);
  }
}
