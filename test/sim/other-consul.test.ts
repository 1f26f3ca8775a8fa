import { describe, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { Kind } from '../../src/state/kinds.ts';
import { migrationSource } from '../../src/state/migration/rules.ts';
import { tagOf } from './lib/catalog-migration.ts';
import { readReplica } from './lib/clients.ts';
import type { SimGateway } from './lib/gateway.ts';
import { play, prefix, type Scene } from './lib/scene.ts';

// Consul is restored from a snapshot, or another cluster takes its address. The simulator's final checks judge each scene, too.

const [a, b] = [`${prefix}reg/0`, `${prefix}reg/1`];
/** Longer than the copier waits between two checks of the cluster's identity. */
const noticeMs = 20_000;

/** Writes as a client does. Returns the status, or 0 without a response. */
async function put({ fleet, pass }: Scene, at: SimGateway, key: string, value: string): Promise<number> {
  let status = 0;
  fleet.migration.process(at)?.request('PUT', `/v1/kv/${key}`, value, (answer) => (status = answer.status));
  await pass(1500);
  return status;
}

const valuesAt = (gateway: SimGateway): unknown => [a, b].map((key) => readReplica(gateway, key).value);
const valuesAtConsul = ({ fleet }: Scene): unknown => [a, b].map((key) => fleet.migration.source.get(key));
const timelineAt = ({ store }: SimGateway): number | undefined => migrationSource(store)?.timeline;

function keysAtConsul({ fleet }: Scene): readonly string[] {
  return [...fleet.migration.source.view.range(Kind.kv, '', undefined)].map(({ key }) => key);
}

describe('a Consul that is restored', () => {
  test('before the cutover takes the gateways back to the snapshot, in a new timeline', async () => {
    await play(async (scene) => {
      const { source } = scene.fleet.migration;
      await put(scene, scene.owner, a, 'old');
      const snapshot = source.snapshot();
      await put(scene, scene.owner, a, 'new');
      await put(scene, scene.owner, b, 'new');
      source.restore(snapshot);
      await scene.pass(noticeMs);
      expect([valuesAt(scene.other), timelineAt(scene.other)]).toEqual([['old', null], 1]);
    });
  });

  test("after the cutover gets the gateways' keys again", async () => {
    await play(async (scene) => {
      const { source } = scene.fleet.migration;
      await put(scene, scene.owner, a, 'old');
      await scene.cutOver();
      const snapshot = source.snapshot();
      await put(scene, scene.owner, a, 'new');
      source.restore(snapshot);
      await put(scene, scene.owner, b, 'new');
      await scene.pass(noticeMs);
      expect([valuesAt(scene.other), valuesAtConsul(scene)]).toEqual([
        ['new', 'new'],
        ['new', 'new'],
      ]);
    });
  });
});

describe("another cluster at Consul's address", () => {
  test('before the cutover gets no write, and deletes nothing at the gateways', async () => {
    await play(async (scene) => {
      const { source } = scene.fleet.migration;
      await put(scene, scene.owner, a, 'ours');
      const ours = source.snapshot();
      source.replace();
      expect(await put(scene, scene.other, b, 'refused')).toBe(500);
      await scene.pass(noticeMs);
      expect([keysAtConsul(scene), valuesAt(scene.other), timelineAt(scene.other)]).toEqual([
        [],
        ['ours', null],
        0,
      ]);
      source.restore(ours);
      await scene.pass(noticeMs);
      expect(await put(scene, scene.other, b, 'again')).toBe(200);
    });
  });

  test('after the cutover gets the keys only once an operator has accepted it', async () => {
    await play(async (scene) => {
      const { migration } = scene.fleet;
      await put(scene, scene.owner, a, 'ours');
      await scene.cutOver();
      migration.source.replace();
      expect(await put(scene, scene.other, b, 'ours')).toBe(200);
      await scene.pass(noticeMs);
      expect(keysAtConsul(scene)).toEqual([]);
      migration.process(scene.other)?.order('accept-source', { reason: 'rebuilt' }, () => {});
      await scene.pass(noticeMs);
      expect([valuesAtConsul(scene), timelineAt(scene.other)]).toEqual([['ours', 'ours'], 1]);
    });
  });

  test("gets no key from a group's next leader, which has never written to Consul", async () => {
    await play(async (scene) => {
      const { fleet } = scene;
      const { source } = fleet.migration;
      await put(scene, scene.owner, a, 'ours');
      await scene.cutOver();
      const ours = source.snapshot();
      const leader = must(fleet.group.leader);
      leader.crash('killed');
      source.replace();
      await scene.pass(7000);
      expect(await put(scene, must(fleet.group.leader), b, 'ours')).toBe(200);
      expect(keysAtConsul(scene)).toEqual([]);
      source.restore(ours);
      fleet.restart(leader);
    }, 3);
  });

  test("gets no registration after the catalog's cutover", async () => {
    const script = async ({ fleet, owner, other, pass }: Scene): Promise<void> => {
      const { source, catalog } = fleet.migration;
      catalog.step(owner, () => {});
      await pass(5000);
      expect(catalog.phaseOf(other)).toBe('cutover');
      const ours = source.snapshot();
      source.replace();
      catalog.write(other, 'external', 'ours', () => {});
      await pass(5000);
      expect([tagOf(other.store, 'external'), tagOf(source.view, 'external')]).toEqual(['ours', null]);
      source.restore(ours);
    };
    await play(script, 0, { migratesCatalog: true });
  });
});
