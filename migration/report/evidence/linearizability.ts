// Checks whether the operations on one key could have happened one at a time. This is Wing and Gong's search with Lowe's
// memory of configurations that were tried. The search is bounded: a history that it cannot decide in time is unknown.

/**
 * An operation of a client. Times are of one monotonic clock. `version` tells states of the key apart. It is undefined for a
 * read that found no key where the version of the deletion is not known.
 */
export type KeyOperation =
  | {
      readonly kind: 'write';
      readonly version: number;
      readonly deleted: boolean;
      readonly startMs: number;
      /** Infinity: it is not known when the write happened, or whether it did. */
      readonly endMs: number;
    }
  | {
      readonly kind: 'read';
      readonly version: number | undefined;
      readonly startMs: number;
      readonly endMs: number;
    };

export type Linearizability = 'yes' | 'no' | 'unknown';

type Write = Extract<KeyOperation, { kind: 'write' }>;

/** Longer histories are not searched. */
export const operationsMax = 64;
export const stepsMax = 20_000;

/** The version of a deletion that was not observed. It may come anywhere in the order. */
const unseenDeletion = -2;

/**
 * Writes that were not observed are assumed where reads need them: a version that no operation wrote was written at some
 * time before its first read ended, and any read that found no key may follow a deletion. So the result is `no` only where
 * the observed operations contradict each other.
 */
export function checkLinearizable(
  seen: readonly KeyOperation[],
  limits: { readonly steps: number } = { steps: stepsMax },
): Linearizability {
  const operations = withUnseenWrites(seen);
  if (operations.length > 2 * operationsMax) return 'unknown';
  const ordered = operations.toSorted((a, b) => a.startMs - b.startMs || a.endMs - b.endMs);
  const must = ordered.filter((each) => Number.isFinite(each.endMs)).length;

  const tried = new Set<string>();
  const done = ordered.map(() => false);
  let steps = 0;

  const search = (state: State, mustDone: number): Linearizability => {
    if (mustDone === must) return 'yes';
    steps += 1;
    if (steps > limits.steps) return 'unknown';
    const configuration = `${state.version}${state.absent}${done.map((each) => (each ? '1' : '0')).join('')}`;
    if (tried.has(configuration)) return 'no';
    tried.add(configuration);
    // An operation may come next only if it began before any of the remaining ones ended.
    let firstEnd = Infinity;
    for (const [at, each] of ordered.entries()) if (!done[at]) firstEnd = Math.min(firstEnd, each.endMs);
    for (const [at, each] of ordered.entries()) {
      if (done[at]) continue;
      if (each.startMs > firstEnd) break;
      const next = stateAfter(each, state);
      if (next === undefined) continue;
      done[at] = true;
      const result = search(next, mustDone + (Number.isFinite(each.endMs) ? 1 : 0));
      done[at] = false;
      if (result !== 'no') return result;
    }
    return 'no';
  };
  return search({ version: -1, absent: undefined }, 0);
}

/** The greatest version so far, and whether the key is absent. Undefined: not known. */
type State = { readonly version: number; readonly absent: boolean | undefined };

/** Undefined: the operation is not possible in this state. Writes happened in the order of their versions. */
function stateAfter(operation: KeyOperation, state: State): State | undefined {
  if (operation.kind === 'write') {
    if (operation.version === unseenDeletion) return { version: state.version, absent: true };
    return operation.version > state.version
      ? { version: operation.version, absent: operation.deleted }
      : undefined;
  }
  if (operation.version === undefined) return state.absent === false ? undefined : { ...state, absent: true };
  // The version may be that of a deletion.
  return state.version === operation.version ? state : undefined;
}

/** The operations, with the writes that reads need and nobody observed. */
function withUnseenWrites(seen: readonly KeyOperation[]): readonly KeyOperation[] {
  const written = new Set(seen.filter((each) => each.kind === 'write').map((each) => each.version));
  const unseen = new Map<number, Write>();
  const deletions: Write[] = [];
  for (const each of seen) {
    if (each.kind !== 'read') continue;
    if (each.version === undefined) {
      // One for each read. A deletion with an open end need not have happened.
      deletions.push({
        kind: 'write',
        version: unseenDeletion,
        deleted: true,
        startMs: -Infinity,
        endMs: Infinity,
      });
      continue;
    }
    if (written.has(each.version)) continue;
    const known = unseen.get(each.version);
    const endMs = Math.min(known?.endMs ?? Infinity, each.endMs);
    unseen.set(each.version, {
      kind: 'write',
      version: each.version,
      deleted: false,
      startMs: -Infinity,
      endMs,
    });
  }
  return [...unseen.values(), ...deletions, ...seen];
}

/**
 * Γ (Golab et al., ICDCS 2014): by how many milliseconds operations would have to be stretched for the history to be
 * atomic. Each version has a span, from the first end to the last start of its operations, which the paper calls its zone.
 * `violations` has one figure for each pair of spans that conflict, and is empty where nothing was out of order.
 */
export function gammaOf(operations: readonly KeyOperation[]): {
  readonly writes: number;
  readonly violations: readonly number[];
} {
  const spans = new Map<number, { first: number; last: number }>();
  for (const each of operations) {
    if (each.version === undefined || !Number.isFinite(each.endMs)) continue;
    const span = spans.get(each.version) ?? { first: Infinity, last: -Infinity };
    span.first = Math.min(span.first, each.endMs);
    span.last = Math.max(span.last, each.startMs);
    spans.set(each.version, span);
  }
  const all = [...spans.values()];
  const violations: number[] = [];
  for (const [at, a] of all.entries()) {
    for (const b of all.slice(at + 1)) {
      const conflict = conflictOf(a, b);
      if (conflict > 0) violations.push(conflict);
    }
  }
  return { writes: all.length, violations };
}

type Span = { readonly first: number; readonly last: number };

function conflictOf(a: Span, b: Span): number {
  const [aForward, bForward] = [a.first < a.last, b.first < b.last];
  if (aForward && bForward) {
    // While the spans overlap both versions would have to be the current one.
    return Math.min(a.last - b.first, b.last - a.first, a.last - a.first, b.last - b.first);
  }
  if (!aForward && !bForward) return 0;
  const [forward, backward] = aForward ? [a, b] : [b, a];
  // A version that was current for a moment between `last` and `first`, while the other was current all that time.
  return Math.min(backward.last - forward.first, forward.last - backward.first);
}
