import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { setTimeout as delay } from 'node:timers/promises';
import { aclsTrustedMs } from '../../../compat/acl/revocations.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { AclCluster, root, type AclGateway } from './acl-cluster.ts';

jest.setTimeout(120_000);

const rules = 'key_prefix "app/" { policy = "write" }';

describeRealConsul("a change that is made directly at Consul, within the cache's time to live", () => {
  const cluster = new AclCluster();
  beforeAll(() => cluster.start({ default_policy: 'deny' }, {}));
  afterAll(() => cluster.stop());

  const remove = (path: string): Promise<unknown> =>
    fetch(`${cluster.url()}/v1/acl/${path}`, { method: 'DELETE', headers: { 'X-Consul-Token': root } });
  const put = (path: string, body: object): Promise<unknown> => cluster.put(`/v1/acl/${path}`, body);

  const mayWrite = async ({ access }: AclGateway, secret: string): Promise<boolean> => {
    const resolution = await access.resolve(secret);
    return resolution.kind === 'caller' && resolution.caller.permissions.allows('key', 'app/a', 'write');
  };

  let made = 0;
  /** A token that has the permission through a role. */
  async function granted(): Promise<Record<'secret' | 'accessor' | 'policy' | 'role', string>> {
    const { ID: policy } = (await cluster.policy(rules)) as { ID: string };
    const { ID: role = '' } = await cluster.put('/v1/acl/role', {
      Name: `role-${++made}`,
      Policies: [{ ID: policy }],
    });
    return { ...(await cluster.token({ Roles: [{ ID: role }] })), policy, role };
  }

  type Granted = Awaited<ReturnType<typeof granted>>;

  test.each<[string, (of: Granted) => Promise<unknown>]>([
    ['the token is deleted', ({ accessor }) => remove(`token/${accessor}`)],
    ['the token loses its role', ({ accessor }) => put(`token/${accessor}`, { Roles: [] })],
    ['the role is deleted', ({ role }) => remove(`role/${role}`)],
    ['the role loses its policy', ({ role }) => put(`role/${role}`, { Name: 'emptied' })],
    ['the policy is deleted', ({ policy }) => remove(`policy/${policy}`)],
    ['the policy is narrowed', ({ policy }) => put(`policy/${policy}`, { Name: 'narrowed', Rules: '' })],
  ])('takes effect at every kind of gateway: %s', async (_, revoke) => {
    const token = await granted();
    const gateways = [{}, { viaPeer: true }, { acl: { downPolicy: 'async-cache' } } as const].map((options) =>
      cluster.gateway('server', { stored: 'deny', ...options }),
    );
    const verdicts = (): Promise<boolean[]> =>
      Promise.all(gateways.map((each) => mayWrite(each, token.secret)));
    expect(await verdicts()).toEqual([true, true, true]);
    await revoke(token);
    await delay(aclsTrustedMs);
    expect(await verdicts()).toEqual([false, false, false]);
  });

  test("another token's creation leaves a token's permissions as they were worked out", async () => {
    const { secret } = await granted();
    const gateway = cluster.gateway('server', { stored: 'deny' });
    const before = await gateway.access.resolve(secret);
    await cluster.token({});
    await delay(aclsTrustedMs);
    expect(await gateway.access.resolve(secret)).toBe(before);
  });

  describe.each([false, true])('without acl:read (through a peer: %s)', (viaPeer) => {
    test('a gateway does not renew the permissions that it read last', async () => {
      const [own, client] = [await cluster.token('acl = "read"'), await granted()];
      const acl = { tokenTtlMs: 1, policyTtlMs: 1 };
      const gateway = cluster.gateway('server', { stored: 'deny', token: own.secret, viaPeer, acl });
      expect(await mayWrite(gateway, client.secret)).toBe(true);
      await put(`token/${own.accessor}`, { Policies: [] });
      expect(await gateway.access.resolve(client.secret)).toEqual({
        kind: 'unavailable',
        message: 'the migration token lacks acl:read at Consul',
      });
    });
  });
});
