import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  checkDatacenter,
  databaseWatch,
  ensureDataDir,
  loadNodeId,
  loadOrigin,
} from '../../../src/io/host/data-dir.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { UnusableDatabaseError } from '../../../src/io/store/sqlite/errors.ts';

const someId = '6a1ab0bd-2d0b-4bd4-ae9c-7b3a2a8f5e10';

let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-data-'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

describe('the data directory', () => {
  test('is created with its parents, and only its owner may use it', () => {
    const inner = join(dir, 'a/b');
    ensureDataDir(inner);
    expect(statSync(inner).mode & 0o777).toBe(0o700);
  });

  test('that cannot be created is refused with its path and advice', () => {
    writeFileSync(join(dir, 'file'), '');
    expect(() => ensureDataDir(join(dir, 'file/data'))).toThrow(UnusableDatabaseError);
    expect(() => ensureDataDir(join(dir, 'file/data'))).toThrow(
      /cannot make data_dir: .*file\/data.*choose a place that may be written/,
    );
  });

  test('stores the node id, which a configured one replaces', () => {
    const minted = loadNodeId(new MemoryStore(), dir, undefined);
    expect(loadNodeId(new MemoryStore(), dir, undefined)).toBe(minted);
    expect(loadNodeId(new MemoryStore(), dir, someId)).toBe(someId);
    expect(loadNodeId(new MemoryStore(), dir, undefined)).toBe(someId);
    expect(readFileSync(join(dir, 'node-id'), 'utf8')).toBe(someId);
    expect(readdirSync(dir)).toEqual(['node-id']);
  });

  test('uses the node id that a Consul stored there, and refuses a file without one', () => {
    writeFileSync(join(dir, 'node-id'), `${someId.toUpperCase()}\n`);
    expect(loadNodeId(new MemoryStore(), dir, undefined)).toBe(someId);
    writeFileSync(join(dir, 'node-id'), '');
    expect(() => loadNodeId(new MemoryStore(), dir, undefined)).toThrow('does not hold a UUID');
  });

  test('in which the node id cannot be written is refused with the reason', () => {
    // A directory takes the place of the temporary file, which stops even root from writing it.
    mkdirSync(join(dir, 'node-id.new'));
    expect(() => loadNodeId(new MemoryStore(), dir, someId)).toThrow(/cannot write .*node-id: EISDIR/);
  });

  test('belongs to one datacenter, and its database keeps one origin', () => {
    const store = new MemoryStore();
    checkDatacenter(store, 'dc1');
    checkDatacenter(store, 'dc1');
    expect(() => checkDatacenter(store, 'dc2')).toThrow(
      'the data directory holds datacenter "dc1", the configuration says "dc2"',
    );
    const origin = loadOrigin(store);
    expect(origin).toMatch(/^[0-9a-f]{32}$/);
    expect(loadOrigin(store)).toBe(origin);
  });
});

describe('the node id', () => {
  test('is taken from the database when its file is lost, and written there again', () => {
    const store = new MemoryStore();
    const id = loadNodeId(store, dir, undefined);
    rmSync(join(dir, 'node-id'));
    expect(loadNodeId(store, dir, undefined)).toBe(id);
    expect(readFileSync(join(dir, 'node-id'), 'utf8')).toBe(id);
  });

  test('is the one that was configured last', () => {
    const store = new MemoryStore();
    loadNodeId(store, dir, undefined);
    loadNodeId(store, dir, someId);
    rmSync(join(dir, 'node-id'));
    expect(loadNodeId(store, dir, undefined)).toBe(someId);
  });
});

describe('watching the database file', () => {
  test('reports a file that was removed or replaced, and not one that was written to', () => {
    const place = mkdtempSync(join(tmpdir(), 'grapevine-watch-'));
    const file = join(place, 'grapevine.db');
    writeFileSync(file, 'one');
    const problem = databaseWatch(file);
    writeFileSync(file, 'one more');
    expect(problem()).toBeUndefined();
    renameSync(file, join(place, 'elsewhere'));
    expect(problem()).toMatch(/was removed while this gateway had it open/);
    writeFileSync(file, 'two');
    expect(problem()).toMatch(/was replaced/);
    renameSync(join(place, 'elsewhere'), file);
    expect(problem()).toBeUndefined();
    rmSync(place, { recursive: true });
  });
});
