/** Work that may pause at each `yield`, and ends with a result. */
export type Steps<T> = Generator<void, T, void>;

/** Does all of the work without a pause. */
export function atOnce<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
