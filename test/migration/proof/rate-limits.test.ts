import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';

describeRealConsul(
  'a Consul with rate limits',
  () => {
    const processes: AgentProcess[] = [];
    afterAll(async () => {
      for (const each of processes.toReversed()) await each.stop();
    }, 60_000);

    test('refuses requests of the migration, but no renewal through the gateway, up to a cutover and back', async () => {
      const limits = { request_limits: { mode: 'enforcing', read_rate: 20, write_rate: 4 } };
      const consul = await startRealConsul({ config: { limits, log_level: 'debug' } });
      processes.push(consul);
      const gateway = await startGateway({ config: { migration: { source: [consul.url] } } });
      processes.push(gateway);
      const client = new FleetClient(gateway.url);
      const { ID } = await client.json<{ ID: string }>('/v1/session/create', { TTL: '30s' });
      expect((await client.put(`/v1/kv/app/leader?acquire=${ID}`)).text).toBe('true');

      const statuses = new Set<number>();
      const over = new AbortController();
      const renewing = (async (): Promise<void> => {
        for (; !over.signal.aborted; await delay(500))
          statuses.add((await client.put(`/v1/session/renew/${ID}`)).status);
      })();
      const [program, ...first] = gatewayCommand();
      const env = { CONSUL_HTTP_ADDR: gateway.url };
      const run = (...args: readonly string[]): ReturnType<typeof runCommand> =>
        runCommand(program, [...first, 'migrate', 'run', ...args], { env });
      const results = [await run('-to=cutover', '-evidence=1s', '-yes'), await run('-to=local-reads')];
      over.abort();
      await renewing;

      const done = { code: 0, stdout: expect.stringContaining('Done.') };
      expect(results).toMatchObject([done, done]);
      expect([...statuses]).toEqual([200]);
      expect((await client.key('app/leader', 'consistent'))?.session).toBe(ID);
      expect(consul.output().includes('exceeded allowed rate limit')).toBe(true);
      client.close();
    }, 300_000);
  },
  '1.15',
);
