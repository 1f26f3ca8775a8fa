import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import {
  planMigration,
  type BlindSpot,
  type Plan,
  type PlanProgress,
} from '../../../migration/operators/plan.ts';
import { missingRights } from '../../../migration/reverse/permissions.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  sourceSettings,
} from '../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { putByTxn } from '../support.ts';

// A real process on a busy machine.
jest.setTimeout(60_000);

describeRealConsul('a plan of a migration', () => {
  let consul: RealConsul;
  let token = '';

  beforeAll(async () => {
    const root = '11111111-aaaa-bbbb-cccc-222222222222';
    const acl = { enabled: true, default_policy: 'deny', tokens: { master: root, default: root } };
    consul = await startRealConsul({ config: { acl } });
    const Rules =
      'key_prefix "" { policy = "read" } key_prefix "_gw/" { policy = "write" } key_prefix "app/" { policy = "write" } ' +
      'node_prefix "" { policy = "write" } service_prefix "" { policy = "read" } session_prefix "" { policy = "write" } ' +
      'agent_prefix "" { policy = "read" } acl = "read"';
    const { ID } = await order<{ ID: string }>('/v1/acl/policy', { Name: 'gateways', Rules });
    token = (await order<{ SecretID: string }>('/v1/acl/token', { Policies: [{ ID }] })).SecretID;
  });
  afterAll(() => consul.stop());

  /** With all permissions, since requests without a token have those of the agent's default token. */
  async function order<T>(path: string, body: object): Promise<T> {
    const answer = await fetch(`${consul.url}${path}`, { method: 'PUT', body: JSON.stringify(body) });
    return (await answer.json()) as T;
  }

  async function plan(onProgress?: (progress: PlanProgress) => void, blind?: BlindSpot[]): Promise<Plan> {
    const gateway = new LiveGateway();
    const settings = sourceSettings(consul.url, { token });
    const proxy = new SourceProxy(gateway, settings);
    const context = partContext(gateway, new FakePhases(), settings, {}, proxy);
    try {
      return await planMigration(context, {}, onProgress, undefined, blind);
    } finally {
      proxy.close();
    }
  }

  test('tells by a field that the token may not read prepared queries', async () => {
    const spots: BlindSpot[] = [];
    const text = 'prepared queries: the token lacks query:read';
    expect((await plan(undefined, spots)).blind).toContain(text);
    expect(spots).toContainEqual({ text, queries: 'denied' });
  });

  test('looks at all keys, tells how far it is, and finds the one lock that is held', async () => {
    const names = Array.from({ length: 9000 }, (_, at) => `app/${at % 90}/${at}`);
    for (let at = 0; at < names.length; at += 60) {
      await putByTxn(consul.url, Object.fromEntries(names.slice(at, at + 60).map((name) => [name, 'value'])));
    }
    const { ID } = await order<{ ID: string }>('/v1/session/create', {});
    await order(`/v1/kv/app/45/lock?acquire=${ID}`, {});
    const told: PlanProgress[] = [];
    const made = await plan((progress) => told.push(progress));
    expect(made).toMatchObject({ keys: 9001, sample: { keys: 9001 } });
    expect(made.remarks).toContainEqual({ what: 'held-lock', count: 1, some: ['app/45/lock'] });
    // The session is on Consul's server, which no swap replaces.
    expect(made.locks?.some).toMatchObject([
      { key: 'app/45/lock', node: consul.nodeName, endsInSwap: false },
    ]);
    expect(told.length).toBeGreaterThan(1);
    expect(told.at(-1)).toEqual({ done: 9001, total: 9001 });
    expect(made.needs).toContainEqual({ phase: 'cutover', what: expect.stringContaining('1 lock held') });
    expect(made.needs).toContainEqual({ phase: 'local-reads', what: expect.stringContaining('round robin') });
  });

  test('names a policy with a rule that has no effect', async () => {
    await order('/v1/acl/policy', { Name: 'typo', Rules: 'keyprefix "secret/" { policy = "deny" }' });
    expect((await plan()).access.filter((line) => line.startsWith('policy '))).toEqual([
      'policy "typo" may not mean what it says: "keyprefix" is unknown and has no effect.',
    ]);
  });

  test('has its lines once more without names, for a token that may not read those', async () => {
    const { access, needs, leftBehind, redacted } = await plan();
    const names = new RegExp(`typo|service_prefix|${consul.nodeName}`, 'g');
    expect(new Set(JSON.stringify([access, needs, leftBehind]).match(names)).size).toBe(3);
    expect(JSON.stringify(redacted)).not.toMatch(names);
    expect([redacted?.needs.length, redacted?.leftBehind.length]).toEqual([needs.length, leftBehind.length]);
    expect(JSON.stringify(redacted)).toContain('grapevine migrate finish');
  });

  test('says which permissions the rollback of keys and of the catalog lacks', async () => {
    const rules = ((await plan()).needs ?? []).map(({ what }) => what).join('\n');
    expect(rules).toContain('service_prefix "" { policy = "write" }');
    expect(rules).not.toContain('node_prefix');
    expect(rules).not.toContain('"app/"');
    const proxy = new SourceProxy(new LiveGateway(), sourceSettings(consul.url));
    expect(await missingRights(consulOver(proxy, token), 'kv', 'app/')).toEqual([]);
    expect(await missingRights(consulOver(proxy, token), 'kv', 'other/')).toEqual([
      'key_prefix "other/" { policy = "write" }',
    ]);
    expect(await missingRights(consulOver(proxy, 'no-token'), 'kv', 'app/')).toEqual([
      'key_prefix "_gw/" { policy = "write" }',
      'key_prefix "app/" { policy = "write" }',
      'session_prefix "" { policy = "write" }',
    ]);
    proxy.close();
  });

  test('asks for no permissions where Consul has no ACLs', async () => {
    const open = await startRealConsul();
    const proxy = new SourceProxy(new LiveGateway(), sourceSettings(open.url));
    expect(await missingRights(consulOver(proxy), 'catalog', '')).toEqual([]);
    proxy.close();
    await open.stop();
  });
});
