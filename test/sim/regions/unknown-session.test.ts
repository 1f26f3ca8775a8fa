import { expect, test } from '@jest/globals';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('a dead standby does not hide that a session is unknown, but a lost region does', async () => {
  const quiet = await regionsOfThree(2);
  const find = () => quiet.result(quiet.renewals(quiet.at(1)).find('aaaaaaaa-0000-4000-8000-000000000001'));
  quiet.at(4).crash('killed');
  await quiet.pass(20_000);
  expect(await find()).toBeUndefined();
  cutRegion(quiet, 0);
  await quiet.pass(30_000);
  expect((await find())?.problem).toContain('may have created it');
});
