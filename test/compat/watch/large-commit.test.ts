import { expect, test } from '@jest/globals';
import { KeptPages } from '../../../compat/watch/kept-pages.ts';
import { RecentKeys } from '../../../compat/watch/recent-keys.ts';
import type { Page } from '../../../compat/wire/list-pages.ts';
import { topic } from '../../../src/state/topics.ts';

/** Of a commit whose last key alone is below `a/`. */
const touched = new Set([...Array.from({ length: 20_000 }, (_, key) => `z/${key}`), 'a/1'].map(topic.key));

test('no page from before a large commit is kept, not even one that was still being read', () => {
  const pages = new KeptPages(1000);
  const page = { from: 'a/', to: 'a0', text: Uint8Array.of(1) } as Page;
  const reading = pages.read('list', 'a/');
  expect(reading.keep(page)).toBe(true);
  pages.touch(touched);
  expect(reading.keep(page)).toBe(false);
  expect(pages.read('list', 'a/').parts('a0')).toEqual([{ from: 'a/', to: 'a0' }]);
});

test('a stream from before a large commit has to read the tree, and one from after it does not', () => {
  const recent = new RecentKeys(1);
  const before = recent.end;
  recent.note(touched, 2);
  recent.note(new Set([topic.key('a/2')]), 3);
  expect([recent.from(before, 'a/'), recent.positionAfter(1)]).toEqual([undefined, undefined]);
  expect(recent.from(recent.positionAfter(2) ?? -1, 'a/')).toEqual(['a/2']);
});
