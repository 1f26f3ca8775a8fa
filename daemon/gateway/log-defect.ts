import { shortageOf } from '../../src/io/host/shortage.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { sourceStack } from './source-stack.ts';

/** Logs an unexpected error with its stack. A shortage of the machine is no defect, and gets one line that says what to do. */
export function logDefect(log: Log, where: string, error: unknown, facts: object = {}): void {
  const shortage = shortageOf(error);
  if (shortage !== undefined) log.warn(facts, `failure ${where}: ${shortage}`);
  else log.error({ err: error, ...facts, stack: sourceStack(error) }, `defect ${where}`);
}
