import { copyFileSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { openState } from '../../daemon/gateway/open-state.ts';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { configOf } from '../packaging/docker-files.ts';

test('a database that is put back as soon as the gateway has opened its own is noticed', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'grapevine-test-open-'));
  const file = join(dataDir, databaseFile);
  const config = await configOf(['agent', '-server', '-bootstrap', `-data-dir=${dataDir}`]);
  try {
    for (const isNew of [true, false]) {
      const { store, databaseProblem } = openState(config);
      expect(databaseProblem?.()).toBeUndefined();
      if (isNew) {
        store.close();
        continue;
      }
      copyFileSync(file, `${file}.archived`);
      renameSync(`${file}.archived`, file);
      expect(databaseProblem?.()).toMatch(/was replaced while this gateway had it open/);
      store.close();
    }
  } finally {
    rmSync(dataDir, { recursive: true, force: true });
  }
});
