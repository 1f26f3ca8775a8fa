import { readFileSync } from 'node:fs';
import { until } from './until.ts';

/**
 * Sends SIGSTOP and, on Linux, waits until it has taken effect. One thread of a process receives the signal. Until that thread
 * is scheduled the others keep running, so a Consul on a busy machine may respond to one more request.
 */
export async function freeze(pid: number): Promise<void> {
  process.kill(pid, 'SIGSTOP');
  if (process.platform !== 'linux') return;
  await until(() => /^State:\s+T/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')));
}
