import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { Instances } from '../../../../migration/replication/catalog/instances.ts';
import type { TailReader } from '../../../../migration/replication/reader/tail-reader.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { consulOver, LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import { deregister, register } from '../../support.ts';
import { HttpTailReader } from '../../../../migration/replication/reader/http-tail-reader.ts';

// A real process on a busy machine.
jest.setTimeout(60_000);

describeRealConsul('the instances of a real Consul', () => {
  const { signal } = new AbortController();
  let consul: RealConsul;
  let reader: TailReader;
  let instances: Instances;

  const put = (Node: string, Service: string, more: object = {}): Promise<unknown> =>
    register(consul.url, { Node, Address: '192.0.2.1', Service: { Service, ...more } });

  beforeAll(async () => {
    consul = await startRealConsul();
    const [settings, gateway] = [sourceSettings(consul.url), new LiveGateway()];
    reader = new HttpTailReader(consulOver(new SourceProxy(gateway, settings), settings.token));
    instances = new Instances(reader);
    for (let at = 0; at < 24; at++) for (const node of [`host-${at}`, 'Shared']) await put(node, `s${at}`);
    await instances.read(signal);
  });
  afterAll(() => {
    return consul.stop();
  });

  test.each<readonly [string, () => unknown, readonly string[] | number]>([
    [
      'a new check',
      () =>
        register(consul.url, { Node: 'host-1', Address: '192.0.2.1', Check: { Name: 'c', ServiceID: 's1' } }),
      [],
    ],
    ['another port', () => put('host-2', 's2', { Port: 81 }), ['s2']],
    ['one more instance', () => put('host-2', 's3'), ['s3']],
    ['a new service', () => put('host-2', 'new'), ['new']],
    ['an instance that changes its service', () => put('host-4', 's5', { ID: 's4' }), ['s4', 's5']],
    ['a deregistered instance', () => deregister(consul.url, { Node: 'Shared', ServiceID: 's6' }), ['s6']],
    ['the last instance of a service', () => deregister(consul.url, { Node: 'host-6' }), []],
    ['a deregistered node', () => deregister(consul.url, { Node: 'host-7' }), ['s7']],
    ['an order to forget', () => instances.forget(), 24],
  ])(
    'after %s only changed services are asked for, and all is as if each had been',
    async (_, change, changed) => {
      await change();
      const service = jest.spyOn(reader, 'service');
      const kept = await instances.read(signal);
      const asked = service.mock.calls.map(([name]) => name);
      service.mockRestore();
      expect(typeof changed === 'number' ? asked.length : asked).toEqual(changed);
      expect(kept).toEqual(await new Instances(reader).read(signal));
    },
  );
});
