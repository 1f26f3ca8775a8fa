import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import * as fc from 'fast-check';
import fs, {
  existsSync,
  fstatSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fatalDatabaseError } from '../../../src/io/store/sqlite/errors.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Disk, Store } from '../../../src/state/store.ts';
import {
  applyTo,
  ModelStore,
  plainRow,
  rowOf,
  snapshotOf,
  transaction,
  withRisingIndexes,
} from '../../support/store-model.ts';

let dir: string;
let file: string;
let store: SqliteStore;
let disk: Disk;

function open(name: string): void {
  file = join(dir, name);
  store = new SqliteStore({ file, rowsPerPage: 3 });
  disk = must(store.disk);
}

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-disk-'));
  open('db');
});
afterEach(() => {
  jest.restoreAllMocks();
  store.close();
  rmSync(dir, { recursive: true });
});

function commit(work: () => void): Promise<unknown> {
  return new Promise((resolve) => void disk.transact(work, resolve));
}

function idle(): Promise<void> {
  return new Promise((resolve) => disk.whenIdle(resolve));
}

/** The keys of a retained state. */
function keysAt(index: number): unknown {
  const snapshot = must(store.snapshotAt(index, '', undefined));
  const keys = [...snapshot.scanKeys(Kind.kv)];
  snapshot.close();
  return keys;
}

describe('until a commit is on disk', () => {
  /** What each way of reading finds now. */
  function read(): unknown {
    return [Kind.kv, Kind.session].map((kind) => ({
      rows: [...store.range(kind, '', undefined)].map(plainRow),
      some: [...store.range(kind, 'A', 'é', 2)].map(plainRow),
      one: ['', 'a', 'é'].map((key) => plainRow(store.get(kind, key))),
      byIx: [...store.byIndex(kind, 's1')].map(plainRow),
      indexed: [...store.indexed(kind)].map(({ key }) => key).toSorted(),
      indexes: [store.tableIndex(kind), store.highestIndex(), store.kinds()],
    }));
  }

  /** Begins each way of reading that takes a while. Answers how to finish them. */
  function beginReading(): () => unknown {
    const snapshot = store.snapshot();
    const index = store.tableIndex(Kind.kv);
    keysAt(index);
    return () => {
      const rows = [...snapshot.range(Kind.kv, '', undefined), ...snapshot.byIndex(Kind.kv, 's2')];
      const scanned = Array.from(snapshot.scan(Kind.kv), ({ key, modifyIndex }) => [key, modifyIndex]);
      const keys = [...snapshot.scanKeys(Kind.session, 'a')];
      snapshot.close();
      return [scanned, keys, rows.map(plainRow), keysAt(index)];
    };
  }

  test('every read shows the state before it, also one that begins then and ends later', async () => {
    let run = 0;
    await fc.assert(
      fc.property(fc.array(transaction, { maxLength: 6 }), (transactions) => {
        store.close();
        open(`db-${(run += 1)}`);
        const model = new ModelStore();
        const inBackground: Store = new Proxy(store, {
          get: (target, name: 'put') =>
            (name as string) === 'transact'
              ? (work: () => void) => disk.transact(work, () => undefined)
              : target[name].bind(target),
        });
        for (const each of withRisingIndexes(transactions)) {
          const before = read();
          const early = beginReading();
          applyTo(inBackground, each);
          expect(read()).toEqual(before);
          const late = beginReading();
          disk.hurry();
          expect(late()).toEqual(early());
          model.apply(each);
          expect(snapshotOf(store)).toEqual(model.snapshot());
        }
      }),
    );
  });

  test('the first state that is retained lacks it', async () => {
    const flushed = commit(() => store.put(rowOf({ key: 'a' })));
    const index = store.tableIndex(Kind.kv);
    keysAt(index);
    await flushed;
    expect(keysAt(index)).toEqual([]);
  });

  test('a recorder that begins has its keys', () => {
    void commit(() => store.put(rowOf({ key: 'a' })));
    expect([...store.recordKeys(Kind.kv).keys]).toEqual(['a']);
  });

  test('another transaction waits for it, and its writer hears of that first', () => {
    const events: unknown[] = [];
    disk.transact(
      () => store.put(rowOf({ key: 'a' })),
      () => events.push('on disk'),
    );
    store.transact(() => events.push(store.get(Kind.kv, 'a')?.key));
    expect(events).toEqual(['on disk', 'a']);
  });
});

test('a transaction that writes nothing is not flushed', () => {
  const flush = jest.spyOn(fs, 'fdatasyncSync');
  store.transact(() => store.get(Kind.kv, 'a'));
  expect([
    disk.transact(
      () => undefined,
      () => undefined,
    ),
    disk.isBusy(),
  ]).toEqual([false, false]);
  expect(flush).not.toHaveBeenCalled();
});

test('after a failed flush nobody sees the commit, all transactions fail, and the log stays for the next start', async () => {
  const failure = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
  jest.spyOn(fs, 'fdatasync').mockImplementation((_, done) => setImmediate(done, failure));
  const error = await commit(() => store.put(rowOf({ key: 'a' })));
  expect(fatalDatabaseError(error)).toContain('the disk is full');
  expect(store.get(Kind.kv, 'a')).toBeUndefined();
  expect(() => store.transact(() => undefined)).toThrow('no space left');
  expect(() => store.close()).toThrow('no space left');
  expect(existsSync(`${file}-wal`)).toBe(true);
  open('other');
});

test('a flush that was overtaken does not swallow the error of a later commit', async () => {
  const inPool: ((error: Error | null) => void)[] = [];
  jest.spyOn(fs, 'fdatasync').mockImplementation((_, done) => void inPool.push(done));
  void commit(() => store.put(rowOf({ key: 'a' })));
  disk.hurry();
  const later = commit(() => store.put(rowOf({ key: 'b' })));
  expect(inPool).toHaveLength(1);
  inPool.shift()?.(Object.assign(new Error('i/o error'), { code: 'EIO' }));
  inPool.shift()?.(null);
  expect(fatalDatabaseError(await later)).toContain('the disk failed');
  open('other');
});

test('a long log is shortened only when the header of the next one is on disk', async () => {
  const logBytes = (): number => statSync(`${file}-wal`).size;
  const write = (key: string, bytes: number): void => store.put(rowOf({ key, value: Buffer.alloc(bytes) }));
  store.transact(() => {
    for (let nth = 0; nth < 70; nth++) write(`key-${nth}`, 1024 * 1024);
  });
  const long = logBytes();
  const atFlushes: number[] = [];
  jest.spyOn(fs, 'fdatasyncSync').mockImplementation(() => void atFlushes.push(logBytes()));
  disk.hurry();
  expect(atFlushes).toEqual([long, long, long]);
  expect(logBytes()).toBeLessThan(long);
});

test('a checkpoint waits while flushes are slow', async () => {
  let [nowMs, flushMs] = [0, 1200];
  jest.spyOn(performance, 'now').mockImplementation(() => nowMs);
  const beginsCheckpoint = async (key: string): Promise<boolean> => {
    const flushed = commit(() => store.put(rowOf({ key, value: Buffer.alloc(3 * 1024 * 1024) })));
    nowMs += flushMs;
    await flushed;
    return disk.isBusy();
  };
  expect(await beginsCheckpoint('a')).toBe(false);
  flushMs = 1;
  expect(await beginsCheckpoint('b')).toBe(true);
});

describe('a loss of power', () => {
  const blockBytes = 4096;
  const ends = ['', '-wal'];

  /** A file of which only some of the blocks that were written since its last flush have reached the disk. */
  function torn(flushed: Buffer, written: Buffer, hasArrived: (nth: number) => boolean): Buffer {
    const bytes = Buffer.alloc(Math.max(flushed.length, written.length));
    flushed.copy(bytes);
    for (let at = 0, nth = 0; at < written.length; at += blockBytes) {
      const block = written.subarray(at, at + blockBytes);
      if (!block.equals(flushed.subarray(at, at + blockBytes)) && hasArrived(nth++)) block.copy(bytes, at);
    }
    return bytes;
  }

  const arrivals: readonly ((nth: number) => boolean)[] = [
    () => false,
    () => true,
    (nth) => nth % 2 === 0,
    (nth) => nth % 2 === 1,
    (nth) => nth < 3,
    (nth) => nth >= 20,
  ];

  test.each(['in the background', 'on this thread'])(
    'at any flush %s loses nothing that was acknowledged, whichever blocks have arrived',
    async (where) => {
      const flushed = ends.map((end) => readFileSync(file + end));
      const acknowledged = new Map<string, number>();
      let [isOpening, checkpoints] = [false, 0];
      const losePower = (): void => {
        const written = ends.map((end) => readFileSync(file + end));
        for (const [nth, hasArrived] of arrivals.entries()) {
          const left = join(dir, 'left');
          writeFileSync(left, torn(must(flushed[0]), must(written[0]), must(arrivals.at(-nth))));
          writeFileSync(`${left}-wal`, torn(must(flushed[1]), must(written[1]), hasArrived));
          const restarted = new SqliteStore({ file: left });
          const lost = [...acknowledged].filter(
            ([key, seq]) => (restarted.get(Kind.kv, key)?.seq ?? 0) < seq,
          );
          restarted.close();
          expect(lost).toEqual([]);
        }
      };
      const flush = (descriptor: number): void => {
        if (isOpening) return;
        isOpening = true;
        losePower();
        isOpening = false;
        const nth = ends.findIndex((end) => statSync(file + end).ino === fstatSync(descriptor).ino);
        flushed[nth] = readFileSync(file + ends[nth]);
        if (nth === 0) checkpoints += 1;
      };
      // These flushes are slow, and would put checkpoints off.
      jest.spyOn(performance, 'now').mockReturnValue(0);
      jest.spyOn(fs, 'fdatasyncSync').mockImplementation(flush);
      jest.spyOn(fs, 'fdatasync').mockImplementation((descriptor, done) => {
        flush(descriptor);
        setImmediate(done, null);
      });
      // Short and long commits take turns, so that a long one overwrites the place of a short one in the log.
      for (let seq = 1; checkpoints < 4; seq++) {
        const key = `key-${seq % 5}`;
        const value = Buffer.alloc(checkpoints % 2 === 0 && seq % 3 !== 0 ? 10 : 300_000, seq);
        const write = (): void => store.put(rowOf({ key, seq, value }));
        if (where === 'on this thread') store.transact(write);
        else expect(await commit(write)).toBeUndefined();
        acknowledged.set(key, seq);
        if (where === 'in the background') await idle();
      }
      expect(statSync(`${file}-wal`).size).toBeLessThan(3_500_000);
    },
  );
});
