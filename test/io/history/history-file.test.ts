import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import {
  diskMarginBytes,
  HistoryFile,
  type HistoryFileOptions,
} from '../../../src/io/history/history-file.ts';
import { encode } from '../../../src/kernel/codec.ts';
import type { KeyChange } from '../../../src/state/journal.ts';

const [startedMs, hourMs, bytesMax] = [1_800_000_000_000, 3_600_000, 1_000_000];
let directory: string;
let history: HistoryFile;
let stamp = 0;

function open(options: Partial<HistoryFileOptions> = {}): void {
  const file = join(directory, 'history.db');
  history = new HistoryFile({ file, startedMs, ageMsMax: 24 * hourMs, bytesMax, excluded: [], ...options });
}

function change(key: string, before: string, beforeLastedMs = 1): KeyChange {
  const values = { before: Buffer.from(before), after: Buffer.from('new') };
  return {
    key,
    beforeStamp: stamp,
    stamp: ++stamp,
    atMs: startedMs,
    ...values,
    beforeLastedMs,
    author: null,
    isNext: true,
  };
}

const add = (changes: readonly KeyChange[], nowMs = startedMs, roomBytes = Infinity): void =>
  history.append(encode(changes), nowMs, roomBytes);
const many = (length: number, make: (n: number) => KeyChange): KeyChange[] =>
  Array.from({ length }, (_, n) => make(n));
const earlierValues = (key: string): string[] =>
  history.ofKey(key, 20).map(({ id }) =>
    Buffer.from(history.change(id)?.before ?? [])
      .toString()
      .trimEnd(),
  );
const onDisk = (): Buffer =>
  Buffer.concat(readdirSync(directory).map((name) => readFileSync(join(directory, name))));
const reasons = (): string[] => history.coverage().gaps.map(({ reason }) => reason);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'history-'));
  open();
});
afterEach(() => {
  history.close();
  rmSync(directory, { recursive: true });
});

test.each([500, 100_000, 400_000])(
  "a looping writer of %d bytes evicts neither another key's change nor its own last good value",
  (bytes) => {
    add([change('rare', 'first'), change('rare', 'second'), change('hot', 'good')]);
    for (let round = 0; round < 40; round++)
      add(
        many(Math.ceil(100_000 / bytes), () => change('hot', `round ${round}`.padEnd(bytes))),
        startedMs + round * 60_000,
      );
    expect(earlierValues('rare')).toEqual(['second', 'first']);
    expect([earlierValues('hot')[0], earlierValues('hot').at(-1), reasons()]).toEqual([
      'round 39',
      'good',
      ['size'],
    ]);
    history.close();
    expect(onDisk().length).toBeLessThan(1.05 * bytesMax);
  },
);

test.each([
  ['a loop', () => change('hot', 'x'.repeat(20_000))],
  ['a queue', (n: number) => ({ ...change(`queue/${n}`, 'x'.repeat(20_000)), after: null })],
])('%s does not evict a quick correction of a key with a long history', (_, write) => {
  add(many(10, () => change('config', 'long ago')));
  add([change('config', 'older'), change('config', 'good'), ...many(70, write)], startedMs + hourMs);
  expect(earlierValues('config').slice(0, 2)).toEqual(['good', 'older']);
});

test('short-lived keys with ever new names do not evict a value that had lasted', () => {
  add([change('config', 'lasted', 2 * hourMs)]);
  add(many(5000, (n) => change(`jobs/${n}`, 'x'.repeat(500))));
  expect([earlierValues('config'), earlierValues('jobs/0')]).toEqual([['lasted'], []]);
});

test('changes are removed at their maximum age, and the history then begins later', () => {
  add(many(600, () => change('key', 'old')));
  add([change('key', 'young')], startedMs + 2 * hourMs);
  add([], startedMs + 25 * hourMs);
  expect([earlierValues('key'), history.coverage().sinceMs]).toEqual([['young'], startedMs + hourMs]);
});

test("the file gives its room back before the disk's reserve is reached", () => {
  add(many(1000, (n) => change(`key/${n}`, 'x'.repeat(500))));
  add([change('late', 'x')], startedMs, diskMarginBytes - bytesMax);
  expect([history.below('', ''), reasons()]).toEqual([[], ['disk']]);
  expect(onDisk().length).toBeLessThan(50_000);
});

test.each([
  ['a purge', () => history.purge('secret/', startedMs), 'purged'],
  ['a newly excluded prefix', () => [history.close(), open({ excluded: ['secret/'] })], 'excluded'],
])('%s leaves no byte of a value in any file', (_, remove, reason) => {
  add([
    ...many(700, (n) => change(`secret/${n}`, 'hunter2'.repeat(n === 0 ? 2000 : 1))),
    change('secrets', 'stays'),
  ]);
  expect(onDisk().includes('hunter2')).toBe(true);
  remove();
  expect([onDisk().includes('hunter2'), earlierValues('secrets')]).toEqual([false, ['stays']]);
  expect(reasons()).toContain(reason);
});

test('the time between two processes is a gap, and only the owner can read the file', () => {
  add([change('key', 'kept')], startedMs + 1000);
  history.close();
  open({ startedMs: startedMs + hourMs });
  expect(history.coverage().gaps).toEqual([
    { reason: 'stopped', prefix: '', fromMs: startedMs + 1000, toMs: startedMs + hourMs },
  ]);
  expect([earlierValues('key'), statSync(join(directory, 'history.db')).mode & 0o077]).toEqual([['kept'], 0]);
});

test('a value with a flipped bit is not returned', () => {
  add([change('key', 'precious')]);
  history.close();
  const bytes = onDisk();
  bytes.write('q', bytes.indexOf('precious'));
  writeFileSync(join(directory, 'history.db'), bytes);
  open();
  expect(history.ofKey('key', 1).map(({ id }) => history.change(id))).toEqual([undefined]);
});
