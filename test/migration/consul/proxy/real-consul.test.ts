import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../../support/real-consul.ts';
import { MigratingGateway } from '../../migrating-gateway.ts';

describeRealConsul('blocking queries at a real Consul, over 16 connections', () => {
  let consul: RealConsul;
  let migrating: MigratingGateway;
  /** Counts the gateway's connections as Consul would see them. */
  const connections = { open: 0, most: 0 };
  const relay = createServer({ noDelay: true }, (socket) => {
    connections.most = Math.max(connections.most, ++connections.open);
    const port = Number(new URL(consul.url).port);
    pipeline(
      socket,
      connect({ host: '127.0.0.1', port, noDelay: true }),
      socket,
      () => (connections.open -= 1),
    );
  });

  beforeAll(async () => {
    consul = await startRealConsul();
    const phases = new FakePhases(ruleOf('kv', '', 'passthrough'));
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const url = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
    migrating = await new MigratingGateway(url, phases, { connectionsMax: 16 }).open();
  }, 90_000);
  afterAll(async () => {
    await migrating?.close();
    await consul?.stop();
    relay.close();
  });

  const put = async (key: string, body: string): Promise<void> => {
    expect(await (await fetch(`${consul.url}/v1/kv/${key}`, { method: 'PUT', body })).text()).toBe('true');
  };
  const status = (): { readonly watchers: number; readonly watches: number } =>
    migrating.proxy?.status as ReturnType<typeof status>;
  const until = async (holds: () => boolean): Promise<void> => {
    while (!holds()) await new Promise((resolve) => setTimeout(resolve, 5));
  };

  test.each([
    ['20 keys', 20],
    ['300 keys', 300],
  ])(
    '300 clients that watch %s all get every change',
    async (_, keysCount) => {
      const keys = Array.from({ length: keysCount }, (__, at) => `watched${keysCount}/${at}`);
      await Promise.all(keys.map((key) => put(key, 'first')));
      // The gateway learns Consul's highest index.
      await migrating.http.request('/v1/kv/?keys');
      // One at a time: the proxy refuses a read that has queued for 5 s, as the last of 300 can on a busy machine.
      const indexes = new Map<string, number>();
      for (const key of keys) indexes.set(key, (await migrating.http.request(`/v1/kv/${key}`)).index);
      const clients = Array.from({ length: 300 }, async (__, at) => {
        const key = keys[at % keys.length] as string;
        const index = indexes.get(key) as number;
        const next = await migrating.http.request(`/v1/kv/${key}?index=${index}&wait=60s`);
        const body = JSON.parse(next.text) as readonly { readonly Value: string }[];
        return [next.status, next.index > index, atob(body[0]?.Value ?? '')];
      });
      await until(() => status().watchers === 300);
      expect(status().watches).toBe(keysCount);
      await Promise.all(keys.map((key) => put(key, 'second')));
      expect(await Promise.all(clients)).toEqual(clients.map(() => [200, true, 'second']));
      expect(connections.most).toBeGreaterThan(1);
      expect(connections.most).toBeLessThanOrEqual(16);
      expect(status()).toMatchObject({ watchers: 0, watches: 0 });
    },
    60_000,
  );
});
