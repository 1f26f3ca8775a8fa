import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { defaultReplicationLimits } from '../../migration/replication/limits.ts';
import { must } from '../../src/kernel/assert.ts';
import { getService, serviceValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { Row } from '../../src/state/store.ts';
import { readReplica } from './lib/clients.ts';
import type { SimGateway } from './lib/gateway.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { mostGates } from '../support/skips.ts';

// A rollback leaves unchanged rows under the term from before the cutover (migration/replication/earlier-copy.ts).

beforeEach(() => {
  jest.replaceProperty(defaultReplicationLimits, 'leafNamesMax', 4);
  // As in a large store, where the comparison that repairs everything takes hours.
  jest.replaceProperty(defaultReplicationLimits, 'scrubBytesPerSecond', 1);
});
afterEach(() => void jest.restoreAllMocks());

const copierOf = ({ fleet, owner }: Scene): SimGateway => fleet.group.leader ?? owner;

async function cutOverAndBack(scene: Scene, subject: object): Promise<void> {
  for (const phase of ['cutover', 'local-reads']) {
    let report: unknown;
    const order = { ...subject, phase, skip: mostGates, reason: 'test' };
    scene.fleet.migration.process(copierOf(scene))?.order('step', order, (_, body) => (report = body));
    await scene.pass(8000);
    expect(report).toMatchObject({ result: 'done' });
  }
}

/** Another gateway stores what it has read before the cutover. Returns once that has replaced its rows. */
async function relayLate(scene: Scene, records: readonly MirrorRecord[], copier: string): Promise<void> {
  const { fleet, pass } = scene;
  const first = copierOf(scene);
  const relaying = must(fleet.up.findLast((each) => each !== first));
  fleet.clients.command(
    relaying,
    { kind: 'mirror-apply', source: 'late', timeline: 0, records, cursors: {} },
    () => {},
  );
  await pass(200);
  expect(records.map(({ kind, key }) => relaying.store.get(kind, key)?.stamp)).toEqual(
    records.map(({ stamp }) => stamp),
  );
  if (copier === 'stays') return;
  first.crash('killed');
  fleet.queue.after(copier === 'restarts' ? 500 : 40_000, () => fleet.restart(first));
}

describe.each([
  ['stays', 0],
  ['restarts', 0],
  ['changes', 0],
  ['changes', 3],
])('after a rollback, if the copier %s (group of %i)', (copier, groupSize) => {
  const repairMs = copier === 'changes' ? 30_000 : 8000;

  test('unchanged keys are not stored again, and older relays do not replace them permanently', async () => {
    const keys = Array.from('abcdefghijkl', (folder) => `${prefix}kept/${folder}/key`);
    const [overwritten, recreated] = [must(keys[0]), must(keys[1])];
    await play(async (scene) => {
      const { fleet, other, pass } = scene;
      const { source } = fleet.migration;
      for (const key of keys) source.put(key, 'old');
      source.put(recreated, null);
      const late = [overwritten, recreated].map((key) => must(source.record(key)));
      for (const key of keys) source.put(key, 'new');
      await pass(5000);
      const rows = (): unknown => keys.map((key) => must(other.store.get(Kind.kv, key)));
      const before = rows();
      await cutOverAndBack(scene, { prefix });
      expect(rows()).toEqual(before);

      await relayLate(scene, late, copier);
      await pass(repairMs);
      for (const gateway of fleet.up)
        expect(keys.filter((key) => readReplica(gateway, key).value !== 'new')).toEqual([]);
    }, groupSize);
  });

  test('unchanged instances are not stored again, and older relays do not replace them permanently', async () => {
    const names = ['overwritten', 'recreated'];
    const script = async (scene: Scene): Promise<void> => {
      const { fleet, other, pass } = scene;
      const registerAll = async (Port: number): Promise<readonly Row[]> => {
        for (const name of names) {
          const body = { Node: name, Address: '192.0.2.9', Service: { Service: name, Port } };
          fleet.migration.source.ask('PUT', '/v1/catalog/register', JSON.stringify(body));
        }
        await pass(5000);
        return rowsAt(other);
      };
      const rowsAt = ({ store }: SimGateway): readonly Row[] =>
        names.flatMap((name) => getService(store, name, name) ?? []);
      const late = (await registerAll(1)).map(({ key, stamp, born, value, ix }, at) => ({
        kind: Kind.service,
        key,
        stamp,
        ...(at === 0 ? { born, value, ix } : { born: 0, value: null, ix: null }),
      }));
      const before = await registerAll(2);
      await cutOverAndBack(scene, { kind: 'catalog', prefix: '' });
      expect(rowsAt(other)).toEqual(before);

      await relayLate(scene, late, copier);
      await pass(repairMs);
      for (const gateway of fleet.up)
        expect(rowsAt(gateway).map((row) => serviceValue(row).port)).toEqual([2, 2]);
    };
    await play(script, groupSize, { migratesCatalog: true });
  });
});
