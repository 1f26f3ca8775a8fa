import { expect, test } from '@jest/globals';
import { bootstrapProblem } from '../../../compat/acl/bootstrap.ts';
import { put } from '../../node/machine.ts';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('zones that a server of a group has taken over survive that server, and the return of their old owner', async () => {
  const quiet = await regionsOfThree(2);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(30_000);
  for (const prefix of ['', 'r0/'])
    expect(await quiet.result(quiet.at(1).process.port.zone.takeover(prefix, 'lost'))).toEqual({
      kind: 'done',
    });
  await quiet.pass(1000);
  expect(bootstrapProblem(quiet.at(3).store, quiet.at(3).process.port)).toContain('was taken over');
  quiet.at(1).crash('killed');
  for (const key of ['k', 'r0/k']) expect((await quiet.do(quiet.at(3), put(key, '1'))).kind).toBe('kv');
  heal();
  await quiet.pass(20_000);
  expect(
    quiet
      .at(0)
      .process.port.zones()
      .map(({ group }) => group?.name),
  ).toEqual(['r1', 'r1', 'r1']);
});
