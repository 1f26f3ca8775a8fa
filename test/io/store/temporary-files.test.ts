import { mkdtempSync, readdirSync, readlinkSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, test } from '@jest/globals';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { rowOf } from '../../support/store-model.ts';
import { describeNeeding } from '../../support/tools.ts';

/** SQLite unlinks its temporary files at once, so only the descriptors of Linux show them. */
function temporaryFiles(): readonly string[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      return [readlinkSync(`/proc/self/fd/${fd}`)].filter((path) =>
        /\/(#\d+|etilqs_\w+) \(deleted\)$/.test(path),
      );
    } catch {
      // The descriptor of the listing itself.
      return [];
    }
  });
}

describeNeeding(['Linux'], "SQLite's temporary files", () => {
  test('a savepoint that spills needs no directory but that of the database', () => {
    const place = realpathSync(mkdtempSync(join(tmpdir(), 'grapevine-test-spill-')));
    const store = new SqliteStore({ file: join(place, 'grapevine.db') });
    const put = (fill: number): void =>
      store.put({ ...rowOf({ key: 'a' }), value: Buffer.alloc(400_000, fill) });
    try {
      store.transact(() => put(1));
      store.transact(() => {
        store.attempt(() => {
          put(2);
          expect(temporaryFiles().map(dirname)).toEqual([place]);
          return { keep: true, value: undefined };
        });
      });
    } finally {
      store.close();
      rmSync(place, { recursive: true });
    }
  });
});
