import { beforeEach, describe, expect, test } from '@jest/globals';
import { defaultAclSettings } from '../../support/acl-settings.ts';
import { aclOfSource } from '../../../migration/acl/acl-origin.ts';
import { SourceAccess } from '../../../migration/acl/source-access.ts';
import type { SourceAnswer } from '../../../migration/consul/proxy/source-proxy.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { consulOver, FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { until } from '../../support/until.ts';

/** What one of Consul's servers has. */
interface State {
  readonly hasToken: boolean;
  readonly policy: { readonly ModifyIndex: number; readonly Rules: string };
}

const granted: State = { hasToken: true, policy: { ModifyIndex: 7, Rules: 'key "a" { policy = "read" }' } };
const deleted: State = { ...granted, hasToken: false };
const narrowed: State = { ...granted, policy: { ModifyIndex: 8, Rules: '' } };

let [leader, follower] = [granted, granted];
/** The leader holds its responses to paths with this text. */
let slowAt: string | undefined;
let late: (() => void)[];
let staleReads: number;
let nowMs: number;
let access: SourceAccess;

function responseOf({ hasToken, policy }: State, path: string): SourceAnswer {
  const token = { AccessorID: 'a1', Policies: [{ ID: 'p1' }], ModifyIndex: 7 };
  const found = path.includes('/policy/') ? { ID: 'p1', ...policy } : hasToken && token;
  const body = Buffer.from(found ? JSON.stringify(found) : 'ACL not found');
  return { kind: 'answer', status: found ? 200 : 403, header: () => undefined, body };
}

async function ask({ path }: { readonly path: string }): Promise<SourceAnswer> {
  if (path.endsWith('stale')) {
    staleReads += 1;
    return responseOf(follower, path);
  }
  if (slowAt !== undefined && path.includes(slowAt)) await new Promise<void>((go) => late.push(go));
  return responseOf(leader, path);
}

beforeEach(() => {
  [leader, follower, slowAt, late, staleReads, nowMs] = [granted, granted, undefined, [], 0, 0];
  const origin = aclOfSource(consulOver({ ask }));
  origin.tokens.keyListPolicy = () => Promise.resolve(false);
  const phases = Object.assign(new FakePhases(ruleOf('kv', '', 'local-reads')), {
    source: { id: 'dc1:test', timeline: 0, acl: 'deny' },
  });
  const gateway = { datacenter: 'dc1', clock: { ...systemClock, monoMs: () => nowMs } };
  access = new SourceAccess({ gateway, phases, origin, hasSource: () => true, acl: defaultAclSettings });
});

async function mayRead(): Promise<boolean> {
  const resolution = await access.resolve('secret');
  return resolution.kind === 'caller' && resolution.caller.permissions.allows('key', 'a', 'read');
}

async function leaderResponds(): Promise<void> {
  slowAt = undefined;
  for (const go of late.splice(0)) go();
  await new Promise(setImmediate);
}

describe.each([
  ['a deleted token', 'a1', '/token/', deleted],
  ['a narrowed policy', 'p1', '/policy/', narrowed],
])('with a late leader and a lagging follower, %s', (_, id, path, changed) => {
  test.each([true, false])(
    'grants nothing after a change through the gateway (used before: %s)',
    async (isUsed) => {
      if (isUsed) expect(await mayRead()).toBe(true);
      [leader, slowAt] = [changed, path];
      access.changed([id]);
      const asked = mayRead();
      await until(() => staleReads === 1);
      await leaderResponds();
      expect(await asked).toBe(false);
    },
  );

  test('that was changed elsewhere grants nothing once the leader has responded', async () => {
    [leader, slowAt] = [changed, path];
    expect(await mayRead()).toBe(true);
    await leaderResponds();
    expect(await mayRead()).toBe(false);
  });
});

test("after one server's copy has lacked a token, that of another does not bring it back", async () => {
  const { tokens } = aclOfSource(consulOver({ ask }));
  await tokens.token('secret');
  [leader, slowAt] = [deleted, '/token/'];
  const asked = [];
  for (const copy of [deleted, granted]) {
    follower = copy;
    asked.push(tokens.token('secret'));
    await until(() => staleReads === asked.length);
  }
  await leaderResponds();
  expect(await Promise.all(asked)).toEqual([null, null]);
});

test('copies count again once the leader has shown a change', async () => {
  access.changed(['p1']);
  await mayRead();
  [nowMs, slowAt] = [60_000, '/policy/'];
  access.changed(['a1']);
  // The leader holds the read of the policy, and that of the policies' index.
  expect([await mayRead(), staleReads, late.length]).toEqual([true, 1, 2]);
});
