import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { getKv } from '../../../src/state/kv/kv.ts';
import { put, register } from '../../node/machine.ts';
import { creating, eu, ThreeRegions, us } from '../lib/three-regions.ts';

// A single gateway in us keeps a session that holds a lock in eu. It is down for a minute, so eu gives the lock to a rival.

const [holder, rival] = ['00000000-0000-4000-8000-000000000001', '00000000-0000-4000-8000-000000000002'];
let world: ThreeRegions;
let renewal: unknown;

beforeAll(async () => {
  world = await ThreeRegions.start([true, false, false]);
  const { quiet } = world;
  const [owner, keeper] = [world.actor(eu), world.actor(us)];
  const acquire = (session: string) => put('leader', '', { kind: 'acquire', session });
  await quiet.do(owner, register('n1'));
  await quiet.pass(1000);
  await quiet.do(keeper, creating(holder, 'n1'));
  await quiet.do(keeper, acquire(holder));
  if (getKv(owner.store, 'leader')?.ix !== holder) throw new Error('the holder did not get the lock');
  keeper.crash('killed');
  await quiet.pass(60_000);
  await quiet.do(owner, creating(rival, 'n1'));
  await quiet.do(owner, acquire(rival));
  world.restart(keeper);
  await quiet.pass(8000);
  renewal = await quiet.result(world.renewing(keeper, holder));
});
afterAll(() => world.close());

test('a rival gets the lock of a session whose gateway has failed', () => {
  expect(getKv(world.actor(eu).store, 'leader')?.ix).toBe(rival);
});

// A known fault: the restart gives the session its full TTL again, and nothing tells its gateway that the lock was taken from it.
test.failing('the session that has lost its lock cannot be renewed', () => {
  expect(renewal).not.toBe(true);
});
