import { expect, test } from '@jest/globals';
import type { AclCommand } from '../../src/state/acl/commands.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { converge, Gateway } from './fleet.ts';
import { samples } from './sample-commands.ts';

const accessorId = 'aaaaaaaa-0000-4000-8000-000000000001';

function put(description: string, isNew = false, authMethod = ''): AclCommand {
  return {
    kind: 'acl-token-put',
    isNew,
    token: {
      accessorId,
      secretId: isNew ? 'secret' : '',
      description,
      policies: [],
      roles: [],
      serviceIdentities: [],
      nodeIdentities: [],
      templatedPolicies: [],
      local: false,
      authMethod,
      createTime: '',
      expirationTime: '',
      expiresMs: 0,
      legacyType: '',
      legacyRules: '',
    },
  };
}

test('a token that one side of a partition revoked stays revoked, also when the other side changed it later', () => {
  const a = new Gateway('a').found();
  const b = new Gateway('b');
  a.do(put('first', true));
  b.pull(a);
  expect(getAcl(b.store, 'token', accessorId)?.value.description).toBe('first');
  // Cut off from each other: an operator makes `b` the owner there, and `a` does not know.
  b.do({ kind: 'zone-takeover', prefix: '', reason: 'a is away' });
  b.do({ kind: 'acl-delete', table: 'token', id: accessorId });
  for (let i = 0; i < 5; i++) a.do(put(`later ${i}`));
  converge([a, b]);
  for (const gateway of [a, b]) expect(getAcl(gateway.store, 'token', accessorId)).toBeUndefined();
  // The new owner may give the accessor to somebody again.
  b.do(put('again', true));
  converge([a, b]);
  for (const gateway of [a, b]) {
    expect(getAcl(gateway.store, 'token', accessorId)?.value.description).toBe('again');
  }
});

test("after a move of the root zone, nobody's copy counts as current without a logout that the earlier owner had", () => {
  const all = [new Gateway('a').found(), new Gateway('b'), new Gateway('c'), new Gateway('d')] as const;
  const [earlier, later, server, reader] = all;
  earlier.do(samples['acl-auth-method-put']);
  converge(all);
  server.do(put('login', true, 'other'));
  converge(all);
  server.do({ kind: 'acl-delete', table: 'token', id: accessorId });
  earlier.pull(server);
  earlier.do({ kind: 'zone-delegate', prefix: '', toNodeId: later.nodeId });
  for (const gateway of [later, reader]) {
    for (const entry of earlier.entriesFor(gateway))
      if (entry.origin === earlier.replica.origin) gateway.merge(entry, earlier);
    expect(getAcl(gateway.store, 'token', accessorId)).toBeDefined();
    expect(gateway.replica.zoneAwaits({ prefix: '' })).toEqual([server.replica.origin]);
    gateway.pull(earlier);
    expect(getAcl(gateway.store, 'token', accessorId)).toBeUndefined();
    expect(gateway.replica.zoneAwaits({ prefix: '' })).toEqual([]);
  }
});
