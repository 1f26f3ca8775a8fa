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

/** The load lasts as long as most faults. */
export async function runLoad(order: Omit<LoadOrder, 'ms'>): Promise<void> {
  const program = join(import.meta.dirname, 'loads.ts');
  const args = [...process.execArgv, program, JSON.stringify({ ...order, ms: faultMs })];
  log(`the load's responses: ${(await promisify(execFile)(process.execPath, args)).stdout}`);
}
