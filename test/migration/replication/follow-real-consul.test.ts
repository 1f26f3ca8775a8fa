import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import { LargeData } from '../../../bench/large/data.ts';
import { CatalogCopier } from '../../../migration/replication/catalog/catalog-copier.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { mirrorName } from '../../../src/state/migration/mirror.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import { ReplicationFixture, until } from './fixture.ts';

interface Entry {
  readonly ID: string;
  readonly CheckID: string;
  readonly Node: string;
  readonly ModifyIndex: number;
}

describeRealConsul(
  'following three servers of a real Consul with ACLs and its default limit of connections',
  () => {
    const data = new LargeData(0.05);
    let consul: ReferenceFleet;
    let api: FleetClient;
    let fixture: ReplicationFixture;

    beforeAll(async () => {
      const serverConfig = {
        ports: { http: 8500 },
        limits: { http_max_conns_per_client: 200 },
        performance: { raft_multiplier: 3 },
      };
      consul = await ReferenceFleet.start({ system: 'consul', layout: 'one region', serverConfig });
      ({ api } = must(consul.servers[0]));
      await data.fill(api);
    }, 300_000);
    afterEach(() => fixture.replication.stop());
    afterAll(() => consul?.close());

    async function follow(scheme: 'http' | 'https', servers = consul.servers): Promise<void> {
      fixture = new ReplicationFixture(undefined, {
        // Neither a timeout nor a comparison of everything helps, and there are more leaves than Consul allows connections.
        limits: { tickMs: 100, restMs: 20, waitMs: 500_000, identityMs: 500_000, branchBytesMax: 16_000 },
        source: {
          addresses: servers.map(
            ({ address }) => `${scheme}://${address}:${scheme === 'http' ? 8500 : 8501}`,
          ),
          token: consul.tokens.migration,
          tls: { ca: readFileSync(consul.caFile, 'utf8') },
          requestsPerSecondMax: 2000,
          connectionsMax: 16,
          timeoutMs: 30_000,
        },
      });
      fixture.replication.start();
      for (const kind of ['kv', 'catalog'] as const) fixture.step(kind, '', 'mirror');
      await until(() => progress().every((each) => each?.backfilled), progress);
    }

    const progress = () => [
      fixture.replication.progress('kv', ''),
      fixture.replication.progress('catalog', ''),
    ];

    /** Every entry with Consul's index. */
    function here(): readonly string[] {
      const rows = [Kind.kv, Kind.node, Kind.service, Kind.check].flatMap((kind) => [
        ...fixture.state.store.range(kind, '', undefined),
      ]);
      const live = rows.filter(({ value }) => value !== null);
      return live.map((row) => `${row.kind === Kind.kv ? row.key : mirrorName(row)} ${row.stamp}`).toSorted();
    }

    async function there(): Promise<readonly string[]> {
      const all = [...(await api.keys('')).values()].map(({ key, modifyIndex }) => `${key} ${modifyIndex}`);
      for (const { Node, ModifyIndex } of await api.json<Entry[]>('/v1/catalog/nodes')) {
        const { Services } = await api.json<{ Services: Record<string, Entry> }>(`/v1/catalog/node/${Node}`);
        const services = Object.values(Services).filter(({ ID }) => ID !== 'consul');
        all.push(
          `${Node} ${ModifyIndex}`,
          ...services.map((each) => `${Node}/${each.ID} ${each.ModifyIndex}`),
        );
      }
      for (const { Node, CheckID, ModifyIndex } of await api.json<Entry[]>('/v1/health/state/any'))
        all.push(`${Node}/${CheckID} ${ModifyIndex}`);
      return all.filter((entry) => !entry.startsWith('_gw/')).toSorted();
    }

    async function untilEqual(): Promise<void> {
      await eventually(async () => (await there()).join() === here().join(), 60_000).catch(async () =>
        expect(here()).toEqual(await there()),
      );
    }

    const few = (name: string) => fc.nat(2).map((n) => `${name}${n}`);
    const on = { Node: few('node-'), Address: fc.constantFrom('192.0.2.1', '192.0.2.2') };
    const Check = fc.record({
      CheckID: few('check-'),
      Name: fc.constant('check'),
      Status: fc.constantFrom('passing', 'passing', 'warning', 'critical'),
      Output: few('output '),
      ServiceID: fc.oneof(fc.constant(''), few('id-')),
    });
    const key = fc
      .tuple(fc.constantFrom('vault/sys/token/id/h', 'config/svc-', 'new/', 'n'), few(''), few('/'))
      .map((parts) => parts.join(''));
    const request = (method: string, path: fc.Arbitrary<string>, body: fc.Arbitrary<unknown>) =>
      fc.tuple(fc.constant(method), path, body);
    const [register, deregister] = [fc.constant('catalog/register'), fc.constant('catalog/deregister')];
    /** An instance keeps its id when it moves to another service. */
    const change = fc.oneof(
      {
        weight: 3,
        arbitrary: request(
          'PUT',
          register,
          fc.record({
            ...on,
            Service: fc.record({ ID: few('id-'), Service: fc.oneof(few('svc-'), few('New-')) }),
          }),
        ),
      },
      { weight: 3, arbitrary: request('PUT', register, fc.record({ ...on, Check })) },
      request('PUT', deregister, fc.record({ Node: on.Node, ServiceID: few('id-') })),
      request(
        'PUT',
        deregister,
        fc.record({ Node: on.Node, CheckID: fc.oneof(fc.constant(''), few('check-')) }),
      ),
      {
        weight: 2,
        arbitrary: request(
          'PUT',
          key.map((name) => `kv/${name}`),
          fc.nat(),
        ),
      },
      request(
        'DELETE',
        fc.oneof(key, fc.constant('new/?recurse')).map((name) => `kv/${name}`),
        fc.constant(undefined),
      ),
    );

    describe.each(['http', 'https'] as const)('over %s', (scheme) => {
      test('the copy becomes equal after any changes, without a new timeline', async () => {
        await follow(scheme);
        for (const changes of await fc.sample(fc.array(change, { minLength: 25, maxLength: 40 }), {
          seed: 1,
          numRuns: 4,
        })) {
          // Consul refuses some of them, such as the check of an instance that is gone.
          for (const [method, path, body] of changes)
            await api.ask(method, `/v1/${path}`, JSON.stringify(body));
          await untilEqual();
        }
        expect(fixture.marks).toEqual([]);
        const polled = progress().reduce((sum, each) => sum + (each?.parts?.polled ?? 0), 0);
        expect(polled > 0).toBe(scheme === 'http');
      });
    });

    test('an instance without checks is deleted if it moves to another service and is deregistered at once', async () => {
      const Node = 'mover';
      const instance = (ID: string, Service: string): object => ({
        Service: { Verb: 'set', Node, Service: { ID, Service } },
      });
      await api.json('/v1/catalog/register', { Node, Address: '192.0.2.1' });
      await api.json('/v1/txn', [instance('stays', 'old'), instance('moves', 'old')]);
      await follow('https');
      await api.json('/v1/txn', [
        instance('moves', 'new'),
        { Service: { Verb: 'delete', Node, Service: { ID: 'moves', Service: 'new' } } },
      ]);
      await untilEqual();
      expect(here().filter((entry) => entry.startsWith('mover/'))).toEqual([expect.stringMatching(/stays/)]);
    });

    test('a large service is not read again and again while the outputs of its checks change', async () => {
      const instance = (n: number, Output: string): object => ({
        Node: `wide-${n % 4}`,
        Address: '192.0.2.1',
        Service: { ID: `wide-${n}`, Service: 'wide', Tags: ['x'.repeat(10_000)] },
        Check: { CheckID: `wide-${n}`, Name: 'wide', ServiceID: `wide-${n}`, Status: 'passing', Output },
      });
      for (let n = 0; n < 40; n++) await api.json('/v1/catalog/register', instance(n, ''));
      await follow('https');
      // An output changes during every reading.
      let readings = 0;
      const storeList = Reflect.get(CatalogCopier.prototype, 'storeList');
      const spy = jest.spyOn(CatalogCopier.prototype, 'storeList');
      spy.mockImplementation(async function (this: CatalogCopier, ...asked) {
        if (asked[0].items.some(({ kind, id }) => kind === 'service' && id === 'wide-0')) {
          await delay(500);
          await api.json('/v1/catalog/register', instance(0, String(++readings)));
        }
        return storeList.apply(this, asked);
      });
      await api.json('/v1/catalog/register', instance(40, ''));
      await until(() => readings > 0);
      await delay(4000);
      spy.mockRestore();
      await untilEqual();
      expect(readings).toBeLessThan(4);
    });

    test("hundreds of watches go on after the loss of Consul's leader, to which they were sent", async () => {
      const leader = await consul.leader();
      const others = consul.servers.filter((server) => server !== leader);
      await follow('https', [leader, ...others]);
      expect(progress()[0]?.parts).toMatchObject({ polled: 0 });
      expect(progress()[0]?.parts?.all).toBeGreaterThan(200);
      await leader.kill();
      ({ api } = must(others[0]));
      await eventually(() => api.json(`/v1/kv/${data.flatKey(1)}`, 'after'));
      await api.json('/v1/catalog/register', data.instance(1, { Status: 'critical' }));
      await untilEqual();
      await until(() => progress().every((each) => each?.problem === undefined), progress);
      expect(fixture.marks).toEqual([]);
    });
  },
);
