import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { replaceFile } from '../../../../migration/report/files/replace-file.ts';

test('a file is replaced as a whole, only its owner may read it, and no draft is left', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'replace-file-'));
  const path = join(dir, 'evidence.json');
  await replaceFile(path, 'one');
  await replaceFile(path, 'two');
  expect(readFileSync(path, 'utf8')).toBe('two');
  expect(statSync(path).mode & 0o777).toBe(0o600);
  expect(readdirSync(dir)).toEqual(['evidence.json']);
  await expect(replaceFile(join(dir, 'absent', 'evidence.json'), 'x')).rejects.toThrow('ENOENT');
  rmSync(dir, { recursive: true });
});
