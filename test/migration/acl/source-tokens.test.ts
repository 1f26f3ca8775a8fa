import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Resolution } from '../../../compat/acl/access-control.ts';
import { TokenCache } from '../../../compat/acl/token-cache.ts';
import type { SourceAsker } from '../../../migration/consul/proxy/source-proxy.ts';
import { SourceTokens } from '../../../migration/acl/source-tokens.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { consulOver } from '../../support/live-gateway.ts';

jest.setTimeout(120_000);

describeRealConsul('tokens of a real Consul with ACLs', () => {
  const management = '5b3d5e1c-0000-4000-8000-00000000bbbb';
  let consul: RealConsul;
  let asker: SourceAsker;
  let reader = '';

  const change = async (path: string, body: unknown): Promise<Readonly<Record<string, string>>> => {
    const options = { method: 'PUT', headers: { 'X-Consul-Token': management }, body: JSON.stringify(body) };
    const response = await fetch(`${consul.url}${path}`, options);
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${text}`);
    return JSON.parse(text) as Readonly<Record<string, string>>;
  };

  const tokenWith = async (links: object): Promise<string> =>
    (await change('/v1/acl/token', links))['SecretID'] as string;

  const permissionsWith = (ownToken: string, secret: string): Promise<Resolution> =>
    Promise.resolve(
      new TokenCache({
        store: new SourceTokens(consulOver(asker, ownToken)),
        datacenter: 'dc1',
        defaultPolicy: 'deny',
        keyListPolicy: false,
        tokenTtlMs: 30_000,
        policyTtlMs: 30_000,
        roleTtlMs: 30_000,
        downPolicy: 'extend-cache',
        monoMs: () => performance.now(),
        expiryClockMs: () => Date.now(),
        sleep: () => new Promise(() => {}),
      }).resolve(secret),
    );

  beforeAll(async () => {
    consul = await startRealConsul({
      config: {
        acl: { enabled: true, default_policy: 'deny', tokens: { master: management, default: management } },
      },
    });
    asker = {
      ask: async ({ method, path, token, body: sent }) => {
        const response = await fetch(`${consul.url}${path}`, {
          method,
          headers: { 'X-Consul-Token': token },
          ...(typeof sent === 'string' && { body: sent }),
        });
        const body = Buffer.from(await response.arrayBuffer());
        return {
          kind: 'answer',
          status: response.status,
          header: (name) => response.headers.get(name) ?? undefined,
          body,
        };
      },
    };
    const { ID } = await change('/v1/acl/policy', { Name: 'reader', Rules: 'acl = "read"' });
    reader = await tokenWith({ Policies: [{ ID }] });
  });
  afterAll(() => consul.stop());

  test('a token gets the permissions of its policies, its roles and the policies of these', async () => {
    const own = await change('/v1/acl/policy', { Name: 'own', Rules: 'key "own" { policy = "write" }' });
    const shared = await change('/v1/acl/policy', {
      Name: 'shared',
      Rules: 'key "shared" { policy = "read" }',
    });
    const role = await change('/v1/acl/role', {
      Name: 'team',
      Policies: [{ ID: shared['ID'] }],
      ServiceIdentities: [{ ServiceName: 'web' }],
    });
    const secret = await tokenWith({ Policies: [{ ID: own['ID'] }], Roles: [{ ID: role['ID'] }] });
    const resolution = await permissionsWith(reader, secret);
    if (resolution.kind !== 'caller') throw new Error(resolution.message);
    const { permissions } = resolution.caller;
    expect(permissions.allows('key', 'own', 'write')).toBe(true);
    expect(permissions.allows('key', 'shared', 'read')).toBe(true);
    expect(permissions.allows('key', 'shared', 'write')).toBe(false);
    expect(permissions.allows('service', 'web-sidecar-proxy', 'write')).toBe(true);
    expect(permissions.allows('key', 'other', 'read')).toBe(false);
  });

  test('a request without a token has the permissions of the anonymous one', async () => {
    const { ID } = await change('/v1/acl/policy', { Name: 'open', Rules: 'key "open" { policy = "read" }' });
    await change('/v1/acl/token/00000000-0000-0000-0000-000000000002', { Policies: [{ ID }] });
    const resolution = await permissionsWith(reader, '');
    expect(resolution).toMatchObject({ kind: 'caller', caller: { accessorId: '' } });
    expect(resolution.kind === 'caller' && resolution.caller.permissions.allows('key', 'open', 'read')).toBe(
      true,
    );
  });

  test('a token that Consul does not know is refused', async () => {
    expect(await permissionsWith(reader, '5b3d5e1c-0000-4000-8000-00000000cccc')).toEqual({
      kind: 'refused',
      message: 'ACL not found',
    });
  });

  test.each([
    [
      'has no right to read policies',
      () => tokenWith({ ServiceIdentities: [{ ServiceName: 'gateway' }] }),
      'acl:read',
    ],
    [
      'is unknown at the source',
      () => Promise.resolve('5b3d5e1c-0000-4000-8000-00000000dddd'),
      'does not know',
    ],
  ])(
    'nobody is refused or let in by a guess where the gateways’ own token %s',
    async (_title, own, named) => {
      const { ID } = await change('/v1/acl/policy', {
        Name: `some-${named.length}`,
        Rules: 'key "a" { policy = "deny" }',
      });
      const secret = await tokenWith({ Policies: [{ ID }] });
      expect(await permissionsWith(await own(), secret)).toEqual({
        kind: 'unavailable',
        message: expect.stringContaining(named),
      });
    },
  );
});
