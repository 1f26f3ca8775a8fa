import { setImmediate } from 'node:timers/promises';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { CatalogCopier } from '../../../../migration/replication/catalog/catalog-copier.ts';
import { recordOf } from '../../../../migration/replication/catalog/catalog-entries.ts';
import { must } from '../../../../src/kernel/assert.ts';
import type { ReplicationLimits } from '../../../../migration/replication/limits.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import { mirrorName } from '../../../../src/state/migration/mirror.ts';
import { FakeReplicationReader } from '../../fake-consul/replication-reader.ts';
import { ReplicationFixture, until } from '../fixture.ts';
import { withShortSlices } from '../../../support/counting-scheduler.ts';

jest.setTimeout(60_000);

const source = { current: new FakeReplicationReader() };
let fixture: ReplicationFixture;

function register(
  node: string,
  service: string,
  port: number,
  more: { meta?: Record<string, string> } = {},
): void {
  const fake = source.current;
  fake.catalogIndex += 1;
  const index = fake.catalogIndex;
  const shared = { node, createIndex: index, modifyIndex: index };
  drop(node, service);
  const had = fake.nodeItems.some((item) => item.node === node);
  if (!had) {
    const raw = { Node: node, Address: '10.0.0.1', Meta: more.meta ?? {} };
    fake.nodeItems.push({ ...shared, id: '', raw });
    fake.checkItems.push({
      ...shared,
      id: 'serfHealth',
      raw: { Node: node, CheckID: 'serfHealth', Name: 'Serf', Status: 'passing' },
    });
  }
  fake.serviceItems.push({
    ...shared,
    id: service,
    name: service,
    raw: { ID: service, Service: service, Port: port, Tags: ['a'] },
  });
  fake.touchCatalog();
}

function drop(node: string, service?: string): void {
  const fake = source.current;
  const isGone = (item: { node: string; id: string }): boolean =>
    item.node === node && (service === undefined || item.id === service);
  fake.serviceItems = fake.serviceItems.filter((item) => !isGone(item));
  if (service !== undefined) return;
  fake.nodeItems = fake.nodeItems.filter((item) => item.node !== node);
  fake.checkItems = fake.checkItems.filter((item) => item.node !== node);
}

function names(kind: typeof Kind.node | typeof Kind.service | typeof Kind.check): readonly string[] {
  return [...fixture.state.store.range(kind, '', undefined)]
    .filter((row) => row.value !== null)
    .map(mirrorName);
}

async function mirrored(limits: Partial<ReplicationLimits> = {}): Promise<void> {
  fixture = new ReplicationFixture(source.current, { limits });
  fixture.members = [
    { nodeId: 'gateway-id', nodeName: 'gateway', region: '', alive: true },
    { nodeId: 'other', nodeName: 'Gateway-2', region: '', alive: false },
  ];
  fixture.replication.start();
  const outcome = fixture.step('catalog', '', 'mirror');
  if (outcome.kind !== 'migration') throw new Error(JSON.stringify(outcome));
  await until(
    () => fixture.replication.progress('catalog', '')?.backfilled === true,
    () => fixture.replication.status(),
    Infinity,
  );
}

afterEach(async () => {
  await fixture.replication.stop();
  source.current = new FakeReplicationReader();
});

describe('the replication of the catalog', () => {
  test('copies nodes, services and checks, and then each change', async () => {
    register('web-1', 'web', 80);
    await mirrored();
    expect([names(Kind.node), names(Kind.service), names(Kind.check)]).toEqual([
      ['web-1'],
      ['web-1/web'],
      ['web-1/serfHealth'],
    ]);
    register('web-2', 'web', 80);
    await until(
      () => names(Kind.service).includes('web-2/web'),
      () => fixture.replication.status(),
    );
    drop('web-1', 'web');
    source.current.touchCatalog();
    await until(() => !names(Kind.service).includes('web-1/web'));
    drop('web-2');
    source.current.touchCatalog();
    await until(() => names(Kind.node).join() === 'web-1');
    expect(names(Kind.check)).toEqual(['web-1/serfHealth']);
  });

  test('does not copy the service of the servers, the gateways’ nodes, and what gateways register there', async () => {
    register('server-1', 'consul', 8300);
    register('GATEWAY-2', 'web', 80);
    register('grapevine-gateway', 'own', 80, { meta: { 'grapevine-origin': 'gateway' } });
    register('web-1', 'web', 80);
    await mirrored();
    expect(names(Kind.node)).toEqual(['server-1', 'web-1']);
    expect(names(Kind.service)).toEqual(['web-1/web']);
    expect(names(Kind.check)).toEqual(['server-1/serfHealth', 'web-1/serfHealth']);
  });

  test('digests a small part of a large catalog in each turn of the event loop', async () => {
    for (let at = 0; at < 600; at++) register(`host-${at}`, 'web', 80);
    // Each digest begins with the entries of an object.
    const digests = jest.spyOn(Object, 'fromEntries');
    const perTurn: number[] = [];
    await withShortSlices(async () => {
      const compared = mirrored().then(() => 'done');
      while ((await Promise.race([compared, setImmediate()])) !== 'done') {
        perTurn.push(digests.mock.calls.length);
        digests.mockClear();
      }
    });
    digests.mockRestore();
    expect(perTurn.reduce((sum, count) => sum + count)).toBeGreaterThanOrEqual(1_800);
    // Replication's longest slice has 25 of these milliseconds, and an entry takes two calls.
    expect(Math.max(...perTurn)).toBeLessThan(100);
  });

  test.each([
    ['nothing changes', () => undefined],
    ['an instance is registered before the reading', () => register('web-2', 'web', 80)],
    ['an instance is gone at the reading', () => drop('web-1', 'web')],
  ])(
    'counts no lag if a new leader ends the watches with an index that has not woken them, and %s',
    async (_, change) => {
      const hourMs = 3_600_000;
      register('web-1', 'web', 80);
      await mirrored({ waitMs: 10 * hourMs, sourceLatencyMsMax: 10 * hourMs });
      const fake = source.current;
      const { calls } = jest.spyOn(fake, 'indexOf').mock;
      const someReadings = (before = calls.length): Promise<void> => until(() => calls.length > before + 20);
      await someReadings();
      fake.catalogIndex += 1;
      await someReadings();
      fixture.skippedMs = 2 * hourMs;
      const { service } = fake;
      jest.spyOn(fake, 'service').mockImplementationOnce((...asked) => {
        change();
        return service(...asked);
      });
      fake.wake();
      await someReadings();
      fixture.skippedMs = 3 * hourMs;
      await someReadings();
      expect(fixture.replication.progress('catalog', '')?.lagMs).toBeLessThan(hourMs / 2);
    },
  );

  test('deletes nothing after one reading', async () => {
    for (const name of ['web-1', 'web-2']) register(name, 'web', 80);
    await mirrored();
    const fake = source.current;
    const all = fake.serviceItems;
    fake.serviceItems = all.filter(({ node }) => node !== 'web-2');
    const { missingEntries } = fake;
    let reads = 0;
    jest.spyOn(fake, 'missingEntries').mockImplementation(async (...asked) => {
      const answer = await missingEntries(...asked);
      reads += 1;
      fake.serviceItems = all;
      return answer;
    });
    fake.touchCatalog();
    await until(() => reads >= 2);
    await fixture.replication.compareNow('catalog', '', { waitMs: 2000 });
    expect(names(Kind.service)).toEqual(['web-1/web', 'web-2/web']);
  });

  test('deletes no entry that ACLs may hide', async () => {
    source.current.selfAnswer = { ...source.current.selfAnswer, aclsEnabled: true };
    for (const name of ['web-1', 'web-2']) register(name, 'web', 80);
    source.current.mayReadResource = ({ resource, name }) => resource !== 'node' || name !== 'web-2';
    await mirrored();
    drop('web-2');
    register('web-1', 'web', 81);
    await until(() => fixture.commands.filter(({ kind }) => kind === 'mirror-apply').length > 2);
    expect(names(Kind.node)).toEqual(['web-1', 'web-2']);
    const problem = (): string | undefined => fixture.replication.progress('catalog', '')?.problem;
    // Its node, its service and its check.
    await until(() => problem()?.startsWith('3 entries of the catalog') === true, problem);
    register('web-2', 'web', 80);
    await until(() => problem() === undefined, problem);
  });

  test('deletes no entry where the token lost its permissions while the catalog was read', async () => {
    source.current.selfAnswer = { ...source.current.selfAnswer, aclsEnabled: true };
    for (const name of ['web-1', 'web-2']) register(name, 'web', 80);
    await mirrored();
    // As a proxy that refuses transactions, so that the node is read.
    jest.spyOn(source.current, 'missingEntries').mockResolvedValue([]);
    let asked = 0;
    source.current.mayReadResource = () => {
      asked += 1;
      return asked % 2 === 1;
    };
    drop('web-2', 'web');
    source.current.touchCatalog();
    const problem = (): string | undefined => fixture.replication.progress('catalog', '')?.problem;
    await until(() => problem()?.startsWith('1 entry of the catalog') === true, problem);
    expect(names(Kind.service)).toContain('web-2/web');
  });

  test('deletes many stopped instances without reading their nodes', async () => {
    for (let at = 0; at < 60; at += 1) register(`web-${String(at)}`, 'web', 80);
    await mirrored();
    await fixture.replication.compareNow('catalog', '', { waitMs: 20_000 });
    const node = jest.spyOn(source.current, 'node');
    for (let at = 0; at < 50; at += 1) drop(`web-${String(at)}`, 'web');
    source.current.touchCatalog();
    await until(() => names(Kind.service).length === 10);
    await fixture.replication.compareNow('catalog', '', { waitMs: 20_000 });
    expect(node).not.toHaveBeenCalled();
  });

  test('asks nothing about instances that are relayed while the list of their service is read', async () => {
    const fake = source.current;
    for (let at = 0; at < 20; at += 1) register(`web-${String(at)}`, 'web', 80);
    await mirrored();
    await fixture.replication.compareNow('catalog', '', { waitMs: 20_000 });
    const read = fake.service;
    jest.spyOn(fake, 'service').mockImplementationOnce(async (...asked) => {
      const list = await read(...asked);
      for (let at = 0; at < 10; at += 1) register(`late-${String(at)}`, 'web', 80);
      const { items } = await read(...asked);
      const records = items
        .filter(({ node }) => node.startsWith('late-'))
        .flatMap((item) => [recordOf(item)].flatMap((record) => (record.ok ? [record.value] : [])));
      const { id, timeline } = must(fixture.phases.source);
      fixture.run({ kind: 'mirror-apply', source: id, timeline, records, cursors: {} });
      return list;
    });
    const resolve = jest.spyOn(CatalogCopier.prototype, 'resolve');
    register('web-0', 'web', 81);
    await until(() => names(Kind.service).length === 30);
    await fixture.replication.compareNow('catalog', '', { waitMs: 20_000 });
    const doubts = resolve.mock.calls.flatMap(([each]) => each);
    expect(doubts.filter((name) => name.startsWith('service '))).toEqual([]);
    resolve.mockRestore();
  });

  test('deletes most of the catalog without an operator', async () => {
    for (let at = 0; at < 60; at += 1) register(`web-${String(at)}`, 'web', 80);
    await mirrored();
    for (let at = 0; at < 50; at += 1) drop(`web-${String(at)}`);
    source.current.touchCatalog();
    await until(
      () => names(Kind.node).length === 10,
      () => fixture.replication.status(),
    );
    expect(names(Kind.service)).toHaveLength(10);
    expect(fixture.replication.answerBreaker('', true)).toBe(false);
  });

  test('deletes nothing when another cluster with higher indexes takes over between two checks of its identity', async () => {
    for (const name of ['web-1', 'web-2']) register(name, 'web', 80);
    await mirrored({ identityMs: 3_600_000 });
    source.current.serverIds = ['another-server'];
    for (const name of ['web-1', 'web-2']) drop(name);
    source.current.touchCatalog();
    await until(
      () =>
        fixture.replication.progress('catalog', '')?.problem === 'other-cluster' ||
        names(Kind.node).length < 2,
    );
    expect(names(Kind.service)).toEqual(['web-1/web', 'web-2/web']);
    fixture.replication.acceptOtherCluster();
    await until(() => names(Kind.node).length === 0);
  });
});
