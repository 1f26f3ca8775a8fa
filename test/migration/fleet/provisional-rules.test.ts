import { once } from 'node:events';
import { createServer, request, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

describeRealConsul('a step that is made before the first rules are written', () => {
  let consul: RealConsul;
  let slow: Server;
  let fleet: FleetProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    // The first rules wait for Consul to say who it is.
    slow = createServer((asked, answer) => {
      const { url = '', method, headers } = asked;
      if (url.startsWith('/v1/agent/self')) return;
      const passed = request(`${consul.url}${url}`, { method, headers }, (told) =>
        told.pipe(answer.writeHead(told.statusCode ?? 500, told.headers)),
      );
      asked.pipe(passed.on('error', () => answer.destroy()));
    }).listen(0, '127.0.0.1');
    await once(slow, 'listening');
    const source = `http://127.0.0.1:${(slow.address() as AddressInfo).port}`;
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source } } });
  });
  afterAll(async () => {
    await fleet?.close();
    slow?.close().closeAllConnections();
    await consul?.stop();
  });

  test('leaves all other keys to Consul', async () => {
    const gateway = fleet.gateway('g1');
    await gateway.putKey('other/before', '1');
    const step = { prefix: 'app/', phase: 'mirror' };
    expect(await gateway.json('/v1/grapevine/migration/step', step)).toMatchObject({ result: 'done' });
    expect(await gateway.get('/v1/kv/other/before?raw')).toMatchObject({ status: 200, text: '1' });
    await gateway.putKey('other/after', '2');
    expect(await (await fetch(`${consul.url}/v1/kv/other/after?raw`)).text()).toBe('2');
  });
});
