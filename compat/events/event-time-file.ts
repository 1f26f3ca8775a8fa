import { closeSync, constants, openSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { KeptTime } from './event-log.ts';

/** Keeps the Lamport time of events across restarts. Undefined: the agent has no data directory. */
export function eventTimeFile(
  { dataDir, stateInMemory }: Pick<AgentConfig, 'dataDir' | 'stateInMemory'>,
  log: Pick<Logger, 'warn'>,
): KeptTime | undefined {
  if (stateInMemory || dataDir === undefined) return undefined;
  const file = join(dataDir, 'event-time');
  let hasWarned = false;
  const warn = (error: unknown): void => {
    if (!hasWarned) log.warn({ why: errorText(error) }, 'the LTime of events may start again at a restart');
    hasWarned = true;
  };
  return {
    read: () => {
      try {
        const time = Number(readFileSync(file, 'utf8'));
        return Number.isSafeInteger(time) ? time : 0;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') warn(error);
        return 0;
      }
    },
    write: (time) => {
      try {
        // In place, so that a crash never leaves it empty, and a full disk does not matter.
        const descriptor = openSync(file, constants.O_WRONLY | constants.O_CREAT, 0o600);
        try {
          writeSync(descriptor, String(time).padEnd(20));
        } finally {
          closeSync(descriptor);
        }
      } catch (error) {
        warn(error);
      }
    },
  };
}
