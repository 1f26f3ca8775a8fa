/** Work that may pause at each `yield`, and ends with a result. */
export type Steps<T> = Generator<void, T, void>;

/** Does all of the work without a pause. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** One step for every `size` items. */
export function* eachInSlices<T>(items: Iterable<T>, size: number, use: (item: T) => void): Steps<void> {
  let count = 0;
  for (const item of items) {
    if (count > 0 && count % size === 0) yield;
    count += 1;
    use(item);
  }
}
