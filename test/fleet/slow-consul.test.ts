import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';

describeRealConsul('a Consul that is slow for clients', () => {
  const ends: (() => unknown)[] = [];
  afterAll(async () => {
    for (const end of ends.toReversed()) await end();
  });

  test('slows replication down, and the status says why', async () => {
    const consul = await startRealConsul();
    const relay = createServer((req, res) => {
      const { method, headers, url = '' } = req;
      const forwarded = request(consul.url + url, { method, headers, agent: false }, (reply) => {
        setTimeout(
          () => reply.pipe(res.writeHead(reply.statusCode ?? 500, reply.headers)),
          url.endsWith('/slow') ? 900 : 0,
        );
      });
      req.pipe(forwarded).on('error', () => res.destroy());
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const source = [`http://127.0.0.1:${(relay.address() as AddressInfo).port}`];
    const gateway = await startGateway({ config: { migration: { source } } });
    const api = new FleetClient(gateway.url);
    ends.push(...[consul, gateway].map((agent) => () => agent.kill().then(() => agent.stop())));
    ends.push(
      () => relay.close().closeAllConnections(),
      () => api.close(),
    );
    const [command, ...first] = gatewayCommand();
    const args = [...first, 'migrate', 'run', '-to=mirror', `-http-addr=${gateway.url}`];
    expect(await runCommand(command, args)).toMatchObject({ code: 0 });

    await until(async () => {
      await Promise.all([api.get('/v1/kv/quick'), api.get('/v1/kv/slow')]);
      return (await api.get('/v1/grapevine/migration/status')).text.includes('requests to Consul are slow');
    });
    expect((await api.get('/v1/grapevine/status')).text).toContain(
      `overloaded for the clients of ${gateway.nodeName}`,
    );
  });
});
