/** Work that may pause at each `yield`, and ends with a result. A step handles one item; the `Scheduler` decides when to pause. */
export type Steps<T> = Generator<void, T, void>;

/** Does all of the work without a pause. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

export function* forEach<T>(items: Iterable<T>, use: (item: T) => void): Steps<void> {
  for (const item of items) {
    use(item);
    yield;
  }
}

export function* mapEach<T, U>(items: Iterable<T>, map: (item: T) => U): Steps<U[]> {
  const mapped: U[] = [];
  yield* forEach(items, (item) => mapped.push(map(item)));
  return mapped;
}

export function* filterEach<T>(items: Iterable<T>, isKept: (item: T) => boolean): Steps<T[]> {
  const kept: T[] = [];
  yield* forEach(items, (item) => isKept(item) && kept.push(item));
  return kept;
}
