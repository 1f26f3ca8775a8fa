import { systemClock } from '../../src/io/host/clock.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { socketOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { followsConsul } from '../../migration/ports/swapped-server.ts';
import { interruptible } from '../../compat/client/interrupt.ts';
import { until } from '../../src/kernel/clock.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { foundingProblem } from './empty-server.ts';
import { done } from './findings-text.ts';

/** `swap -found`: asks the waiting gateway of this server to found the datacenter (empty-server.ts). @throws StartupError */
export async function askToFound(
  files: ServerFiles,
  { dryRun = false, timeoutMs }: { readonly dryRun?: boolean; readonly timeoutMs: number },
): Promise<number> {
  if (!(await isListening({ path: socketOf(files) })))
    throw new StartupError('the gateway of this server does not run. Start all servers first');
  const record = new SwapRecord(files.gateway);
  if (!record.isWaiting) {
    const isMigrating = followsConsul(record.read() ?? 'joined');
    return done(
      `This server has data${isMigrating ? ', and its migration is under way' : ''}. Nothing was founded.`,
    );
  }
  const problem = foundingProblem(files, record);
  if (problem !== undefined) throw new StartupError(problem);
  if (dryRun) return done('This server waits for a datacenter, and can found one.');
  record.asksToFound = true;
  const isFounded = await interruptible(
    () => 'The servers still found the datacenter once they have met.',
    () => until(systemClock, () => !record.isWaiting, timeoutMs),
  );
  if (isFounded)
    return done(
      'The datacenter is founded, and has no data. Restore a snapshot next (docs/backup-and-restore.md).',
    );
  throw new StartupError(
    `the datacenter is not founded yet. That happens once ${files.gateway.bootstrapExpect || 1} empty servers have met, none of which has Consul's raft/ directory. Their logs say what they wait for`,
  );
}
