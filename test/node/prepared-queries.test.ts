import { expect, test } from '@jest/globals';
import { Kind } from '../../src/state/kinds.ts';
import { allPreparedQueries, preparedQueryValue } from '../../src/state/catalog/prepared-queries.ts';
import type { PreparedQueryValue, SessionValue } from '../../src/state/values.ts';
import { externalNodes } from '../../src/state/zones/zones.ts';
import { converge, Gateway } from './fleet.ts';
import { register } from './machine.ts';

const ids = [1, 2, 3].map((n) => `00000000-0000-4000-8000-00000000000${n}`);
const [one = '', two = '', session = ''] = ids;

function queryOf(id: string, name: string, more: Partial<PreparedQueryValue> = {}): PreparedQueryValue {
  return {
    id,
    name,
    session: '',
    token: '',
    dnsTtl: '',
    template: { type: '', regexp: '', removeEmptyTags: false },
    service: {
      service: 'web',
      onlyPassing: false,
      near: '',
      connect: false,
      failover: { nearestN: 0, datacenters: null, targets: null },
      ignoreCheckIds: null,
      tags: null,
      nodeMeta: null,
      serviceMeta: null,
    },
    ...more,
  };
}

const create = (query: PreparedQueryValue) => ({ kind: 'prepared-query-put', query, isNew: true }) as const;

const namesAt = (gateway: Gateway): readonly string[] =>
  allPreparedQueries(gateway.store).map((row) => preparedQueryValue(row).name);

function fleet(): readonly [Gateway, Gateway] {
  const [a, b] = [new Gateway('a'), new Gateway('b')];
  a.found();
  converge([a, b]);
  return [a, b];
}

test('one gateway decides all prepared queries, so that a name cannot be taken twice', () => {
  const [a, b] = fleet();
  expect(b.do(create(queryOf(one, 'db')))).toMatchObject({ kind: 'not-owned', owner: a.nodeId });
  expect(a.do(create(queryOf(one, 'db')))).toEqual({ kind: 'catalog' });
  expect(a.do(create(queryOf(two, 'DB')))).toMatchObject({
    message: "name 'DB' aliases an existing query name",
  });
  converge([a, b]);
  expect(namesAt(b)).toEqual(['db']);
});

test('they move with the zone of external nodes, and not with the keys', () => {
  const [a, b] = fleet();
  a.do(create(queryOf(one, 'first')));
  a.do({ kind: 'zone-delegate', prefix: externalNodes, toNodeId: b.nodeId });
  converge([a, b]);
  expect(a.do(create(queryOf(two, 'second')))).toMatchObject({ kind: 'not-owned', owner: b.nodeId });
  expect(b.do(create(queryOf(two, 'second')))).toEqual({ kind: 'catalog' });
  converge([a, b]);
  expect(namesAt(a)).toEqual(['first', 'second']);
  expect(a.state()).toEqual(b.state());
});

test('a query ends with its session, which may be of another gateway', () => {
  const [a, b] = fleet();
  b.do(register('b'));
  converge([a, b]);
  const value: SessionValue = {
    id: session,
    name: '',
    node: 'b',
    lockDelayNs: 0,
    behavior: 'release',
    ttl: '',
    nodeChecks: [],
    serviceChecks: [],
  };
  expect(a.do(create(queryOf(one, 'bound', { session })))).toMatchObject({
    message: `invalid session "${session}"`,
  });
  b.do({ kind: 'session-create', session: value });
  converge([a, b]);
  a.do(create(queryOf(one, 'bound', { session })));
  a.do(create(queryOf(two, 'free')));
  converge([a, b]);
  b.do({ kind: 'session-destroy', id: session });
  converge([a, b]);
  expect([namesAt(a), namesAt(b)]).toEqual([['free'], ['free']]);
});

test('a gateway that joins gets the queries, and one restored from an archive has those of the archive', () => {
  const [a] = fleet();
  a.do(create(queryOf(one, 'db')));
  const c = new Gateway('c');
  c.join(a);
  expect(namesAt(c)).toEqual(['db']);
  a.do(create(queryOf(two, 'later')));
  const restore = { kind: 'restore', archive: c.store, ownNode: 'a', archiveNode: 'c' } as const;
  expect(a.do(restore)).toMatchObject({ kind: 'restored' });
  expect(namesAt(a)).toEqual(['db']);
  expect(a.store.get(Kind.preparedQuery, two)?.value).toBeNull();
});
