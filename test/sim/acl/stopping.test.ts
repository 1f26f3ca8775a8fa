import { expect, test } from '@jest/globals';
import { runAclSeed } from './run.ts';

// A gateway stops its background work first, and then serves the requests that are still coming.

test('gateways whose access control was stopped still apply each change of the lists', async () => {
  const { problems, answers } = await runAclSeed('1', { whenPrepared: ({ acl }) => acl.stop() });
  // Such a gateway no longer waits for its region, so it may refuse to judge a token.
  expect(problems.filter((problem) => !problem.includes(' answers "500" ')).slice(0, 3)).toEqual([]);
  expect(answers.refused).toBeGreaterThan(10);
});
