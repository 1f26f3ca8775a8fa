import { describe, expect, test } from '@jest/globals';
import { MemoryStore } from '../support/memory-store.ts';
import { Kind } from '../../src/state/kinds.ts';
import { WriteScope } from '../../src/state/write-scope.ts';
import { instantAt } from '../support/instant-at.ts';

const bytes = new Uint8Array([1]);

function scopeOn(store: MemoryStore, highest = 100, nowUs = 50): WriteScope {
  const start = { index: highest, monoMs: 0 };
  const permissions = { termOf: () => 3 };
  return new WriteScope({
    store,
    origin: 1,
    headSeq: 10,
    highest,
    now: instantAt(nowUs),
    start,
    permissions,
  });
}

describe('a write scope', () => {
  test('is changed by a write, and unchanged again when the write is undone', () => {
    const store = new MemoryStore();
    store.transact(() => {
      const scope = scopeOn(store);
      expect(scope.changed).toBe(false);
      const undone = scope.attempt(() => {
        scope.put(Kind.kv, 'a', bytes);
        scope.put(Kind.agentCheck, 'a', bytes);
        expect(scope.changed).toBe(true);
        return { keep: false, value: 'answer' };
      });
      expect(undone).toBe('answer');
      expect([scope.changed, scope.entryCount, scope.touched.size]).toEqual([false, 0, 0]);
      scope.put(Kind.agentCheck, 'a', bytes);
      expect([scope.changed, scope.entryCount, scope.touched.size]).toEqual([true, 0, 0]);
    });
    expect(store.get(Kind.kv, 'a')).toBeUndefined();
  });

  test('keeps earlier writes when an attempt is undone', () => {
    const store = new MemoryStore();
    store.transact(() => {
      const scope = scopeOn(store);
      scope.put(Kind.kv, 'kept', bytes);
      scope.attempt(() => {
        scope.put(Kind.kv, 'undone', bytes);
        return { keep: false, value: undefined };
      });
      expect([...scope.touched]).toEqual(['k/kept']);
      expect(scope.entryCount).toBe(1);
    });
  });

  test('each row knows how many others its log entry has, also after an attempt was undone', () => {
    const store = new MemoryStore();
    const write = (scope: WriteScope, prefix: string, count: number): void => {
      for (let n = 0; n < count; n++) scope.put(Kind.kv, `${prefix}${n}`, bytes);
    };
    store.transact(() => {
      const scope = scopeOn(store);
      write(scope, 'a', 100);
      scope.attempt(() => {
        write(scope, 'undone', 100);
        return { keep: false, value: undefined };
      });
      write(scope, 'b', 200);
      scope.put(Kind.kv, 'b199', new Uint8Array([2]));
      scope.endLastEntry();
    });
    const sizes = new Map<number, Set<number>>();
    for (const { seq, beside } of store.range(Kind.kv, '', undefined)) {
      sizes.set(seq, (sizes.get(seq) ?? new Set()).add(beside + 1));
    }
    // 301 writes: two full entries, and the rest, in which one register was written twice.
    expect([...sizes].toSorted()).toEqual([
      [11, new Set([128])],
      [12, new Set([128])],
      [13, new Set([44])],
    ]);
  });

  test('has a stamp above all earlier ones, and an index equal to it', () => {
    expect(scopeOn(new MemoryStore(), 100, 50)).toMatchObject({ stamp: 102, index: 102 });
    expect(scopeOn(new MemoryStore(), 100, 5000)).toMatchObject({ stamp: 5000, index: 5000, nowMs: 5 });
  });

  test('a different secondary key alone is a change', () => {
    const store = new MemoryStore();
    store.transact(() => scopeOn(store).put(Kind.kv, 'a', bytes, 's1'));
    store.transact(() => {
      const scope = scopeOn(store, 200);
      scope.put(Kind.kv, 'a', bytes, 's1');
      expect(scope.changed).toBe(false);
      scope.put(Kind.kv, 'a', bytes, 's2');
      expect(scope.changed).toBe(true);
    });
  });

  test('a tombstone keeps the secondary key, and a second deletion returns false', () => {
    const store = new MemoryStore();
    store.transact(() => {
      const scope = scopeOn(store);
      scope.put(Kind.kv, 'a', bytes, 's1');
      expect(scope.delete(Kind.kv, 'a')).toBe(true);
      expect(scope.delete(Kind.kv, 'a')).toBe(false);
      expect(scope.delete(Kind.kv, 'absent')).toBe(false);
    });
    expect(store.get(Kind.kv, 'a')).toMatchObject({ value: null, ix: 's1' });
  });

  test('stores the version of another writer under a fresh index of this gateway, if it is higher', () => {
    const store = new MemoryStore();
    const version = { term: 0, timeline: 1, stamp: 7 };
    store.transact(() => scopeOn(store).putVersion(Kind.kv, 'a', version, bytes, null, 5));
    expect(store.get(Kind.kv, 'a')).toMatchObject({
      ...version,
      born: 5,
      modifyIndex: 121,
      createIndex: 121,
    });
    store.transact(() => {
      const scope = scopeOn(store, 200);
      expect(() => scope.putVersion(Kind.kv, 'a', version, bytes, null, 5)).toThrow(
        'a version above the held one',
      );
      scope.putVersion(Kind.kv, 'a', { ...version, stamp: 8 }, new Uint8Array([2]), null, 5);
    });
    expect(store.get(Kind.kv, 'a')).toMatchObject({ stamp: 8, createIndex: 121, modifyIndex: 221 });
    // Born anew at Consul: another life of the key, so another CreateIndex.
    store.transact(() =>
      scopeOn(store, 300).putVersion(Kind.kv, 'a', { ...version, stamp: 12 }, new Uint8Array([2]), null, 11),
    );
    expect(store.get(Kind.kv, 'a')).toMatchObject({ createIndex: 321, modifyIndex: 321 });
  });
});
