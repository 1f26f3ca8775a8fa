import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { argumentsOf, processIds, signal } from '../../migration/swap/processes.ts';

/** The placeholders that run from this data directory. */
export function placeholdersIn(dataDir: string): readonly number[] {
  const directory = join(realpathSync(dataDir), 'placeholder/');
  return processIds().filter((pid) => argumentsOf(pid)[0]?.startsWith(directory));
}

/** A placeholder outlives its light agent by some seconds, in which the next test may want its port. */
export function killPlaceholders(dataDir: string): void {
  if (!existsSync(join(dataDir, 'placeholder'))) return;
  for (const pid of placeholdersIn(dataDir)) signal(pid, 'SIGKILL');
}
