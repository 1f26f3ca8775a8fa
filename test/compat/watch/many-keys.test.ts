import { expect, test } from '@jest/globals';
import { RecentKeys } from '../../../compat/watch/recent-keys.ts';
import { topic } from '../../../src/state/topics.ts';

test('after a large command a follower has to read its tree again, and then gets single keys', () => {
  const recent = new RecentKeys(1);
  const before = recent.end;
  recent.note(new Set([topic.key('tree/a'), topic.keysBelow('tree/')]), 2);
  expect([recent.from(before, 'tree/'), recent.positionAfter(1)]).toEqual([undefined, undefined]);
  const after = recent.end;
  recent.note(new Set([topic.key('tree/b')]), 3);
  expect([recent.from(after, 'tree/'), recent.positionAfter(2)]).toEqual([['tree/b'], after]);
});
