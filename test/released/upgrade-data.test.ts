import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { releases } from '../support/released.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { SqliteStore } from '../../src/io/store/sqlite/store.ts';
import { upgradeData } from '../../daemon/gateway/upgrade-data.ts';
import { isReplicated, Kind } from '../../src/state/kinds.ts';
import { lockDelayLeftMs, startLockDelay } from '../../src/state/kv/lock-delays.ts';
import { quarantineRowsMax } from '../../src/state/store.ts';
import { encodeValue } from '../../src/state/values.ts';
import { Gateway } from '../node/fleet.ts';
import { put, startUs } from '../node/machine.ts';

function founded(): { readonly gateway: Gateway; readonly store: SqliteStore } {
  const store = new SqliteStore({ file: ':memory:' });
  return { gateway: new Gateway('a', store).found(), store };
}

test.each(releases)('no replicated register of %s is rewritten', (commit) => {
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-upgrade-'));
  cpSync(join(import.meta.dirname, commit, 'eu'), place, { recursive: true });
  const store = new SqliteStore({ file: join(place, 'grapevine.db') });
  try {
    const replicated = (): readonly object[] =>
      store.kinds().flatMap((kind) => (isReplicated(kind) ? [...store.range(kind, '', undefined)] : []));
    const before = replicated();
    expect(before.length).toBeGreaterThan(30);
    upgradeData(store, store.getMeta('origin') as OriginId, 'id');
    expect(replicated()).toEqual(before);
    expect(store.damagedRows()).toEqual([]);
  } finally {
    store.close();
    rmSync(place, { recursive: true });
  }
});

test.each([
  ['without marks gets its head as its mark', undefined, 'head'],
  ['with marks keeps its mark', '7', 'none'],
])('a log whose tombstones were collected %s', (_, markedBelow, expected) => {
  const { gateway, store } = founded();
  gateway.do(put('k', '1'));
  store.transact(() => {
    store.setMeta('collected-below', '7');
    if (markedBelow !== undefined) store.setMeta('marked-below', markedBelow);
  });
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  const { origin, headSeq } = gateway.replica;
  expect(gateway.restarted().originLog(origin)?.collectedSeq).toBe(expected === 'head' ? headSeq : 0);
});

test('an index floor with a value keeps its index, and is collected like a tombstone', () => {
  const { gateway, store } = founded();
  gateway.transact(() =>
    gateway.replica.writeLocally(gateway.now, (scope) => scope.put(Kind.indexFloor, 'web', Uint8Array.of(1))),
  );
  const { modifyIndex = 0 } = store.get(Kind.indexFloor, 'web') ?? {};
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  expect(store.get(Kind.indexFloor, 'web')).toMatchObject({ modifyIndex, value: null });
  gateway.do({ kind: 'collect-tombstones', belowIndex: modifyIndex + 1, limit: 10 });
  expect(store.get(Kind.indexFloor, 'web')).toBeUndefined();
});

test('a lock-delay without its length runs for the longest time, and another one for its own', () => {
  const { gateway, store } = founded();
  gateway.transact(() =>
    gateway.replica.writeLocally(gateway.now, (scope) => {
      scope.put(Kind.lockDelay, 'old', encodeValue({ untilMs: 1 }));
      startLockDelay(scope, 'new', 15_000);
    }),
  );
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  const left: number[] = [];
  gateway.transact(() =>
    gateway.restarted().writeLocally(gateway.now, (scope) => {
      left.push(lockDelayLeftMs(scope, 'old'), lockDelayLeftMs(scope, 'new'));
    }),
  );
  expect(left).toEqual([60_000, 15_000]);
});

/** Quarantines a session, which has several writers, or a key, which has one. */
function quarantine({ store, replica }: Gateway, why: string, kind: Kind): void {
  const version = { term: 1, timeline: 0, stamp: startUs + 2, born: startUs + 2 };
  const place = { why, zone: '', zoneTerm: 0, atUs: startUs, replayed: false };
  const record = { kind, key: 'k', ix: null, value: null, origin: replica.origin, seq: 1 };
  store.transact(() => store.putSetAside('quarantine', { ...version, ...place, ...record }));
}

test('ties leave the quarantine and its count, and forks stay', () => {
  const { gateway, store } = founded();
  quarantine(gateway, 'forked', Kind.session);
  quarantine(gateway, 'forked', Kind.kv);
  quarantine(gateway, 'forked-by-one-writer', Kind.session);
  quarantine(gateway, 'forked', Kind.session);
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  expect(store.setAside('quarantine', 0, 10)).toMatchObject([
    { why: 'forked', kind: Kind.kv },
    { why: 'forked', kind: Kind.session },
  ]);
  expect(store.setAsideCount('quarantine')).toEqual({ now: 2, ever: 2 });
});

test('ties that a full quarantine has dropped do not count, and a later fork does at every later start', () => {
  const { gateway, store } = founded();
  for (let n = 0; n < quarantineRowsMax + 5; n++) quarantine(gateway, 'forked', Kind.session);
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  expect(store.setAsideCount('quarantine')).toEqual({ now: 0, ever: 0 });
  quarantine(gateway, 'forked', Kind.session);
  upgradeData(store, gateway.replica.origin, gateway.nodeId);
  expect(store.setAsideCount('quarantine')).toEqual({ now: 1, ever: 1 });
});
