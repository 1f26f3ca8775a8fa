import { mkdtempSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { JsonDirectory } from '../../../migration/swap/json-directory.ts';

let path: string;
let decoded: number;
let directory: JsonDirectory<unknown>;
beforeEach(() => {
  path = mkdtempSync(join(tmpdir(), 'grapevine-files-'));
  decoded = 0;
  directory = new JsonDirectory(path, (_, content) => ((decoded += 1), content?.['Name']));
});
afterEach(() => rmSync(path, { recursive: true }));

/** As Consul does. The file and the directory get this time, in seconds. */
function write(name: string, Name: string, time: number): void {
  writeFileSync(join(path, `${name}.tmp`), JSON.stringify({ Name }));
  renameSync(join(path, `${name}.tmp`), join(path, name));
  for (const each of [join(path, name), path]) utimesSync(each, time, time);
}

test('of a hundred files, only the one that has changed is read again', () => {
  for (let n = 100; n < 200; n++) write(`${n}`, 'old', 1000);
  const first = directory.read();
  expect(directory.read()).toBe(first);
  write('100', 'new', 2000);
  expect(directory.read().slice(0, 2)).toEqual(['new', 'old']);
  expect(decoded).toBe(101);
});

test('a second change within the same tick of the clock is seen', () => {
  const now = Math.ceil(Date.now() / 1000) + 0.5;
  write('a', 'one', now);
  expect(directory.read()).toEqual(['one']);
  writeFileSync(join(path, 'a'), JSON.stringify({ Name: 'two' }));
  utimesSync(join(path, 'a'), now, now);
  expect(directory.read()).toEqual(['two']);
});

test('a removed file is gone', () => {
  write('a', 'one', 1000);
  write('b', 'two', 1000);
  directory.read();
  rmSync(join(path, 'a'));
  expect(directory.read()).toEqual(['two']);
});
