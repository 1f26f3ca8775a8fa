import { Slots } from '../../src/kernel/slots.ts';

const readsAtOnce = 16;

/** Bounds how many leaves and services are in memory at once. Thousands of watches may wake together. */
export class ReadSlots {
  readonly #all = new Slots(readsAtOnce);
  /** Changes queue here first. On a busy gateway their queue is always long, and a copy would never end behind it. */
  readonly #changes = new Slots(readsAtOnce);

  /** As `Slots.run`. `isFirst`: the part has no reading yet, so nothing follows its changes. */
  run<T>(isFirst: boolean, read: () => Promise<T>, signal: AbortSignal): Promise<T | undefined> {
    const inSlot = (): Promise<T | undefined> => this.#all.run(read, signal);
    return isFirst ? inSlot() : this.#changes.run(inSlot, signal);
  }
}
