import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { put } from '../../node/machine.ts';
import { regionsOfThree } from '../lib/regions.ts';
import { loseEntries } from '../lib/scene.ts';

test('a restarted standby is not ready until it has what its group has written meanwhile', async () => {
  const quiet = await regionsOfThree(1);
  const standby = must(
    quiet.fleet.up.findLast(({ process }) => process.machine.groups.leaderships().length === 0),
  );
  standby.crash('killed');
  for (const key of ['a', 'b', 'c']) await quiet.do(quiet.at(0), put(key, '1'));
  quiet.fleet.restart(standby);
  loseEntries(quiet.fleet, standby, 1500);
  expect(standby.process.port.unfit).toContain('still catching up with its group r0');
  await quiet.until(() => standby.process.port.unfit === '');
  // Readers see a commit once it is flushed.
  await quiet.pass(20);
  expect(['a', 'b'].map((key) => standby.store.get(Kind.kv, key)?.key)).toEqual(['a', 'b']);
});
