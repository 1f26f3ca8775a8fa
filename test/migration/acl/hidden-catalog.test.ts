import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { judgeCatalogPermissions, readUnreadable } from '../../../migration/gates/source-gates.ts';
import { sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { ReplicationFixture, until } from '../replication/fixture.ts';
import { AclCluster } from './acl-cluster.ts';

jest.setTimeout(60_000);

// Consul 1.12 and later say when they hide something, and replication reports that. For older ones a gate asks.
describeRealConsul('entries of the catalog that the migration token never saw', () => {
  const cluster = new AclCluster();
  let fixture: ReplicationFixture;
  beforeAll(async () => {
    await cluster.start({ default_policy: 'deny' }, {});
    await cluster.put('/v1/catalog/register', {
      Node: 'host',
      Address: '192.0.2.1',
      Service: { Service: 'vault' },
    });
    await cluster.put('/v1/catalog/register', { Node: 'empty', Address: '192.0.2.2' });
  });
  afterEach(() => fixture.replication.stop());
  afterAll(() => cluster.stop());

  /** What keeps a gate red; undefined: nothing does. */
  async function problemWith(rules: string): Promise<string | undefined> {
    const all = ['key', 'node', 'service', 'query', 'agent'].map(
      (each) => `${each}_prefix "" { policy = "write" }`,
    );
    const { secret: token } = await cluster.token(`${all.join(' ')} acl = "write" ${rules}`);
    fixture = new ReplicationFixture(undefined, { source: sourceSettings(cluster.url(), { token }) });
    fixture.replication.start();
    fixture.step('catalog', '', 'mirror');
    await until(
      () => fixture.replication.progress('catalog', '')?.backfilled === true,
      () => fixture.replication.status(),
    );
    const gate = judgeCatalogPermissions(
      await readUnreadable(cluster.gateway('server', { token, stored: 'deny' }).context),
    );
    return (
      fixture.replication.progress('catalog', '')?.problem ??
      (gate.state === 'green' ? undefined : gate.detail)
    );
  }

  test.each(['service "vault"', 'service_prefix "va"', 'node "host"', 'node "empty"'])(
    'keep a gate red if it is denied %s',
    async (rule) => {
      expect(await problemWith(`${rule} { policy = "deny" }`)).toMatch('read on all nodes and services');
    },
  );

  test('are not reported if it may read everything', async () => {
    expect(await problemWith('')).toBeUndefined();
  });
});
