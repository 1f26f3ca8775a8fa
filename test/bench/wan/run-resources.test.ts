import { once } from 'node:events';
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { openRunResources } from '../../../bench/wan/run-resources.ts';
import { must } from '../../../src/kernel/assert.ts';

test('a run that ends also ends its processes and removes its directory', async () => {
  const resources = await openRunResources();
  const child = resources.spawn('sleep', ['300'], { stdio: 'ignore' });
  const ended = once(child, 'exit');
  await resources.close();
  expect(await ended).toEqual([null, 'SIGTERM']);
  expect(existsSync(resources.place)).toBe(false);
});

test('a run removes what an earlier run has left, and nothing of a run that goes on', async () => {
  const first = await openRunResources();
  // The name has the id of this process with another start time, as if the id had been reused.
  const left = join(tmpdir(), `grapevine-wan-${process.pid}-1-left`);
  mkdirSync(left);
  try {
    const idle = ['-e', 'console.log(); setTimeout(() => {}, 60_000)', join(left, 'data')];
    const other = first.spawn(process.execPath, idle, { stdio: 'pipe' });
    const ended = once(other, 'exit');
    // A process that has only just been started shows no arguments yet.
    await once(must(other.stdout), 'data');
    const second = await openRunResources();
    // It was recognised by the directory in its arguments.
    expect(await ended).toEqual([null, 'SIGKILL']);
    expect(existsSync(left)).toBe(false);
    expect(existsSync(first.place)).toBe(true);
    await second.close();
  } finally {
    rmSync(left, { recursive: true, force: true });
    await first.close();
  }
});
