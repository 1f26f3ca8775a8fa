import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { diskTag } from '../../../src/state/space.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { regionsOfThree } from '../lib/regions.ts';

test('a leader at its reserve hands over to the server that has room, and keeps the lead if none has', async () => {
  const quiet = await regionsOfThree(1);
  const leader = (): SimGateway =>
    must(quiet.fleet.up.find(({ process }) => process.machine.groups.leaderships().length > 0));
  const ballot = (): number | undefined => leader().process.machine.groups.leaderships()[0]?.ballot;
  const fill = async (server: SimGateway): Promise<void> => {
    server.propose({ kind: 'set-tag', name: diskTag, value: 'full' });
    await quiet.pass(2000);
  };
  const first = leader();
  const [second, third] = quiet.fleet.gateways.filter((each) => each !== first);
  await fill(must(second));
  expect(leader().name).toBe(first.name);
  await fill(first);
  expect(leader().name).toBe(third?.name);
  const before = ballot();
  await fill(leader());
  await quiet.pass(30_000);
  expect(ballot()).toBe(before);
  expect((await quiet.do(first, put('k', '1'))).kind).toBe('kv');
  first.propose({ kind: 'set-tag', name: diskTag, value: undefined });
  await quiet.pass(2000);
  expect(leader().name).toBe(first.name);
});
