import { afterEach, beforeEach, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { judgeDisk } from '../../compat/fleet/disk-space.ts';
import { refusalReply } from '../../compat/wire/refusal-reply.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { Replica } from '../../src/node/replica/replica.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { PutMode } from '../../src/state/kv/kv.ts';
import type { KvVerb } from '../../src/state/kv/txn.ts';
import { Space } from '../../src/state/space.ts';
import { encodeKv } from '../../src/state/values.ts';
import { instantAt } from '../support/instant-at.ts';

const now = instantAt(1_700_000_000_000_000);
const session = '11111111-1111-1111-1111-111111111111';
let [store, space, replica] = [] as unknown as [SqliteStore, Space, Replica];

beforeEach(() => {
  store = new SqliteStore({ file: ':memory:' });
  store.countPrefixes(['job/', '']);
  space = new Space('a', [{ prefix: 'job/', bytesMax: 10_000 }], (prefix) => store.bytesBelow(prefix));
  replica = new Replica({ store, space, origin: '0'.repeat(32) as OriginId, nodeId: 'a' });
  store.transact(() => replica.found(now));
});
afterEach(() => store.close());

function statusOf(command: Command): number {
  const { outcome } = store.transact(() => replica.step(command, now));
  return outcome.kind === 'refused' ? refusalReply(outcome).status : 200;
}

const put = (key: string, bytes: number, mode: PutMode = { kind: 'plain' }): number =>
  statusOf({ kind: 'kv-put', key, flags: 0n, value: new Uint8Array(bytes), mode });

const txn = (...ops: readonly (readonly [KvVerb, string, number])[]): number =>
  statusOf({
    kind: 'txn',
    ops: ops.map(([verb, key, bytes]) => ({
      kind: 'kv',
      verb,
      key,
      value: new Uint8Array(bytes),
      flags: 0n,
      index: 0n,
      session,
    })),
  });

const register = (node: string): number =>
  statusOf({
    kind: 'catalog-register',
    node: { id: '', node, address: '10.0.0.1', taggedAddresses: null, meta: null },
    skipNodeUpdate: false,
    checks: [],
  });

test.each(['quota', 'reserve'])('at the %s only writes that add data are refused', (limit) => {
  const dir = limit === 'quota' ? 'job/' : 'app/';
  expect([register('web'), put(`${dir}a`, 9700)]).toEqual([200, 200]);
  if (limit === 'reserve') space.roomBytes = -1;
  const terms = {
    lockDelayNs: 0,
    behavior: 'release',
    ttl: '',
    nodeChecks: [],
    serviceChecks: null,
  } as const;
  const copied = encodeKv({ flags: 0n, lockIndex: 0, session: '', value: new Uint8Array(500) });
  const records = [{ kind: Kind.kv, key: `${dir}copied`, stamp: 4, born: 4, value: copied, ix: null }];
  expect([
    put(`${dir}b`, 1),
    put(`${dir}a`, 9900),
    put(`${dir}lock`, 5000, { kind: 'acquire', session }),
    txn(['cas', `${dir}b`, 1]),
    txn(['delete', `${dir}a`, 0], ['delete', `${dir}a`, 0], ['set', `${dir}b`, 15_000]),
  ]).toEqual(Array(5).fill(507));
  expect([put('other', 1), register('new')]).toEqual(Array(2).fill(limit === 'quota' ? 200 : 507));
  expect([
    register('web'),
    statusOf({ kind: 'session-create', session: { id: session, name: '', node: 'web', ...terms } }),
    put(`${dir}lock`, 100, { kind: 'acquire', session }),
    txn(['unlock', `${dir}lock`, 200]),
    statusOf({ kind: 'mirror-apply', source: 's', timeline: 0, records, cursors: {} }),
    put(`${dir}a`, 9700),
    txn(['delete-tree', dir, 0], ['set', `${dir}b`, 9000]),
    statusOf({ kind: 'kv-delete-tree', prefix: dir }),
  ]).toEqual(Array(8).fill(200));
});

test.each([
  [-1, ['room', 'room'], 200],
  [1e9, ['room', 'full'], 200],
  [1e9, ['room', 'down'], 200],
  [1e9, ['full', 'full'], 507],
  [1e9, ['full', 'down'], 507],
  [-1, ['room', 'down'], 507],
  [1e9, ['full'], 507],
  [1e9, ['room', 'room', 'full', 'down'], 200],
] as const)(
  'a leader with %d bytes of room and the standbys %j responds to new data with %d',
  (roomBytes, states, status) => {
    space.roomBytes = roomBytes;
    space.fellowsOf = () => states.map((state) => ({ name: state, state }));
    expect(put('k', 1)).toBe(status);
  },
);

test("the reserve takes the catalog's compare-and-set, by which a cutover copies Consul's last changes", () => {
  space.roomBytes = -1;
  const node = { id: '', node: 'late', address: '10.0.0.1', taggedAddresses: null, meta: null };
  const write = (verb: 'set' | 'cas'): number =>
    statusOf({ kind: 'txn', ops: [{ kind: 'node', verb, index: 0n, node }] });
  expect([write('set'), write('cas')]).toEqual([507, 200]);
  expect(store.get(Kind.node, 'late')).toBeDefined();
});

test('writes between two samples use the room up', () => {
  space.roomBytes = 5000;
  expect(['a', 'b', 'c'].map((key) => put(key, 1000))).toEqual([200, 200, 507]);
});

test('the running count equals a new one, also after failed transactions', async () => {
  const verbs = fc.constantFrom<KvVerb>('set', 'cas', 'delete', 'delete-tree');
  const op = fc.tuple(verbs, fc.constantFrom('job/', 'job/é', 'job0', '😀'), fc.nat(3000));
  const counts = (): readonly number[] => ['job/', ''].map((prefix) => store.bytesBelow(prefix));
  await fc.assert(
    fc.property(fc.array(op, { maxLength: 4 }), (ops) => {
      txn(...ops);
      const running = counts();
      store.countPrefixes(['job/', '']);
      expect(running).toEqual(counts());
    }),
    { seed: 1 },
  );
});

test.each([
  [10_000, 100, 0, undefined],
  [10_000, 50_000, 0, 'low'],
  [500, 100, 0, 'low'],
  [250, 100, 0, 'full'],
  [250, 100, 5000, undefined],
  [10, 100, 5000, 'full'],
])('a disk with %i MiB free, %i in use and %i in free pages is %s', (free, used, pages, level) => {
  const mib = 2 ** 20;
  const database = { usedBytes: used * mib, freeBytes: pages * mib };
  expect(judgeDisk({ bytes: 100_000 * mib, freeBytes: free * mib }, database).level).toBe(level);
});
