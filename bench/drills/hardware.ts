import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Rng } from '../../test/sim/lib/rng.ts';
import type { Machine } from '../../test/support/reference/machine.ts';

// Faults of a machine's disk, processor and clock. Those of disk and processor are the same for Grapevine and for Consul.

/** Removes a fault. */
export type Repair = () => void | Promise<void>;

const diskBytes = 2 ** 30;

/** Gives the machine a data directory that `fillDisk` can fill. */
export function mountSmallDisk({ dataDir }: Machine): void {
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes}`, 'disk', dataDir]);
}

export function fillDisk({ dataDir }: Machine): Repair {
  const resize = (bytes: number): void =>
    void execFileSync('mount', ['-o', `remount,size=${bytes}`, dataDir]);
  const { blocks, bfree, bsize } = statfsSync(dataDir);
  // The agent writes meanwhile, and a disk cannot shrink below what it holds. So a file takes the rest.
  resize((blocks - bfree) * bsize + 2 ** 22);
  try {
    writeFileSync(join(dataDir, 'filler'), Buffer.alloc(2 ** 23));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  }
  return () => resize(diskBytes);
}

/** Each flush of the machine's agent waits this long in the kernel, or until the repair. */
export async function delayFlushes(machine: Machine, ms: number): Promise<Repair> {
  const calls = 'fsync,fdatasync';
  const tracer = spawn(
    'strace',
    [
      '-f',
      '-o/dev/null',
      `-etrace=${calls}`,
      `-einject=${calls}:delay_enter=${ms}ms`,
      `-p${machine.process.pid}`,
    ],
    { stdio: ['ignore', 'ignore', 'pipe'] },
  );
  const exited = once(tracer, 'exit');
  const [said] = (await once(tracer.stderr, 'data')) as [Buffer];
  if (!said.includes('attached')) throw new Error(String(said));
  return async () => {
    tracer.kill('SIGKILL');
    await exited;
  };
}

/** Flips one bit of `text` in every file of a stopped agent that holds it: `1` becomes `9`. */
export function flipBit({ dataDir, name }: Machine, text: `${string}1`): void {
  let flipped = 0;
  for (const entry of readdirSync(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = join(entry.parentPath, entry.name);
    const bytes = readFileSync(file);
    const before = flipped;
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at)) {
      bytes.write('9', at + text.length - 1);
      flipped += 1;
    }
    if (flipped > before) writeFileSync(file, bytes);
  }
  if (flipped === 0) throw new Error(`no file of ${name} holds "${text}"`);
}

/** As a container far beyond its CPU quota: the agent runs for 0.1 s, then stands still for 0.2 to 1.2 s. */
export function starve(machine: Machine): Repair {
  const rng = new Rng(machine.name);
  const over = new AbortController();
  const throttling = (async (): Promise<void> => {
    while (!over.signal.aborted) {
      machine.signal('SIGSTOP');
      await sleep(rng.pick([200, 400, 600, 900, 1200]));
      machine.signal('SIGCONT');
      await sleep(100);
    }
  })();
  return () => {
    over.abort();
    return throttling;
  };
}

/** Lets `shiftClock` work at a gateway that has not started yet. */
export function installClock(machine: Machine): void {
  machine.env['NODE_OPTIONS'] = `--require=${join(import.meta.dirname, 'shifted-clock.cjs')}`;
  machine.write('clock-offset', '0');
}

export function shiftClock(machine: Machine, ms: number): Repair {
  machine.write('clock-offset', String(ms));
  return () => machine.write('clock-offset', '0');
}
