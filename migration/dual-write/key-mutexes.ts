import type { WriteTarget } from '../consul/rules/write-target.ts';

/** Writes of one target that may wait for each other. The value is an estimate. */
const waitingMax = 256;

/** One mutex for each target of a write. Waiters get it in the order of their arrival. */
export class KeyMutexes {
  readonly #queues = new Map<WriteTarget, { waiting: number; tail: Promise<void> }>();

  /** Whether somebody has one of the targets. */
  isTaken(targets: readonly WriteTarget[]): boolean {
    return targets.some((target) => this.#queues.has(target));
  }

  /** Whether somebody waits for one of the targets. */
  isAwaited(targets: readonly WriteTarget[]): boolean {
    return targets.some((target) => (this.#queues.get(target)?.waiting ?? 0) > 1);
  }

  /**
   * Resolves to a release function once all targets are free. Undefined: too many writes wait for one of them. A caller joins the
   * queues of all its targets at once, so two callers cannot deadlock.
   */
  take(targets: readonly WriteTarget[]): Promise<() => void> | undefined {
    const all = [...new Set(targets)];
    if (all.some((target) => (this.#queues.get(target)?.waiting ?? 0) > waitingMax)) return undefined;
    let release: () => void = () => undefined;
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    const before = all.map((target) => {
      const queue = this.#queues.get(target) ?? { waiting: 0, tail: Promise.resolve() };
      const ahead = queue.tail;
      queue.waiting += 1;
      queue.tail = ahead.then(() => released);
      this.#queues.set(target, queue);
      return ahead;
    });
    return Promise.all(before).then(() => () => {
      release();
      for (const target of all) {
        const queue = this.#queues.get(target);
        if (queue === undefined) continue;
        queue.waiting -= 1;
        if (queue.waiting === 0) this.#queues.delete(target);
      }
    });
  }
}
