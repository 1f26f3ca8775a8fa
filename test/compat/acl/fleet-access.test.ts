import { beforeEach, describe, expect, test } from '@jest/globals';
import { AgentTokens } from '../../../compat/acl/agent-tokens.ts';
import { CatchUp } from '../../../compat/acl/catch-up.ts';
import { FleetAccess } from '../../../compat/acl/fleet-access.ts';
import type { Resolution } from '../../../compat/acl/access-control.ts';
import type { Confirmation } from '../../../compat/fleet/fleet-port.ts';
import { aclIndex, aclKey, getAcl, type AclTable } from '../../../src/state/acl/values.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { encodeValue } from '../../../src/state/values.ts';
import { StateFixture } from '../../support/state.ts';

const tokenId = 'aaaaaaaa-0000-4000-8000-000000000001';
const policyId = 'aaaaaaaa-0000-4000-8000-000000000002';
const otherId = 'aaaaaaaa-0000-4000-8000-000000000003';
const secret = 'aaaaaaaa-0000-4000-8000-000000000009';

describe("the fleet's own tokens", () => {
  let state: StateFixture;
  let access: FleetAccess;
  /** How often the other gateways were asked for what they have. */
  let rounds: number;
  /** What arrives when they are asked. */
  let arrives: () => void;
  let answer: Confirmation;
  let nowMs: number;
  let settings: Partial<ConstructorParameters<typeof FleetAccess>[0]>;

  beforeEach(() => {
    state = new StateFixture();
    [rounds, arrives, answer, nowMs, settings] = [0, () => {}, { kind: 'confirmed' }, 1_700_000_000_000, {}];
    access = open();
    access.becameComplete();
  });

  function open(): FleetAccess {
    return new FleetAccess({
      view: state.store,
      datacenter: 'dc1',
      nodeName: 'gateway',
      defaultPolicy: 'deny',
      keyListPolicy: false,
      fleetMs: () => nowMs,
      tokens: new AgentTokens({ agent_recovery: 'rescue' }, undefined),
      catchUp: new CatchUp({
        confirm: () => {
          rounds += 1;
          arrives();
          return Promise.resolve(answer);
        },
        isAlone: () => false,
        monoMs: () => nowMs,
        sleep: (ms) => {
          nowMs += ms;
          return Promise.resolve();
        },
      }),
      ...settings,
    });
  }

  /** A register as it arrives from another gateway. */
  function receive(table: AclTable, id: string, value: object, ix: string | null = null): void {
    const version = { term: 1, timeline: 0, stamp: 1, createIndex: 1, modifyIndex: 1, born: 1 };
    const row = { kind: Kind.acl, key: aclKey(table, id), value: encodeValue(value), ix };
    state.store.transact(() => state.store.put({ ...row, ...version, origin: 1, seq: 1, beside: 0 }));
  }

  function receiveToken(more: object = {}): void {
    const none = { roles: [], serviceIdentities: [], nodeIdentities: [], templatedPolicies: [] };
    const token = {
      accessorId: tokenId,
      secretId: secret,
      policies: [policyId],
      ...none,
      authMethod: '',
      expiresMs: 0,
      ...more,
    };
    receive('token', tokenId, { legacyType: '', legacyRules: '', ...token }, aclIndex('token', secret));
  }

  function receivePolicy(id: string, rules: string): void {
    receive('policy', id, { id, name: id, rules, datacenters: [] }, aclIndex('policy', id));
  }

  const mayRead = (resolution: Resolution, key: string): boolean | string =>
    resolution.kind === 'caller'
      ? resolution.caller.permissions.allows('key', key, 'read')
      : resolution.message;

  test('are looked for at the other gateways before they are refused', async () => {
    arrives = () => {
      receivePolicy(policyId, 'key "a" { policy = "read" }');
      receiveToken();
    };
    expect(mayRead(await access.resolve(secret), 'a')).toBe(true);
    // Now it is here: nobody is asked again.
    expect(access.resolve(secret)).not.toBeInstanceOf(Promise);
    expect(rounds).toBe(1);
  });

  test('are looked for at a bounded rate, however many nobody knows', async () => {
    const many = Array.from({ length: 1000 }, async (_, i) => access.resolve(`nobody's ${i}`));
    expect(new Set((await Promise.all(many)).map((each) => mayRead(each, 'a'))).size).toBe(1);
    expect(rounds).toBe(1);
    const startMs = nowMs;
    for (let i = 0; i < 10; i++) await access.resolve(`nobody's ${i}`);
    expect(rounds).toBe(11);
    expect(nowMs - startMs).toBeGreaterThanOrEqual(1000);
  });

  test('get no permissions before every policy that they name is here, since one may deny', async () => {
    receivePolicy(policyId, 'key_prefix "" { policy = "read" }');
    receiveToken({ policies: [policyId, otherId] });
    answer = { kind: 'unconfirmed', zone: '', owner: 'g2', reason: 'it did not answer in time' };
    expect(await access.resolve(secret)).toMatchObject({ kind: 'unavailable' });
    answer = { kind: 'confirmed' };
    arrives = () => receivePolicy(otherId, 'key "secret" { policy = "deny" }');
    const resolution = await access.resolve(secret);
    expect([mayRead(resolution, 'a'), mayRead(resolution, 'secret')]).toEqual([true, false]);
  });

  test('go on without a policy that everybody says there is not', async () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    receiveToken({ policies: [policyId, otherId] });
    expect(mayRead(await access.resolve(secret), 'a')).toBe(true);
  });

  test('end with their time, and at once when they are revoked', () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    receiveToken({ expiresMs: nowMs + 1000 });
    expect(mayRead(access.resolve(secret) as Resolution, 'a')).toBe(true);
    nowMs += 1000;
    expect(mayRead(access.resolve(secret) as Resolution, 'a')).toBe('ACL not found');
    nowMs -= 1000;
    access.touch(state.step({ kind: 'acl-delete', table: 'token', id: tokenId }).touched);
    expect(getAcl(state.store, 'token', tokenId)).toBeUndefined();
    expect(access.resolve(secret)).toEqual({ kind: 'refused', message: 'ACL not found' });
  });

  test('end with their auth method, also where their gateway had not heard of its end', () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    const method = { name: 'idp', type: 'jwt', displayName: '', description: '', maxTokenTtlNs: 0 };
    state.step({ kind: 'acl-auth-method-put', method: { ...method, tokenLocality: '', config: '{}' } });
    state.step({ kind: 'acl-delete', table: 'auth-method', id: 'idp' });
    receiveToken({ authMethod: 'idp' });
    expect(access.resolve(secret)).toEqual({ kind: 'refused', message: 'ACL not found' });
  });

  test('stay ended where their auth method is made again', () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    const method = { name: 'idp', type: 'jwt', displayName: '', description: '', maxTokenTtlNs: 0 };
    const put = {
      kind: 'acl-auth-method-put',
      method: { ...method, tokenLocality: '', config: '{}' },
    } as const;
    state.step(put);
    const authMethodTerm = getAcl(state.store, 'auth-method', 'idp')?.row.term;
    state.step({ kind: 'acl-delete', table: 'auth-method', id: 'idp' });
    state.step(put);
    receiveToken({ authMethod: 'idp', authMethodTerm });
    expect(access.resolve(secret)).toEqual({ kind: 'refused', message: 'ACL not found' });
  });

  test('count when they come from a neighbour while other gateways do not answer', async () => {
    answer = { kind: 'unconfirmed', zone: '', owner: 'g2', reason: 'it did not answer in time' };
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    arrives = receiveToken;
    expect(mayRead(await access.resolve(secret), 'a')).toBe(true);
  });

  test('include the anonymous one, which is waited for where the end of a take-over came before it', async () => {
    receive('bootstrap', '', { accessorId: '' });
    answer = { kind: 'unconfirmed', zone: '', owner: 'g2', reason: 'it did not answer in time' };
    expect(await access.resolve('')).toMatchObject({ kind: 'unavailable' });
  });

  test('change with their policies', () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    receiveToken();
    expect(mayRead(access.resolve(secret) as Resolution, 'a')).toBe(true);
    const policy = { id: policyId, name: 'x', description: '', rules: '', datacenters: [] };
    access.touch(state.step({ kind: 'acl-policy-put', isNew: false, policy }).touched);
    expect(mayRead(access.resolve(secret) as Resolution, 'a')).toBe(false);
  });

  test('are not judged by a gateway that has not received them all yet', () => {
    receivePolicy(policyId, 'key "a" { policy = "read" }');
    receiveToken();
    const fresh = open();
    expect(fresh.resolve(secret)).toMatchObject({ kind: 'unavailable' });
    expect(fresh.resolve('')).toMatchObject({ kind: 'unavailable' });
  });

  test('leave the recovery token the right to look after this gateway, at all times', () => {
    const resolution = open().resolve('rescue') as Extract<Resolution, { kind: 'caller' }>;
    const { permissions } = resolution.caller;
    expect(permissions.allows('agent', 'gateway', 'write')).toBe(true);
    expect(permissions.allows('agent', 'other', 'write')).toBe(false);
    expect(permissions.allows('node', 'other', 'read')).toBe(true);
    expect(permissions.allows('key', 'a', 'read')).toBe(false);
  });
});
