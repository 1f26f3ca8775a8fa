import { expect, test } from '@jest/globals';
import { unrestricted } from '../../../../compat/acl/access-control.ts';
import { catalogRoutes } from '../../../../compat/routes/catalog/catalog.ts';
import { openConsul } from '../../../../migration/consul/consul.ts';
import { allTime } from '../../../../migration/report/evidence/window.ts';
import { withSubjectsOf } from '../../../../migration/operators/report/report-subjects.ts';
import { must } from '../../../../src/kernel/assert.ts';
import {
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { syntheticEvidence } from '../synthetic.ts';
import { CountingFleet } from './rig.ts';

test('after the cutover a service is excused if it was deregistered, and not if only Consul has it', async () => {
  const gateway = new LiveGateway();
  const put = (path: string, body: object): unknown =>
    gateway.state.request(catalogRoutes, 'PUT', `/v1/catalog/${path}`, JSON.stringify(body));
  put('register', { Node: 'n', Address: '10.0.0.1', Service: { Service: 'deregistered' } });
  put('deregister', { Node: 'n', ServiceID: 'deregistered' });
  // Reverse replication has not yet taken the deregistration to Consul.
  const body = Buffer.from(JSON.stringify({ consul: [], lost: [], deregistered: [] }));
  const consul = openConsul(
    gateway,
    { ask: () => Promise.resolve({ kind: 'answer', status: 200, body, header: () => undefined }) },
    { token: '', requestsPerSecondMax: 1e9 },
  );
  const phases = new FakePhases(ruleOf('catalog', '', 'cutover'));
  const fleet = new CountingFleet();
  for (const name of ['lost', 'deregistered', 'typo'])
    fleet.send({ host: 'h', token: 't', path: `/v1/health/service/${name}`, got: 'empty', gateway: 0 });
  const evidence = syntheticEvidence({ reads: 10 });
  const part = { ...must(evidence.parts[0]), subjects: must(fleet.gateways[0]).counter.within(allTime) };
  const { subjects } = await withSubjectsOf(
    { ...partContext(gateway, phases, sourceSettings('source:8500')), consul },
    { caller: unrestricted, reveals: true },
    { ...evidence, parts: [part] },
    fleet.report('cutover'),
  );
  expect(subjects?.rows.filter(({ type }) => type === 'service')).toMatchObject([
    { name: 'lost', counts: { 'catalog-read:empty': 1 } },
    { name: 'deregistered', counts: { 'catalog-read:unregistered': 1 } },
    { name: 'typo', counts: { 'catalog-read:unregistered': 1 } },
  ]);
});
