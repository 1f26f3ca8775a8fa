import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';
import { plantedFaults } from './faults.ts';

test('every fault of `npm run planted` still has its one place in the code, and its test', () => {
  const outdated = plantedFaults.filter(
    ({ file, change: [text], caughtBy }) =>
      readFileSync(join(projectRoot(), file), 'utf8').split(text).length !== 2 ||
      (caughtBy !== 'simulator' && !existsSync(join(projectRoot(), `test/${caughtBy[0]}.test.ts`))),
  );
  expect(outdated).toEqual([]);
});
