import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MemoryStore } from '../../support/memory-store.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { describeScans } from '../../support/scan-suite.ts';
import { describeStore } from '../../support/store-suite.ts';

for (const describeEach of [describeStore, describeScans]) {
  describeEach('MemoryStore', () => {
    const store = new MemoryStore(3);
    return { store, dispose: () => store.close() };
  });

  describeEach('SqliteStore in memory', () => {
    const store = new SqliteStore({ file: ':memory:', rowsPerPage: 3 });
    return { store, dispose: () => store.close() };
  });
}

describeStore('SqliteStore on disk', () => {
  const dir = mkdtempSync(join(tmpdir(), 'grapevine-test-store-'));
  const file = join(dir, 'grapevine.db');
  let store = new SqliteStore({ file });
  return {
    store,
    reopen: () => {
      store.close();
      store = new SqliteStore({ file });
      return store;
    },
    dispose: () => {
      store.close();
      rmSync(dir, { recursive: true, force: true });
    },
  };
});
