import { expect, test } from '@jest/globals';
import type { JsonObject } from '../../../compat/wire/go-json.ts';
import type { ConsulReader, ListedEntry } from '../../../migration/consul/read/consul-reader.ts';
import { isNewerThanTested } from '../../../migration/consul/rules/tested-versions.ts';
import { aclWarnings } from '../../../migration/once/acl-warnings.ts';
import { unkeptLines } from '../../../migration/operators/unkept-entries.ts';

// No Consul has these fields yet. proof/arrives-unchanged.test.ts covers what a real one holds.

/** What the plan says if each entry also has these fields. */
async function linesWith(more: JsonObject): Promise<readonly string[]> {
  const raws = {
    node: { Node: 'n', Address: '192.0.2.1' },
    service: { ID: 'a', Service: 'web' },
    check: { Node: 'n', CheckID: 'a', Status: 'passing' },
  };
  const reader = {
    serviceNames: () => Promise.resolve({ names: ['web'] }),
    catalogList: ({ kind }: { kind: keyof typeof raws }, reduce: (entry: ListedEntry) => unknown) =>
      Promise.resolve({ entries: [reduce({ node: 'n', id: 'a', raw: { ...raws[kind], ...more } })] }),
  } as unknown as ConsulReader;
  const ID = '11111111-aaaa-4bbb-8ccc-222222222222';
  const query = { ID, Name: 'q', Service: { Service: 'web' }, CreateIndex: 1, ModifyIndex: 1, ...more };
  return [
    ...(await unkeptLines(reader, { sessions: [{ ID, Node: 'n', ...more }], queries: [query] })).map(
      ({ detail }) => detail,
    ),
    ...aclWarnings({
      Policies: [more],
      Roles: [more],
      Tokens: [more],
      AuthMethods: [more],
      BindingRules: [more],
    }),
  ];
}

test('the plan names a field of a newer Consul in each kind of entry', async () => {
  const kinds = (await linesWith({ Colour: 'red' })).map(
    (line) => line.split(' will lose the field Colour')[0],
  );
  expect(kinds.join(', ')).toBe(
    '1 check, 1 node, 1 prepared query, 1 service, 1 session, policies, roles, tokens, auth methods, binding rules',
  );
});

test('a field without a value is no loss', async () => {
  expect(await linesWith({ Colour: '', Sizes: [], Limits: { Most: 0 } })).toEqual([]);
});

test('versions after 1.22 count as untested', () => {
  const versions = ['1.8.7', '1.22.3+ent', '1.23.0-dev', '2.0.0', ''];
  expect(versions.filter(isNewerThanTested)).toEqual(['1.23.0-dev', '2.0.0']);
});
