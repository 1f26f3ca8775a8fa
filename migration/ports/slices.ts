import type { Steps } from '../../src/kernel/steps.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';

// Deprecated: call the scheduler directly. This file goes with its last user.

export const namesAtOnce = 1024;

const task = 'migrating';

export const nextTurn = (): Promise<void> => scheduler.nextTurn();

export async function stepByStep<T>(steps: Steps<T>): Promise<T> {
  return scheduler.run(task, steps);
}
