import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { JsonObject } from '../../../../compat/wire/go-json.ts';
import { allPreparedQueries, preparedQueryValue } from '../../../../src/state/catalog/prepared-queries.ts';
import { FakeReplicationReader } from '../../fake-consul/replication-reader.ts';
import { ReplicationFixture, until } from '../fixture.ts';

jest.setTimeout(60_000);

const ids = ['aaaaaaaa-0000-0000-0000-000000000001', 'aaaaaaaa-0000-0000-0000-000000000002'] as const;
let source: FakeReplicationReader;
let fixture: ReplicationFixture;

function put(id: string, name: string, service: string, more: JsonObject = {}): void {
  source.catalogIndex += 1;
  const index = source.catalogIndex;
  const raw = { ID: id, Name: name, Service: { Service: service }, ...more };
  const others = source.queryItems.filter((item) => item.id !== id);
  source.queryItems = [...others, { node: '', id, createIndex: index, modifyIndex: index, raw }].map(
    (item) => ({
      ...item,
      raw: { ...item.raw, CreateIndex: item.createIndex, ModifyIndex: item.modifyIndex },
    }),
  );
  source.wake();
}

function drop(id: string): void {
  source.queryItems = source.queryItems.filter((item) => item.id !== id);
  source.touchCatalog();
}

function stored(): readonly string[] {
  return allPreparedQueries(fixture.state.store).map((row) => {
    const { name, service } = preparedQueryValue(row);
    return `${name} ${service.service}`;
  });
}

const problem = (): string | undefined => fixture.replication.progress('catalog', '')?.problem;
const shown = (): unknown => [stored(), problem(), fixture.replication.status()];

describe('the copy of prepared queries', () => {
  beforeEach(() => {
    source = new FakeReplicationReader();
    fixture = new ReplicationFixture(source);
    fixture.replication.start();
  });
  afterEach(() => fixture.replication.stop());

  test('has all of them, and then each change', async () => {
    put(ids[0], 'web', 'web');
    fixture.step('catalog', '', 'mirror');
    await until(() => stored().join() === 'web web', shown);
    put(ids[1], 'db', 'db');
    await until(() => stored().join() === 'web web,db db', shown);
    put(ids[0], 'web', 'web-2');
    await until(() => stored().join() === 'web web-2,db db', shown);
    drop(ids[0]);
    await until(() => stored().join() === 'db db', shown);
    expect(fixture.counts).toMatchObject({ copied: 3, deleted: 1 });
    expect(problem()).toBeUndefined();
  });

  test('names those whose token it may not see', async () => {
    put(ids[0], 'secret', 'web', { Token: '<hidden>' });
    put(ids[1], 'db', 'db');
    fixture.step('catalog', '', 'mirror');
    await until(() => stored().join() === 'db db', shown);
    expect(problem()).toBe(
      '1 prepared query of Consul cannot be copied: secret: its token is hidden from the token of the gateways, which needs acl:write for it',
    );
    put(ids[0], 'secret', 'web', { Token: 'told' });
    await until(() => stored().length === 2 && problem() === undefined, shown);
  });

  test('keeps what may only be hidden', async () => {
    source.selfAnswer = { ...source.selfAnswer, aclsEnabled: true };
    put(ids[0], 'web', 'web');
    put(ids[1], '', 'db', { Session: ids[0] });
    fixture.step('catalog', '', 'mirror');
    await until(() => stored().length === 2, shown);
    const knowsAcls = (): boolean =>
      JSON.stringify(fixture.replication.status()).includes('"aclsEnabled":true');
    await until(knowsAcls, shown);
    source.mayReadResource = ({ resource }) => resource !== 'acl';
    drop(ids[0]);
    drop(ids[1]);
    await until(() => stored().join() === ' db', shown);
    expect(problem()).toMatch(/^Consul does not show 1 prepared query any more, and may only hide/);
    source.mayReadResource = () => true;
    source.touchCatalog();
    await until(() => stored().length === 0 && problem() === undefined, shown);
  });
});
