import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import { ConsulLink } from '../../../support/consul-link.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import { ask, deregister, put, register } from '../../support.ts';
import { ReplicationFixture, until } from '../fixture.ts';

jest.setTimeout(60_000);

const hourMs = 3_600_000;

// The gateway's clock skips hours, so no test depends on the speed of the machine.
describeRealConsul('the lag behind a proxy that holds back responses to blocking queries', () => {
  let consul: RealConsul;
  let link: ConsulLink;
  let fixture: ReplicationFixture;
  let responses = 0;
  let held: (() => void)[] | undefined;

  const node = { Node: 'web-1', Address: '10.0.0.1' };
  const setCheck = (CheckID: string, Status: string, Output = ''): Promise<string> =>
    register(consul.url, { ...node, Check: { CheckID, Name: CheckID, ServiceID: 'web', Status, Output } });
  const setService = (ID: string, Port = 80): Promise<string> =>
    register(consul.url, { ...node, Service: { ID, Service: ID, Port } });
  const lagMs = (kind: 'kv' | 'catalog'): number =>
    fixture.replication.progress(kind, '')?.lagMs ?? Number.NaN;

  /** Each of the three table indexes is then read several times, and the watches are sent again. */
  const someReadings = (before = responses): Promise<void> => until(() => responses > before + 60);

  beforeAll(async () => {
    consul = await startRealConsul();
  });
  afterAll(() => consul.stop());

  beforeEach(async () => {
    await deregister(consul.url, node);
    await ask(consul.url, '/v1/kv/?recurse', 'DELETE');
    await put(consul.url, 'a', '1');
    await setService('web');
    await setCheck('up', 'passing');
    await setCheck('down', 'critical');
    link = new ConsulLink(consul.url);
    link.fault = (url) => {
      responses += 1;
      return held && url.includes('index=') ? new Promise<void>((resolve) => held?.push(resolve)) : 0;
    };
    fixture = new ReplicationFixture(undefined, {
      limits: { waitMs: hourMs, identityMs: 10 * hourMs, sourceLatencyMsMax: 10 * hourMs },
      source: {
        addresses: [await link.open()],
        token: '',
        tls: {},
        requestsPerSecondMax: 1000,
        connectionsMax: 64,
        timeoutMs: 10 * hourMs,
      },
    });
    fixture.replication.start();
    for (const kind of ['kv', 'catalog'] as const) fixture.step(kind, '', 'mirror');
    await until(() => lagMs('kv') + lagMs('catalog') < Infinity);
    await someReadings();
  });

  afterEach(async () => {
    held = undefined;
    await fixture.replication.stop();
    link.close();
  });

  test.each([
    ['a key that changes', 'kv', () => put(consul.url, 'a', '2')],
    ['the deletion of the last key', 'kv', () => ask(consul.url, '/v1/kv/a', 'DELETE')],
    ['a check that turns critical', 'catalog', () => setCheck('up', 'critical')],
    ['a check that turns to warning', 'catalog', () => setCheck('up', 'warning')],
    ['a check that recovers', 'catalog', () => setCheck('down', 'passing')],
    ['a new service', 'catalog', () => setService('db')],
    ['a node that changes', 'catalog', () => register(consul.url, { ...node, Address: '10.0.0.2' })],
    ['an instance that changes', 'catalog', () => setService('web', 81)],
  ] as const)('counts the delay for %s, also if it outlasts the wait', async (_, kind, change) => {
    const releases = (held = [] as (() => void)[]);
    await change();
    await until(() => releases.length > 0);
    await someReadings();
    fixture.skippedMs = 2 * hourMs;
    held = undefined;
    for (const release of releases) release();
    await someReadings();
    fixture.skippedMs = 3 * hourMs;
    await someReadings();
    expect(lagMs(kind)).toBeGreaterThan(hourMs / 2);
  });

  test('counts no delay where only the index of a watch has moved long before it woke', async () => {
    await setCheck('up', 'passing', 'another output');
    await someReadings();
    fixture.skippedMs = hourMs / 2;
    await someReadings();
    await setService('web', 81);
    await setCheck('down', 'passing');
    await someReadings();
    fixture.skippedMs = hourMs;
    await someReadings();
    expect(lagMs('catalog')).toBeLessThan(hourMs / 4);
  });
});
