import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { evidenceFile } from '../../../../migration/report/shadow/evidence-store.ts';

test('a store on disk gives back what was saved last, and nothing before', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'evidence-'));
  const store = evidenceFile(join(dir, 'evidence.json'));
  expect(await store.load()).toBeUndefined();
  await store.save('one');
  await store.save('two');
  expect(await store.load()).toBe('two');
  rmSync(dir, { recursive: true });
});
