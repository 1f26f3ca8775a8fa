import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { openHostFile } from '../../../compat/host/host-file.ts';
import { schemaVersion } from '../../../src/io/store/sqlite/schema.ts';

let directory: string;
let file: string;

const ignore = (): void => undefined;
const openAndClose = (): void =>
  openHostFile(file, { debug: ignore, info: ignore, warn: ignore, error: ignore }).close();

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'grapevine-test-host-file-'));
  file = join(directory, 'agent.db');
  openAndClose();
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function raiseVersion(): void {
  const db = new Database(file);
  db.pragma(`user_version = ${schemaVersion + 1}`);
  db.close();
}

test.each([
  ['is no database', () => writeFileSync(file, 'text '.repeat(1000)), 'is damaged'],
  ['has overwritten pages', () => writeFileSync(file, readFileSync(file).fill(0xff, 4096)), 'is damaged'],
  ['is of a newer version', raiseVersion, 'was written by a newer Grapevine'],
])("if a light agent's database %s, the remedy names only its files, and works", (_, spoil, cause) => {
  spoil();
  expect(openAndClose).toThrow(`${file} ${cause}`);
  expect(openAndClose).toThrow(`elete ${file} and ${file}-wal, and start the agent again`);
  expect(openAndClose).not.toThrow('data_dir');
  for (const each of [file, `${file}-wal`]) rmSync(each, { force: true });
  openAndClose();
});
