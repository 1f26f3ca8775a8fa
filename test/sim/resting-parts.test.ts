import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { readReplica } from './lib/clients.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { Site } from './lib/site.ts';

// Replication rests a part that the gateways' own writes keep waking. All times are the simulator's.

const [busyKey, neighbour, quietKey] = [`${prefix}a/busy`, `${prefix}a/1`, `${prefix}b/1`];

/** With enough keys for two leaves, and so for a scan of names. */
function withLeaves(script: (scene: Scene) => Promise<void>): Promise<unknown> {
  return play(async (scene) => {
    const { fleet, owner, pass } = scene;
    fleet.migration.links.hasOrdinaryTokens = true;
    for (let page = 0; page < 32; page++) {
      const ops = Array.from({ length: 50 }, (_, n) => ({
        KV: { Verb: 'set', Key: `${prefix}${page % 4 === 0 ? 'a' : 'bcd'[page % 3]}/${50 * page + n}` },
      }));
      must(fleet.migration.process(owner)).request('PUT', '/v1/txn', JSON.stringify(ops), () => {});
    }
    await pass(8000);
    await script(scene);
  });
}

function writeBusyKey({ fleet, other }: Scene): void {
  must(fleet.migration.process(other)).request('PUT', `/v1/kv/${busyKey}`, `${fleet.nowMs}`, () => {});
}

/** Returns a function that stops it. */
function every({ fleet }: Scene, ms: number, work: () => void): () => void {
  let isStopped = false;
  const next = (): void => {
    if (isStopped) return;
    work();
    fleet.queue.after(ms, next);
  };
  next();
  return () => void (isStopped = true);
}

async function arrivalMs({ fleet, other, pass }: Scene, key: string): Promise<number> {
  const startMs = fleet.nowMs;
  fleet.migration.source.put(key, `direct ${startMs}`);
  while (readReplica(other, key).value !== `direct ${startMs}` && fleet.nowMs < startMs + 5000) await pass(5);
  return fleet.nowMs - startMs;
}

test('a direct write waits only in a part that the gateways keep writing, for a second at most, which counts as lag', async () => {
  await withLeaves(async (scene) => {
    for (const name of ['x', 'y', 'z']) {
      expect(await arrivalMs(scene, `${prefix}${name}/new`)).toBeLessThan(100);
      await scene.pass(300);
    }
    const stop = every(scene, 100, () => writeBusyKey(scene));
    const lags: number[] = [];
    while (lags.length < 40) {
      const { detail } = await new Site(scene).gate('mirror-lag', 'cutover');
      lags.push(Number(/is (\d+) ms behind/.exec(detail)?.[1]));
      await scene.pass(70);
    }
    expect(Math.max(...lags)).toBeGreaterThan(800);
    expect(Math.max(...lags)).toBeLessThan(1700);
    expect(await arrivalMs(scene, quietKey)).toBeLessThan(100);
    for (let n = 0; n < 4; n++) expect(await arrivalMs(scene, quietKey)).toBeLessThan(250);
    for (const key of [neighbour, neighbour, `${prefix}w/new`])
      expect(await arrivalMs(scene, key)).toBeLessThan(1100);
    // The program that writes directly is known by now, so its part rests no more.
    await scene.pass(4000);
    for (let n = 0; n < 4; n++) expect(await arrivalMs(scene, neighbour)).toBeLessThan(250);
    stop();
  });
});

test.each([
  ['ten times as often', 100, 50],
  ['right after each of its writes', 1000, 25],
])(
  'a program that bypasses the gateways is found, although they write its key %s',
  async (_, everyMs, afterMs) => {
    await withLeaves(async (scene) => {
      const { fleet, pass } = scene;
      const bypassGate = async (): Promise<string> =>
        (await new Site(scene).gate('report-bypass-writes', 'cutover')).state;
      const stopOwn = every(scene, everyMs, () => writeBusyKey(scene));
      await pass(4000);
      expect(await bypassGate()).not.toBe('red');
      stopOwn();
      const stopDirect = every(scene, 1000, () =>
        fleet.migration.source.put(busyKey, `direct ${fleet.nowMs}`),
      );
      await pass(afterMs);
      const stopAgain = every(scene, everyMs, () => writeBusyKey(scene));
      await pass(30_000);
      expect(await bypassGate()).toBe('red');
      for (const stop of [stopDirect, stopAgain]) stop();
    });
  },
);

test('a cutover has the direct write that a resting part has not read yet', async () => {
  await withLeaves(async (scene) => {
    const stop = every(scene, 100, () => writeBusyKey(scene));
    await scene.pass(2000);
    await arrivalMs(scene, neighbour);
    await scene.pass(200);
    scene.fleet.migration.source.put(neighbour, 'last');
    await new Site(scene).step('cutover');
    stop();
    expect(readReplica(scene.owner, neighbour).value).toBe('last');
  });
});
