import type { ServerResponse } from 'node:http';
import { expect, test } from '@jest/globals';
import { ask } from '../../../migration/calls/calls.ts';
import { calls } from '../../../migration/calls/table.ts';
import { OtherDatacenters } from '../../../migration/fleet/other-datacenters.ts';
import { isConsulRetired } from '../../../migration/ports/heard-datacenters.ts';
import { primaryImportRefusal } from '../../../migration/steps/primary-import.ts';
import type { OriginId } from '../../../src/crdt/log-entry.ts';
import { phases as allPhases, type Phase } from '../../../src/state/migration/phases.ts';
import { phaseRules } from '../../../src/state/migration/rules.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { until } from '../../support/until.ts';
import { FakeServer } from '../fake-consul/server.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

test('a rollback is heard even if its rule was forgotten meanwhile', async () => {
  const [there, here, phases] = [new LiveGateway(), new LiveGateway(), new FakePhases()];
  const open = (gateway: LiveGateway) =>
    new OtherDatacenters(partContext(gateway, phases, sourceSettings('127.0.0.1:1')));
  const [teller, hearer] = [open(there), open(here)];
  const ruleAt = (prefix: string) => ({
    of: 'kv' as const,
    prefix,
    expectStep: phaseRules(there.view).find((rule) => rule.prefix === prefix)?.step ?? 0,
  });
  const step = async (prefix: string, phase: Phase): Promise<void> => {
    const { origin, seq } = there.ownHead();
    const how = { phase, reason: '', overridden: [], fences: [{ origin: origin as OriginId, seq }] };
    expect(await there.propose({ kind: 'migration-step', ...ruleAt(prefix), ...how })).toEqual({
      rule: expect.objectContaining({ phase }),
      kind: 'migration',
    });
  };
  const isRetired = async (): Promise<boolean> => {
    phases.set(...phaseRules(there.view));
    await hearer.store([teller.own()]);
    return isConsulRetired(here.view, there.datacenter);
  };
  const early = allPhases.slice(0, allPhases.indexOf('cutover'));
  await there.propose({ kind: 'migration-source', source: phases.source });
  await step('', 'passthrough');
  for (const phase of [...early.slice(1), 'cutover' as const]) await step('app/', phase);
  expect(await isRetired()).toBe(true);
  for (const phase of early.toReversed()) await step('app/', phase);
  expect(await there.propose({ kind: 'migration-forget', ...ruleAt('app/') })).toEqual({ kind: 'migration' });
  expect(await isRetired()).toBe(false);
});

test("the primary's pause of ACLs waits for a global write with ?dc= that Consul has not answered", async () => {
  const source = await new FakeServer().open();
  const phases = new FakePhases(ruleOf('kv', '', 'cutover'));
  const migrating = await new MigratingGateway(source.address, phases).open();
  const { gateway, http } = migrating;
  try {
    const open: ServerResponse[] = [];
    source.bend = ({ url }, response) => {
      if (url.startsWith('/v1/acl/replication')) return { status: 200, body: '{"Enabled":false}' };
      if (!url.startsWith('/v1/acl/policy')) return undefined;
      open.push(response);
      return 'handled';
    };
    await gateway.propose({ kind: 'migration-source', source: phases.source });
    const written = http.request('/v1/acl/policy?dc=dc2', { method: 'PUT', body: '{"Name":"p"}' });
    await until(() => open.length > 0);
    await gateway.propose({ kind: 'migration-acl-pause', id: 'pause', isOn: true });
    const confirm = () => ask(gateway, gateway.nodeName, calls.aclsPaused, { id: 'pause', waitMs: 50 });
    const early = await confirm().catch(String);
    open[0]?.end('{}');
    expect((await written).status).toBe(200);
    expect(early).toEqual(expect.stringContaining('Consul has not responded'));
    expect(await confirm()).toEqual({});
  } finally {
    await migrating.close();
    await source.close();
  }
});

test.each([
  ['names its primary', '{"Enabled":true,"SourceDatacenter":"dc2"}', undefined, true],
  ['has a new leader, which does not replicate yet', '{"Enabled":false}', 'dc2', true],
  ['is its own primary', '{"Enabled":false}', 'dc1', false],
])(
  'after an import of ACLs in dc2, a rollback beside a Consul that %s is judged by its primary',
  async (_, body, primaryDatacenter, isRefused) => {
    const source = await new FakeServer().open();
    try {
      source.bend = () => ({ status: 200, body });
      const gateway = Object.assign(new LiveGateway(), { primaryDatacenter });
      const context = partContext(gateway, new FakePhases(), sourceSettings(source.address));
      await new OtherDatacenters(context).store([
        {
          name: 'dc2',
          cutover: { isMade: true, stamp: 1 },
          acls: { state: 'imported', stamp: 2 },
          isGone: false,
        },
      ]);
      expect((await primaryImportRefusal(context)) !== undefined).toBe(isRefused);
    } finally {
      await source.close();
    }
  },
);
