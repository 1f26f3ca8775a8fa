import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { FleetClient } from '../../test/support/fleet-client.ts';
import { faultMs, log } from './drill.ts';
import type { LoadOrder } from './loads.ts';

/** The 10,000 keys that the loads read. Their list has 3 MB. */
export async function storeLargePrefix(api: FleetClient): Promise<void> {
  for (let folder = 0; folder < 200; folder++) {
    const operations = Array.from({ length: 50 }, (_, n) => ({
      KV: { Verb: 'set', Key: `eu/large/${folder}/${n}`, Value: btoa(randomUUID().repeat(4)) },
    }));
    await api.json('/v1/txn', operations);
  }
}

/** What the slow readers fetch. Its list has 12 MB, which no socket's buffer holds. */
export async function storeFiles(api: FleetClient): Promise<void> {
  for (let n = 0; n < 36; n++) await api.putKey(`eu/files/${n}`, randomUUID().repeat(7000));
}

/** The load lasts as long as most faults. */
export async function runLoad(order: Omit<LoadOrder, 'ms'>): Promise<void> {
  const program = join(import.meta.dirname, 'loads.ts');
  const args = [...process.execArgv, program, JSON.stringify({ ...order, ms: faultMs })];
  log(`the load's responses: ${(await promisify(execFile)(process.execPath, args)).stdout}`);
}
