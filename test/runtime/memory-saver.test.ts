import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

/** Makes objects of which many live on for a while, as under load, and then does nothing. Prints MiB. */
const loadAndRest = `
import { getHeapSpaceStatistics } from 'node:v8';
import { saveMemory } from '${join(projectRoot(), 'src/runtime/memory-saver.ts')}';
if (process.argv.includes('saving')) saveMemory(200);
const turn = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const mib = (bytes) => Math.round(bytes / 1024 / 1024);
const recent = [];
const size = () => mib(getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size);
async function load() {
  for (let i = 0; i < 400; i++) {
    recent[i % 100] = Array.from({ length: 5000 }, (_, n) => ({ n }));
    await turn(0);
  }
  recent.length = 0;
  return size();
}
const newSpace = await load();
await turn(1500);
const left = mib(process.memoryUsage().heapUsed);
// As V8 does by itself after half a minute of rest.
gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
console.log(JSON.stringify({ newSpace, left, shrunk: size(), again: await load() }));
`;

type Measured = Record<'newSpace' | 'left' | 'shrunk' | 'again', number>;

async function measure(...args: readonly string[]): Promise<Measured> {
  const flags = ['--expose-gc', '--import', 'tsx', '--input-type=module', '-e', loadAndRest];
  const ran = await runCommand(process.execPath, [...flags, ...args], { cwd: projectRoot() });
  if (ran.code !== 0) throw new Error(ran.stderr);
  return JSON.parse(ran.stdout) as Measured;
}

test('a process takes less for new objects, and gives up what it does not need once it rests', async () => {
  const [saving, plain] = [await measure('saving'), await measure()];
  expect(plain.newSpace).toBeGreaterThan(16);
  expect(saving.newSpace).toBeLessThan(plain.newSpace);
  expect(saving.left).toBeLessThan(plain.left / 2);
});

test('the space for new objects grows again after V8 has shrunk it', async () => {
  const { newSpace, shrunk, again } = await measure('saving');
  expect(shrunk).toBeLessThan(newSpace / 2);
  expect(again).toBeGreaterThanOrEqual(16);
});
