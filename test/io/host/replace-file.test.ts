import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, jest, test } from '@jest/globals';
import { replaceFile } from '../../../src/io/host/replace-file.ts';

afterEach(() => {
  jest.restoreAllMocks();
});

test.each([
  ['linux', 1],
  ['win32', 0],
] as const)('on %s a replaced file has its new text, and %s directory is flushed', (platform, flushes) => {
  const place = fs.mkdtempSync(join(tmpdir(), 'grapevine-test-replace-'));
  const real = process.platform;
  let flushed = 0;
  jest.spyOn(fs, 'fsyncSync').mockImplementation((descriptor) => {
    if (fs.fstatSync(descriptor).isDirectory()) flushed += 1;
  });
  Object.defineProperty(process, 'platform', { value: platform });
  try {
    replaceFile(join(place, 'file'), 'new');
    expect([fs.readFileSync(join(place, 'file'), 'utf8'), flushed]).toEqual(['new', flushes]);
  } finally {
    Object.defineProperty(process, 'platform', { value: real });
    fs.rmSync(place, { recursive: true });
  }
});
