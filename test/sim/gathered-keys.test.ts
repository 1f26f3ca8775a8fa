import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { play, prefix, type Scene } from './lib/scene.ts';

// After a batch, reverse replication gathers keys for 200 ms. Times are virtual, and a way to Consul takes at most 6 ms.

const [first, second, third] = [`${prefix}first`, `${prefix}second`, `${prefix}third`];

/** Plays a script just after a batch, while two keys wait for the next one. */
function whileGathering(
  script: (
    scene: Scene,
    tools: { put(path: string): void; copied(): number; session: string },
  ) => Promise<void>,
): Promise<unknown> {
  const prepared = async (scene: Scene): Promise<void> => {
    const { fleet, owner, pass, cutOver } = scene;
    const { source } = fleet.migration;
    const process = must(fleet.migration.process(owner));
    await cutOver();
    let session = '';
    process.request('PUT', '/v1/session/create', '{"NodeChecks":[]}', ({ text }) => {
      session = (JSON.parse(text) as { ID: string }).ID;
    });
    await pass(1000);
    const put = (path: string): void => process.request('PUT', `/v1/kv/${path}`, 'value', () => {});
    const copied = (): number => [first, second, third].filter((key) => source.entry(key)).length;
    put(first);
    while (copied() === 0) await pass(1);
    for (const key of [second, third]) put(key);
    await pass(10);
    await script(scene, { put, copied, session });
  };
  return play(prepared, 0, { flushMs: 0.1 });
}

test('writes that follow a batch wait, and then share the next one', () =>
  whileGathering(async ({ pass }, { copied }) => {
    await pass(100);
    expect(copied()).toBe(1);
    await pass(200);
    expect(copied()).toBe(3);
  }));

test('a key that is locked does not wait for the next batch', () =>
  whileGathering(async ({ fleet, pass }, { put, session }) => {
    put(`${prefix}lock?acquire=${session}`);
    await pass(100);
    expect(fleet.migration.source.entry(`${prefix}lock`)).toBeDefined();
  }));

test('a rollback does not wait for the next batch', () =>
  whileGathering(async ({ fleet, owner, pass }, { copied }) => {
    fleet.migration.step(owner, prefix, () => {});
    await pass(100);
    expect(copied()).toBe(3);
    await pass(5000);
    expect(fleet.migration.phaseOf(owner, prefix)).toBe('local-reads');
  }));
