import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { LastRun, lastRunFile } from '../../../compat/agent/last-run.ts';

const config = { dataDir: mkdtempSync(join(tmpdir(), 'grapevine-last-run-')), stateInMemory: false };
const file = join(config.dataDir, lastRunFile);
afterAll(() => rmSync(config.dataDir, { recursive: true }));

const edit = (from: RegExp, to: string) => (): void =>
  writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));

test.each([
  ['a restart', false, (): void => undefined, false],
  ['a restart while the clock is set', false, edit(/\d+ *$/, '1'), false],
  ['an upgrade from a release without marks', false, (): void => rmSync(file), false],
  ['leaving', true, (): void => undefined, true],
  ['a reboot, however quick', false, edit(/^\S+/, 'other'), true],
  ['a long absence', false, edit(/ \d+/, ' 0'), true],
  ['a loss of power that has emptied the file', false, edit(/.*/, ''), true],
])('only a short restart is no outage: %s', async (_, hasLeft, meanwhile, isOutage) => {
  const run = new LastRun(config);
  run.start();
  await run.stop(hasLeft);
  meanwhile();
  expect(new LastRun(config).outageMs !== undefined).toBe(isOutage);
});
