import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod/mini';
import type { ClientCounts } from '../../compat/incident/clients/client-counts.ts';
import { savedUsageForm } from '../../compat/incident/clients/saved-usage.ts';
import { replaceFile } from '../../migration/report/files/replace-file.ts';
import type { Log } from '../../src/io/host/logging.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';

const fileForm = z.object({ savedMs: z.number(), usage: savedUsageForm });
const saveEveryMs = 60_000;

/**
 * Keeps the uses of keys over restarts, since `migrate zones` rests on them and `swap -finish` restarts every server. A crash
 * loses the last minute. The file is only evidence, so no failure of it stops the gateway.
 */
export function keepUsage(
  counts: ClientCounts,
  dataDir: string,
  clock: Clock,
  log: Log,
): Pick<Task, 'start' | 'stop'> {
  const file = join(dataDir, 'usage.json');
  try {
    const { savedMs, usage } = fileForm.parse(JSON.parse(readFileSync(file, 'utf8')));
    counts.restore(usage, Math.max(0, Date.now() - savedMs));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
      log.warn(`cannot read ${file}, so "grapevine migrate zones" will know only the requests from now on`);
  }
  const save = async (): Promise<void> => {
    const usage = counts.saved();
    if (usage.rows.length > 0) await replaceFile(file, JSON.stringify({ savedMs: Date.now(), usage }));
  };
  const onProblem = (problem: string): void =>
    log.warn(`cannot write ${file}: ${problem}: check space, ownership and permissions of data_dir`);
  const task = new Task(clock, {
    retryMs: saveEveryMs,
    round: () => save().then(() => saveEveryMs),
    onProblem,
  });
  return {
    start: task.start,
    stop: () =>
      task
        .stop()
        .then(save)
        .catch((error: unknown) => onProblem(errorText(error))),
  };
}
