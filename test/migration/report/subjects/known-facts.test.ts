import { describe, expect, test } from '@jest/globals';
import { compareReports } from '../../../../migration/report/diff.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { comparisonText, reportText } from '../../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../../migration/report/thresholds.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { CountingFleet, type Sent } from './rig.ts';
import { allowsAll, authorizerOf } from '../../../../compat/acl/authorizer.ts';

const textOf = (a: Report, b: Report): string => comparisonText(compareReports(a, b, defaultThresholds));

describe('health', () => {
  function site(): CountingFleet {
    const fleet = new CountingFleet();
    for (const node of ['n', 'n2', 'n3']) fleet.register('web', node);
    fleet.register('db');
    return fleet;
  }

  function fail(
    fleet: CountingFleet,
    Node: string,
    CheckID: string,
    ServiceID = '',
    Status = 'critical',
  ): void {
    const Check = { CheckID, Name: CheckID, Status, ServiceID };
    fleet.write('PUT', 'catalog/register', JSON.stringify({ Node, Address: '10.0.0.9', Check }));
  }

  /** The store's clock is not that of the report, so this says how long ago the instances have failed. */
  function reportOf(fleet: CountingFleet, failedMs = 0): Report {
    const report = fleet.report();
    const since = new Date(Date.parse(report.run.finishedAt) - failedMs).toISOString();
    const health = must(report.health);
    const registeredAt = new Date(0).toISOString();
    const criticalInstances = health.criticalInstances.map((each) => ({ ...each, since, registeredAt }));
    return { ...report, health: { ...health, criticalInstances } };
  }

  function swapped(fleet: CountingFleet): Report {
    const { health, ...report } = reportOf(fleet);
    const hosts = health?.hosts?.map((each) => ({ ...each, swappedAt: report.run.finishedAt }));
    return { ...report, health: { ...must(health), hosts } };
  }

  test('a failed host is WORSE once, with its services and locks, and no healthy host is named', () => {
    const fleet = site();
    fleet.lock('locks/leader');
    const before = reportOf(fleet);
    fail(fleet, 'n', 'serfHealth');
    const after = reportOf(fleet);
    expect(textOf(before, after)).toMatch(
      /^WORSE: Failed hosts: host n, with 2 services \(db, web\) and the lock of locks\/leader, since/,
    );
    expect(textOf(before, after)).not.toMatch(/n[23]/);
    expect(reportText(after)).toContain('Failed hosts: host n, with');
    expect(textOf(after, reportOf(fleet))).not.toMatch(/WORSE|host n/);
    expect(textOf({ ...before, health: undefined }, after)).toMatch(/^NO REGRESSION[^]*Not compared.*host n/);
  });

  test('a report that reveals nothing names no host, service or key', () => {
    const fleet = site();
    fleet.mayName = false;
    fleet.lock('locks/leader');
    fail(fleet, 'n2', 'serfHealth');
    fail(fleet, 'n3', 'http', 'web');
    const { health } = fleet.report();
    expect(health).toMatchObject({ failedHosts: [{}], criticalInstances: [{}], locks: [{ key: 'locks/…' }] });
    expect(JSON.stringify(health)).not.toMatch(/n2|n3|web|leader/);
  });

  test.each([
    [
      'one of three has just failed',
      'http',
      'web',
      10_000,
      /^NO REGRESSION[^]*as in a deploy: service web on host n,/,
    ],
    [
      'one of three stays critical',
      'http',
      'web',
      120_000,
      /^WORSE: Critical instances: service web on host n,/,
    ],
    ['the only one has just failed', 'http', 'db', 10_000, /^WORSE: Critical instances: service db/],
    ['a check of the node fails', 'disk', '', 120_000, /^WORSE: Critical instances: 2 services/],
    [
      'the service is in maintenance',
      '_service_maintenance:db',
      'db',
      120_000,
      /^NO REGRESSION[^]*In maintenance/,
    ],
    ['the node is in maintenance', '_node_maintenance', '', 120_000, /^NO REGRESSION[^]*In maintenance/],
  ])('instances, where %s', (_, check, service, failedMs, text) => {
    const fleet = site();
    const before = reportOf(fleet);
    fail(fleet, 'n', check, service);
    expect(textOf(before, reportOf(fleet, failedMs))).toMatch(text);
  });

  test.each([
    ['http', 'db'],
    ['disk', ''],
  ])('an instance that leaves ?passing by a warning of %s is WORSE once', (check, service) => {
    const fleet = site();
    const before = reportOf(fleet);
    fail(fleet, 'n', check, service, 'warning');
    const after = reportOf(fleet);
    expect(textOf(before, after)).toMatch(/^WORSE: No longer passing: .*db.* on host n,/);
    expect(textOf(after, reportOf(fleet))).not.toContain('WORSE');
  });

  test('a host that has lost a service is named, and is WORSE after its swap unless the service has moved', () => {
    const fleet = site();
    const before = reportOf(fleet);
    fleet.write('PUT', 'catalog/deregister', '{"Node":"n2","ServiceID":"web"}');
    expect(textOf(before, reportOf(fleet))).toMatch(
      /^NO REGRESSION[^]*No longer registered: service web on host n2\./,
    );
    expect(textOf(before, swapped(fleet))).toMatch(/^WORSE: Lost services: service web on host n2\./);
    fleet.register('web', 'n4');
    expect(textOf(before, swapped(fleet))).not.toContain('WORSE');
  });

  test.each([
    [
      'was critical is only listed',
      'http',
      'critical',
      ['web'],
      /^NO REGRESSION[^]*No longer registered: service web on host n2\./,
    ],
    ['had only a critical check of its node is WORSE', 'disk', 'critical', ['web'], /^WORSE: Lost services/],
    ['had a warning is WORSE', 'http', 'warning', ['web'], /^WORSE: Lost services/],
    ['was in maintenance is WORSE', '_service_maintenance:web', 'critical', ['web'], /^WORSE: Lost services/],
    [
      'had a critical and a passing instance is WORSE',
      'http',
      'critical',
      ['web', 'web-2'],
      /^WORSE: Lost services/,
    ],
  ])('a service that a swapped host has lost, and that %s', (_, check, status, ids, text) => {
    const fleet = site();
    const node = { Node: 'n2', Address: '10.0.0.9' };
    for (const ID of ids)
      fleet.write('PUT', 'catalog/register', JSON.stringify({ ...node, Service: { ID, Service: 'web' } }));
    fail(fleet, 'n2', check, check === 'disk' ? '' : 'web', status);
    const before = reportOf(fleet);
    for (const ServiceID of ids)
      fleet.write('PUT', 'catalog/deregister', JSON.stringify({ ...node, ServiceID }));
    expect(textOf(before, swapped(fleet))).toMatch(text);
  });

  test('a host that has left is no harm', () => {
    const fleet = site();
    const before = reportOf(fleet);
    fail(fleet, 'n2', 'serfHealth');
    fleet.write('PUT', 'catalog/deregister', '{"Node":"n2"}');
    expect(textOf(before, reportOf(fleet))).not.toMatch(/WORSE|host n/);
  });
});

describe.each<Pick<Sent, 'path' | 'got'> & Partial<Sent>>([
  { path: '/v1/kv/app/a', got: '403' },
  { path: 'PUT /v1/kv/app/a', got: '403' },
  { path: '/v1/health/service/web', got: 'empty', headers: ['X-Consul-Results-Filtered-By-Acls', 'true'] },
  { path: '/v1/health/service/web', got: '200', headers: ['X-Consul-Results-Filtered-By-Acls', 'true'] },
])('$got by ACLs for $path', (refused) => {
  const vault = { host: '10.0.0.1', token: 'vault' };
  const served = { path: refused.path, got: '200' };

  /** `stays`: the earlier client goes on beside the new one. */
  async function reportsOf(isAsAtConsul: boolean, earlier?: Sent, stays = false): Promise<[Report, Report]> {
    const fleet = new CountingFleet();
    fleet.isAsAtConsul = isAsAtConsul;
    const busy = { host: '10.9.9.9', token: 'busy', path: '/v1/agent/self', got: '200' };
    fleet.send(busy, 3000);
    if (earlier) fleet.send(earlier, 60);
    const before = fleet.report('cutover');
    fleet.send(busy, 3000);
    if (earlier && stays) fleet.send(earlier, 60);
    fleet.pass(120_000);
    fleet.send({ ...vault, ...refused }, 60);
    await new Promise(setImmediate);
    return [before, fleet.report('cutover')];
  }

  test('is explained for a new token that Consul treats alike, and no rollback is advised', async () => {
    for (const neighbour of [undefined, { ...vault, ...served, token: 'neighbour' }]) {
      const [before, after] = await reportsOf(true, neighbour, true);
      expect(textOf(before, after)).toMatch(/^NO REGRESSION FOUND[^]*Consul gives this new client the same/);
      expect(reportText(after)).not.toContain('NEW');
    }
  });

  test('is WORSE if Consul serves it, if the token was served before, and if it replaces one that was', async () => {
    expect(textOf(...(await reportsOf(false)))).toMatch(/^WORSE/);
    for (const token of ['vault', 'replaced'])
      expect(textOf(...(await reportsOf(true, { ...vault, ...served, token })))).toMatch(/^WORSE/);
  });
});

test.each([
  ['/v1/snapshot', '409', 6],
  ['DELETE /v1/kv/app/?recurse', '409', 6],
  ['/v1/kv/app/a', '429', 6],
  ['PUT /v1/kv/app/a', '413', 6],
  ['PUT /v1/txn', '409', 0],
])('of six requests %s that got %s, %i have failed, and their client is named', (path, got, failed) => {
  const fleet = new CountingFleet();
  const usual = { host: '10.0.0.1', token: 'app', path, got: '200' };
  fleet.send(usual, 1000);
  const before = fleet.report('cutover');
  fleet.send(usual, 1000);
  fleet.send({ ...usual, host: '10.0.0.7', got }, 6);
  const text = textOf(before, fleet.report('cutover'));
  expect(text).toMatch(new RegExp(`failed +0 +${failed}`));
  expect(/^WORSE.*host 10\.0\.0\.7/.test(text)).toBe(failed > 0);
  expect(text).not.toContain('Likely causes');
});

test.each([
  [false, /^NO REGRESSION[^]*Consul gives this new client the same/],
  [true, /^WORSE.*got 403/],
])(
  'a new client that is served and then refused is harmed only if its permissions have changed: %s',
  async (haveChanged, text) => {
    const fleet = new CountingFleet();
    fleet.isAsAtConsul = true;
    const busy = { host: '10.9.9.9', token: 'busy', path: '/v1/kv/app/a', got: '200' };
    fleet.send(busy, 3000);
    const before = fleet.report('cutover');
    fleet.send(busy, 3000);
    const shop = { host: '10.0.0.1', token: 'shop', permissions: authorizerOf([], 'deny') };
    fleet.send(
      { ...shop, ...(haveChanged && { permissions: allowsAll }), path: '/v1/kv/config/shop', got: '200' },
      60,
    );
    fleet.send({ ...shop, path: '/v1/kv/config/defaults', got: '403' }, 60);
    await new Promise(setImmediate);
    expect(textOf(before, fleet.report('cutover'))).toMatch(text);
  },
);
