import { beforeEach, describe, expect, test } from '@jest/globals';
import { tokenListing } from '../../compat/routes/acl/common.ts';
import { countingScheduler } from '../support/counting-scheduler.ts';
import { inPieces } from '../support/pieces.ts';
import { countRows } from '../support/rows-read.ts';
import { apiRequest } from '../support/state.ts';
import type { AclCommand } from '../../src/state/acl/commands.ts';
import {
  aclKey,
  anonymousTokenId,
  findAcl,
  getAcl,
  listAcl,
  tokensOver,
  managementPolicyId,
  type AclToken,
} from '../../src/state/acl/values.ts';
import { Kind } from '../../src/state/kinds.ts';
import { decodeValue, encodeValue } from '../../src/state/values.ts';
import { Machine } from '../node/machine.ts';

const none = { policies: [], roles: [], serviceIdentities: [], nodeIdentities: [], templatedPolicies: [] };
const ids = { first: id(1), second: id(2), policy: id(3), role: id(4), token: id(5) };

function id(n: number): string {
  return `aaaaaaaa-0000-4000-8000-${String(n).padStart(12, '0')}`;
}

function bootstrap(accessorId: string, more: object = {}): AclCommand {
  const order = { kind: 'acl-bootstrap', by: 'request', resetIndex: 0, createTime: '' } as const;
  return { ...order, accessorId, secretId: `secret of ${accessorId}`, ...more };
}

function token(accessorId: string, more: object = {}): AclCommand {
  return {
    kind: 'acl-token-put',
    isNew: true,
    token: {
      accessorId,
      secretId: `secret of ${accessorId}`,
      description: '',
      ...none,
      local: false,
      authMethod: '',
      createTime: '',
      expirationTime: '',
      expiresMs: 0,
      legacyType: '',
      legacyRules: '',
      ...more,
    },
  };
}

function policy(more: object = {}): AclCommand {
  const value = { id: ids.policy, name: 'web', description: '', rules: '', datacenters: [], ...more };
  return { kind: 'acl-policy-put', isNew: true, policy: value };
}

describe('access control lists', () => {
  let machine: Machine;
  beforeEach(() => {
    machine = new Machine();
  });

  test('are bootstrapped once, and once more for whoever knows the reset index', () => {
    expect(machine.do(bootstrap(ids.first)).kind).toBe('catalog');
    const index = getAcl(machine.store, 'bootstrap', '')?.row.stamp ?? 0;
    expect(machine.do(bootstrap(ids.second))).toMatchObject({
      message: `Permission denied: ACL bootstrap no longer allowed (reset index: ${index})`,
    });
    expect(machine.do(bootstrap(ids.second, { by: 'reset', resetIndex: index - 1 }))).toMatchObject({
      message: `Invalid bootstrap reset index (specified ${index - 1}, reset index: ${index})`,
    });
    const secretId = `secret of ${ids.first}`;
    expect(machine.do(bootstrap(ids.second, { by: 'reset', resetIndex: index, secretId }))).toMatchObject({
      message: 'Provided token cannot be used because a token with that secret already exists.',
    });
    expect(machine.do(bootstrap(ids.second, { by: 'reset', resetIndex: index })).kind).toBe('catalog');
    expect(machine.do(bootstrap(ids.token, { by: 'reset', resetIndex: index })).kind).toBe('refused');
    expect(listAcl(machine.store, 'token').map(({ value }) => value.accessorId)).toEqual([
      anonymousTokenId,
      ids.first,
      ids.second,
    ]);
  });

  test('count as bootstrapped by a token of the configuration, which is made once', () => {
    const secretId = 'configured';
    machine.do(bootstrap(ids.first, { by: 'configured', secretId }));
    machine.do(bootstrap(ids.second, { by: 'configured', secretId }));
    expect(findAcl(machine.store, 'token', secretId)?.value.accessorId).toBe(ids.first);
    expect(getAcl(machine.store, 'token', ids.second)).toBeUndefined();
    expect(machine.do(bootstrap(ids.second)).kind).toBe('refused');
  });

  test('take a policy or a role away from everybody who has it when it is deleted', () => {
    machine.do(policy());
    const policies = [{ id: '', name: 'WEB' }];
    const role = { id: ids.role, name: 'r', description: '', ...none, policies };
    machine.do({ kind: 'acl-role-put', isNew: true, role });
    expect(machine.do(token(ids.token, { policies, roles: [{ id: ids.role, name: '' }] })).kind).toBe(
      'catalog',
    );
    expect(getAcl(machine.store, 'token', ids.token)?.value).toMatchObject({
      policies: [ids.policy],
      roles: [ids.role],
    });
    machine.do({ kind: 'acl-delete', table: 'policy', id: ids.policy });
    expect(getAcl(machine.store, 'role', ids.role)?.value.policies).toEqual([]);
    machine.do({ kind: 'acl-delete', table: 'role', id: ids.role });
    expect(getAcl(machine.store, 'token', ids.token)?.value).toMatchObject({ policies: [], roles: [] });
  });

  test('have unique names, ids and secrets', () => {
    machine.do(policy());
    expect(machine.do(policy({ id: id(9), name: 'Web' }))).toMatchObject({
      message: 'Invalid Policy: A Policy with Name "Web" already exists',
    });
    machine.do(token(ids.token));
    for (const [given, word] of [
      [{ accessorId: ids.token }, 'AccessorID'],
      [{ secretId: `secret of ${ids.token}` }, 'SecretID'],
      [{ secretId: ids.token }, 'SecretID'],
    ] as const) {
      expect(machine.do(token(id(9), given))).toMatchObject({
        message: `Invalid Token: ${word} is already in use`,
      });
    }
  });

  test('keep the built-in policies as they are, but for their names', () => {
    machine.do(bootstrap(ids.first));
    const held = getAcl(machine.store, 'policy', managementPolicyId)?.value;
    const change = (more: object): unknown =>
      machine.do({ ...(policy({ ...held, ...more }) as object), isNew: false } as AclCommand);
    expect(change({ rules: 'acl = "read"' })).toMatchObject({ kind: 'refused' });
    expect(change({ datacenters: ['dc1'] })).toMatchObject({ kind: 'refused' });
    expect(change({ name: 'everything' })).toMatchObject({ kind: 'catalog' });
  });

  test('keep a revoked token revoked, whatever another gateway wrote later without knowing of it', () => {
    machine.do(token(ids.token));
    const before = getAcl(machine.store, 'token', ids.token)?.row;
    if (before === undefined) throw new Error('no token was made');
    machine.do({ kind: 'acl-delete', table: 'token', id: ids.token });
    const tombstone = machine.store.get(Kind.acl, before.key);
    expect(tombstone?.value).toBeNull();
    // What an update by a gateway that had not heard of it has: the term from before, and any stamp.
    expect(tombstone?.term).toBeGreaterThan(before.term);
    // The same accessor may be used again, and that wins over the tombstone.
    machine.do(token(ids.token));
    expect(machine.store.get(Kind.acl, before.key)).toMatchObject({ term: tombstone?.term });
  });

  test('of a Consul count when the last part is here, without what an earlier attempt left', () => {
    const held = (accessorId: string): AclToken => {
      const order = token(accessorId) as Extract<AclCommand, { kind: 'acl-token-put' }>;
      return { ...order.token, policies: [], roles: [] };
    };
    const part = {
      kind: 'acl-take-over',
      policies: [],
      roles: [],
      tokens: [],
      methods: [],
      rules: [],
    } as const;
    const send = (more: object): unknown => machine.do({ ...part, isFirst: false, isLast: false, ...more });
    send({ isFirst: true, tokens: [held(ids.first)] });
    send({ isFirst: true, tokens: [held(ids.second)] });
    expect(getAcl(machine.store, 'bootstrap', '')).toBeUndefined();
    send({ isLast: true });
    const all = listAcl(machine.store, 'token').map(({ value }) => value.accessorId);
    expect(all).toEqual([anonymousTokenId, ids.second]);
    expect(machine.do(bootstrap(ids.token)).kind).toBe('refused');
    expect(send({ isFirst: true })).toMatchObject({ kind: 'refused', status: 409 });
  });

  test('come back from an archive where both have some, and are left alone otherwise', () => {
    const other = new Machine();
    const restore = (from: Machine): unknown =>
      machine.do({ kind: 'restore', archive: from.store, ownNode: 'a', archiveNode: 'b' });
    const tokens = (): readonly string[] =>
      listAcl(machine.store, 'token').map(({ value }) => value.accessorId);
    other.do(bootstrap(ids.second));
    restore(other);
    expect(tokens()).toEqual([]);
    machine.do(bootstrap(ids.first));
    restore(new Machine());
    expect(tokens()).toEqual([anonymousTokenId, ids.first]);
    restore(other);
    expect(tokens()).toEqual([anonymousTokenId, ids.second]);
  });

  test('take no token of an auth method that was deleted during the login', () => {
    const method = { name: 'idp', type: 'jwt', displayName: '', description: '', maxTokenTtlNs: 0 };
    machine.do({ kind: 'acl-auth-method-put', method: { ...method, tokenLocality: '', config: '{}' } });
    expect(machine.do(token(ids.first, { authMethod: 'idp' })).kind).toBe('catalog');
    machine.do({ kind: 'acl-delete', table: 'auth-method', id: 'idp' });
    expect(machine.do(token(ids.second, { authMethod: 'idp' }))).toMatchObject({
      message: 'auth method "idp" not found',
    });
    expect(listAcl(machine.store, 'token')).toEqual([]);
  });

  test('say so where there is nothing to delete', () => {
    for (const [table, noun] of [
      ['token', 'token'],
      ['policy', 'policy'],
      ['role', 'role'],
      ['auth-method', 'auth method'],
      ['binding-rule', 'binding rule'],
    ] as const) {
      expect(machine.do({ kind: 'acl-delete', table, id: id(9) })).toEqual({
        kind: 'refused',
        status: 404,
        message: `Cannot find ${noun} to delete`,
      });
    }
  });

  test('drop the token of a login at a gateway that had not heard that its auth method was deleted', () => {
    const method = { name: 'idp', type: 'jwt', displayName: '', description: '', maxTokenTtlNs: 0 };
    const put = { ...method, tokenLocality: '', config: '{}' };
    machine.do({ kind: 'acl-auth-method-put', method: put });
    machine.do(token(ids.token, { authMethod: 'idp' }));
    const late = machine.store.get(Kind.acl, aclKey('token', ids.token));
    if (late === undefined) throw new Error('no token was made');
    machine.do({ kind: 'acl-delete', table: 'auth-method', id: 'idp' });
    machine.store.transact(() => machine.store.put({ ...late, key: aclKey('token', ids.first) }));
    // One of a method that never was here was taken over from a Consul, and stays.
    machine.store.transact(() =>
      machine.store.put({
        ...late,
        key: aclKey('token', ids.second),
        value: encodeValue({ ...decodeValue<AclToken>(late.value as Uint8Array), authMethod: 'other' }),
      }),
    );
    machine.do({ kind: 'acl-expire' });
    const left = machine.store.range(Kind.acl, 'token/', 'token0');
    expect([...left].filter(({ value }) => value !== null).map(({ key }) => key)).toEqual([
      aclKey('token', ids.second),
    ]);
  });

  test('list and drop a thousand tokens some hundred at a time', async () => {
    const nowMs = machine.nowUs / 1000;
    for (let nth = 1000; nth < 2000; nth++) {
      const expiresMs = nth % 100 === 0 ? nowMs - 1 : 0;
      machine.do(token(ids.token.slice(0, -4) + nth, { secretId: `secret-${nth}`, expiresMs }));
    }
    const rowsRead = countRows(machine.store);
    const expectFew = (): void => expect(rowsRead()).toBeLessThan(400);
    const over = await countingScheduler(128, expectFew).run('', tokensOver(machine.store, nowMs));
    expectFew();
    machine.do({ kind: 'acl-expire', ids: over });
    expectFew();
    const list = tokenListing(apiRequest('GET', '/v1/acl/tokens'), '', () => ({}));
    expect(
      JSON.parse(inPieces(list.evaluate(machine.store, new Set()), expectFew).pieces.join('')),
    ).toHaveLength(990);
  });

  test('drop tokens that have expired', () => {
    const nowMs = machine.nowUs / 1000;
    machine.do(token(ids.token, { expiresMs: nowMs - 1 }));
    machine.do(token(ids.first, { expiresMs: nowMs + 60_000 }));
    machine.do({ kind: 'acl-expire' });
    expect(listAcl(machine.store, 'token').map(({ value }) => value.accessorId)).toEqual([ids.first]);
  });
});
