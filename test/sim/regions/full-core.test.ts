import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { coreTag } from '../../../src/node/core-tag.ts';
import { put } from '../../node/machine.ts';
import { regionsOfThree } from '../lib/regions.ts';

test.each([
  ['names a full core', 'full', (name: string) => `the core of ${name} is full`],
  ['blames its disks only without a full core', undefined, () => 'check the disks'],
])('a group that stores no write %s', async (_, value, adviceOf) => {
  const quiet = await regionsOfThree(1);
  const { fleet } = quiet;
  const leader = must(fleet.up.find(({ process }) => process.machine.groups.leaderships().length > 0));
  const standbys = fleet.up.filter((each) => each !== leader);
  const busy = must(standbys[0]);
  busy.propose({ kind: 'set-tag', name: coreTag, value });
  await quiet.pass(2000);
  for (const each of standbys) fleet.slowDown(each, Infinity, 30_000);
  fleet.clients.command(leader, put('k', '1'), () => {});
  const advice = new Set<string>();
  for (let seconds = 0; seconds < 20; seconds++) {
    await quiet.pass(1000);
    for (const { problem } of leader.process.machine.groups.status())
      if (problem.includes(': ')) advice.add(must(problem.split(': ')[1]));
  }
  expect([...advice]).toEqual([expect.stringContaining(adviceOf(busy.name))]);
});
