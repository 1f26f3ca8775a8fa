import { filterEach, mapEach, type Steps } from '../../src/kernel/steps.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';

// Deprecated: call the scheduler directly. This file goes with its last user.

export const [entriesAtOnce, namesAtOnce] = [128, 1024];

const task = 'migrating';

export const nextTurn = (): Promise<void> => scheduler.nextTurn();

export async function stepByStep<T>(steps: Steps<T>): Promise<T> {
  return scheduler.run(task, steps);
}

export async function* inSlices<T>(items: readonly T[], size = entriesAtOnce): AsyncGenerator<readonly T[]> {
  for (let at = 0; at < items.length; at += size) {
    if (at > 0) await scheduler.pause();
    yield items.slice(at, at + size);
  }
}

export function mapInSlices<T, U>(items: readonly T[], map: (item: T) => U): Promise<U[]> {
  return stepByStep(mapEach(items, map));
}

export function filterNames(names: readonly string[], isKept: (name: string) => boolean): Promise<string[]> {
  return stepByStep(filterEach(names, isKept));
}
