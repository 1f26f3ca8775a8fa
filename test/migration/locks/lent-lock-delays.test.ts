import { expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { readZones } from '../../../src/state/zones/zones.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

test('a lock-delay goes on when its key is lent to Consul, and then ends', async () => {
  const source = await new FakeServer().open();
  let passedMs = 0;
  const migrating = await new MigratingGateway(source.address, new FakePhases(), {
    passMs: () => passedMs,
  }).open();
  const put = (path: string, body: unknown = '') =>
    migrating.http.request(path, { method: 'PUT', body: JSON.stringify(body) });
  const { gateway } = migrating;
  // The machine behind this gateway has a wall clock of its own.
  const clock = jest
    .spyOn(gateway.clock, 'fleetMs')
    .mockImplementation(() => must(readZones(gateway.view).at(-1)).atMs ?? 0);
  try {
    await put('/v1/catalog/register', { Node: 'n', Address: '127.0.0.1' });
    const made = await put('/v1/session/create', { Node: 'n', Checks: [], NodeChecks: [], LockDelay: '60s' });
    const { ID } = JSON.parse(made.text) as { ID: string };
    expect((await put(`/v1/kv/app/lock?acquire=${ID}`)).text).toBe('true');
    await put(`/v1/session/destroy/${ID}`);
    const step = {
      kind: 'migration-step',
      of: 'kv',
      prefix: 'app/',
      phase: 'mirror',
      expectStep: 0,
    } as const;
    expect((await gateway.propose({ ...step, reason: '', overridden: [], fences: [] })).kind).toBe(
      'migration',
    );
    migrating.phases.set(ruleOf('kv', 'app/', 'mirror'));
    source.bend = () => ({ status: 200, body: 'true' });

    expect((await put(`/v1/kv/app/lock?acquire=${ID}`)).text).toBe('false');
    const txn = await put('/v1/txn', [{ KV: { Verb: 'lock', Key: 'app/lock', Session: ID } }]);
    expect(txn).toMatchObject({ status: 409, text: expect.stringContaining('due to lock delay') });
    expect((await put(`/v1/kv/app/other?acquire=${ID}`)).text).toBe('true');
    expect((await put('/v1/kv/app/lock')).text).toBe('true');
    passedMs = 60_000;
    expect((await put(`/v1/kv/app/lock?acquire=${ID}`)).text).toBe('true');
  } finally {
    clock.mockRestore();
    await migrating.close();
    await source.close();
  }
});
