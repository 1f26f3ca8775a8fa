import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { aclOfSource } from '../../../migration/acl/acl-origin.ts';
import { StaleFallback } from '../../../migration/acl/stale-fallback.ts';
import { SourceProxy, type SourceAnswer } from '../../../migration/consul/proxy/source-proxy.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { consulOver, LiveGateway, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { SourceCluster } from '../../support/source-cluster.ts';

describeRealConsul('a Consul without a leader', () => {
  const ends: (() => unknown)[] = [];
  afterAll(() => Promise.all(ends.map(async (end) => end())));

  test('still tells a token that was never used, with its policy, unless its copy is older than acl.max_stale', async () => {
    const root = '5c1b7a52-3f0e-4c8e-9a55-0d5f4f1c2b11';
    const config = {
      acl: {
        enabled: true,
        default_policy: 'deny',
        enable_key_list_policy: true,
        tokens: { master: root, agent_master: 'recovery', default: root, agent: root },
      },
      performance: { rpc_hold_timeout: '1s' },
    };
    const cluster = await SourceCluster.start(2, { config, joinToken: 'recovery' });
    const first = cluster.first.agent;
    const api = new FleetClient(first.url, { token: root });
    const proxy = new SourceProxy(new LiveGateway(), sourceSettings(first.url));
    ends.push(
      () => api.close(),
      () => proxy.close(),
      () => first.kill().then(() => cluster.stop()),
    );
    await api.untilAnswer('/v1/acl/token/self', ({ status }) => status === 200);
    const Rules = 'key_prefix "app/" { policy = "read" }';
    const { ID } = await api.json<{ ID: string }>('/v1/acl/policy', { Name: 'reader', Rules });
    const { SecretID } = await api.json<{ SecretID: string }>('/v1/acl/token', { Policies: [{ ID }] });
    await api.untilAnswer(`/v1/acl/token/self?stale&token=${SecretID}`, ({ status }) => status === 200);
    await cluster.servers[1]?.agent.kill();
    await api.untilAnswer('/v1/status/leader', ({ text }) => text.trim() === '""');

    const { tokens } = aclOfSource(consulOver(proxy, root));
    expect(await tokens.token(SecretID)).toMatchObject({ policies: [ID] });
    expect(await tokens.policy(ID)).toMatchObject({ rules: Rules });
    expect(await tokens.keyListPolicy(SecretID)).toBe(true);
    expect(await tokens.token('made-up')).toBeNull();
    await expect(aclOfSource(consulOver(proxy, root), [], 100).tokens.token(SecretID)).rejects.toThrow(
      'leader',
    );
  });
});

const response = (status: number, ModifyIndex = 0): SourceAnswer => ({
  kind: 'answer',
  status,
  header: () => undefined,
  body: Buffer.from(JSON.stringify({ ModifyIndex })),
});

test.each([
  ['counts if the leader has shown the same', response(200, 7), 200],
  ['does not undo a change', response(200, 8), 500],
  ['does not undo a deletion', response(403), 500],
])("a server's stale copy of a token %s", async (_, first, status) => {
  const ofLeader = [first];
  const ask = async ({ path }: { readonly path: string }) =>
    path.endsWith('stale') ? response(200, 7) : (ofLeader.pop() ?? response(500));
  const consul = new StaleFallback({ token: '', ask }, 0);
  const question = { method: 'GET', path: '/v1/acl/token/self', token: 'secret' } as const;
  await consul.ask(question);
  expect(await consul.ask(question)).toMatchObject({ status });
});

test('a crowd that waits for a busy leader looks each token up once', async () => {
  const paths: string[] = [];
  let queue: Promise<unknown> = Promise.resolve();
  const ask = ({ path }: { readonly path: string }): Promise<SourceAnswer> => {
    paths.push(path);
    return (queue = queue.then(() => delay(50))).then(() => response(200, 7));
  };
  const consul = new StaleFallback({ token: '', ask }, 0);
  const lookUp = (_: unknown, at: number): Promise<unknown> =>
    consul.ask({ method: 'GET', path: '/v1/acl/token/self', token: `secret-${at}` });
  await Promise.all(Array.from({ length: 15 }, lookUp));
  expect(paths).toHaveLength(15);
});
