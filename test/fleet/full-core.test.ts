import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { startConsulHost } from '../support/consul-host.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';

/** A process of its own, since the test's process stands still while it starts commands, and the gateway would then rest. */
const job = `
  const [, url, body] = process.argv;
  const send = () =>
    require('node:http').request(url, { method: 'PUT' }, (response) => response.resume().on('end', send)).end(body);
  for (let n = 0; n < 100; n++) send();
`;

describeRealConsul("a job that fills a gateway's core", () => {
  const ends: (() => unknown)[] = [];
  afterAll(async () => {
    for (const end of ends.toReversed()) await end();
  });

  test('is named at every gateway, costs no session, and stops only swaps that replace a running agent', async () => {
    const [consul, busy] = await Promise.all([startRealConsul(), startGateway()]);
    const other = await startGateway({
      config: { bootstrap: false, retry_join: [`127.0.0.1:${busy.ports.serfLan}`] },
    });
    const host = await startConsulHost(consul, busy.url, {});
    const [api, far] = [new FleetClient(busy.url), new FleetClient(other.url)];
    ends.push(...[consul, busy, other].map((agent) => () => agent.kill().then(() => agent.stop())));
    ends.push(
      () => host.stop(),
      () => api.close(),
      () => far.close(),
    );
    const [command, ...first] = gatewayCommand();
    const run = (name: string) => runCommand(command, [...first, name, `-http-addr=${other.url}`]);

    await api.putKey('app/key', 'v');
    const { ID } = await api.json<{ ID: string }>('/v1/session/create', { TTL: '10s' });
    const reads = JSON.stringify(
      Array.from({ length: 128 }, () => ({ KV: { Verb: 'get', Key: 'app/key' } })),
    );
    const over = new AbortController();
    const renewals = new Set<number>();
    const renew = async (): Promise<void> => {
      while (!over.signal.aborted)
        renewals.add((await sleep(1000).then(() => api.put(`/v1/session/renew/${ID}`))).status);
    };
    const clients = Promise.all([
      runCommand(process.execPath, ['-e', job, `${busy.url}/v1/txn`, reads], { signal: over.signal }),
      renew(),
    ]);
    ends.push(
      () => clients,
      () => over.abort(),
    );

    const full = `core of ${busy.nodeName} is full`;
    await far.untilAnswer('/v1/grapevine/status', ({ text }) => text.includes(full));
    expect(await run('status')).toMatchObject({ code: 3, stdout: expect.stringContaining(full) });
    expect((await run('top')).stdout).toContain(`${full}. Its busiest clients: host 127.0.0.1`);
    expect((await far.get('/v1/agent/metrics')).text).toContain('.core_full');
    const refused = await host.run();
    expect(refused.code).not.toBe(0);
    expect(refused.stderr).toContain('gateways are full');
    await host.consul.kill();
    await host.swap();

    over.abort();
    expect((await clients)[0].stderr).toBe('');
    expect([...renewals]).toEqual([200]);
    await far.untilAnswer('/v1/grapevine/status', ({ text }) => !text.includes(full));
  });
});
