import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';
import { spawnGateway, untilServing, type Spawned } from './spawned.ts';

// Large commands in a real process: what waiting clients see of them, and what a crash leaves.

const keys = 6400;
let ports: PortBlock;
let dataDir: string;
let gateway: Spawned;

async function start(): Promise<void> {
  gateway = spawnGateway({ dataDir, ports });
  await untilServing(gateway);
}

const ask = (path: string, init?: RequestInit): Promise<Response> => fetch(`${gateway.url}/v1/${path}`, init);
const deleteTree = (): Promise<Response> => ask('kv/app/tree/?recurse', { method: 'DELETE' });

async function count(): Promise<number> {
  const answer = await ask('kv/app/tree/?keys');
  return answer.status === 404 ? 0 : ((await answer.json()) as unknown[]).length;
}

beforeEach(async () => {
  ports = await takePortBlock();
  dataDir = mkdtempSync(join(tmpdir(), 'grapevine-test-large-changes-'));
  await start();
  for (let from = 0; from < keys; from += 64) {
    const ops = Array.from({ length: 64 }, (_, i) => ({ KV: { Verb: 'set', Key: `app/tree/${from + i}` } }));
    await (await ask('txn', { method: 'PUT', body: JSON.stringify(ops) })).text();
  }
});
afterEach(async () => {
  await gateway.kill();
  await ports.release();
  rmSync(dataDir, { recursive: true, force: true });
});

test('the deletion of a large tree wakes the watchers of a key in it, of a branch and of all above it', async () => {
  const waiting = [];
  for (const path of ['app/tree/1?', 'app/tree/10?recurse&', 'app/?recurse&', '?keys&']) {
    const first = await ask(`kv/${path}`);
    await first.text();
    waiting.push(ask(`kv/${path}index=${first.headers.get('x-consul-index')}`));
  }
  await deleteTree();
  const answers = await Promise.all(waiting);
  expect(answers.map(({ status }) => status)).toEqual([404, 404, 404, 200]);
  expect(await answers[3]?.json()).toEqual([]);
});

test('a gateway that is killed in a deletion or a restore has all of it or nothing, and all that it acknowledged', async () => {
  const body = await (await ask('snapshot')).arrayBuffer();
  for (const afterMs of [40, 80, 120, 160, 200, 260, undefined, 100, 160, 220, undefined]) {
    const before = await count();
    const isAcknowledged = (before === 0 ? ask('snapshot', { method: 'PUT', body }) : deleteTree()).then(
      ({ ok }) => ok,
      () => false,
    );
    await (afterMs === undefined ? isAcknowledged : sleep(afterMs));
    await gateway.kill();
    const allowed = (await isAcknowledged) || afterMs === undefined ? [keys - before] : [0, keys];
    await start();
    expect(allowed).toContain(await count());
  }
});

test('another thread than the one that serves writes a large change to the disk', async () => {
  const written = (of: string): number =>
    Number(/wchar: (\d+)/.exec(readFileSync(`/proc/${of}/io`, 'utf8'))?.[1]);
  const byOthers = (): number => written(`${gateway.pid}`) - written(`${gateway.pid}/task/${gateway.pid}`);
  const before = byOthers();
  await deleteTree();
  expect(byOthers() - before).toBeGreaterThan(keys * 50);
});
