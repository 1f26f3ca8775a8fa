import { expect, jest, test } from '@jest/globals';
import { shownCluster } from '../../../compat/fleet/root-zone.ts';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('regional discovery has a leader and is fresh without the root region, and keys keep their guarantees', async () => {
  const quiet = await regionsOfThree(2);
  const { port, machine } = quiet.at(1).process;
  const regional = jest.spyOn(port, 'isRegional', 'get').mockReturnValue(true);
  cutRegion(quiet, 0);
  for (const ms of [0, 30_000]) {
    await quiet.pass(ms);
    for (const kind of ['catalog', 'sessions'] as const) {
      const scope = port.clientScope({ kind });
      expect(await quiet.result(port.confirm(scope))).toEqual({ kind: 'confirmed' });
      expect(port.freshness(scope).knownLeader).toBe(true);
      expect(port.freshness(scope).lastContactMs).toBeLessThan(5000);
    }
  }
  const { leaderId = '', members } = shownCluster(port);
  expect(machine.groups.regionOf(leaderId)).toBe(machine.swim.self.facts.region);
  expect(members.map(({ facts }) => facts.name)).toEqual(['g1', 'g3', 'g5']);
  for (const scope of [
    { kind: 'key', key: 'k' },
    { kind: 'sessions', id: 'never seen' },
  ] as const)
    expect((await quiet.result(port.confirm(port.clientScope(scope)))).kind).toBe('unconfirmed');
  regional.mockRestore();
  expect(shownCluster(port).leaderId).toBeUndefined();
  expect(port.freshness(port.clientScope({ kind: 'catalog' })).knownLeader).toBe(false);
});
