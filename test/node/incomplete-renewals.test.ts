import { afterEach, expect, test } from '@jest/globals';
import { getKv } from '../../src/state/kv/kv.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import { QuietFleet } from '../sim/lib/quiet-fleet.ts';
import { Rng } from '../sim/lib/rng.ts';
import { VirtualTime } from '../sim/lib/virtual-time.ts';
import { put, register } from './machine.ts';

const idOf = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;
const id = idOf(0);

let restoreTime: () => void;
afterEach(() => restoreTime());

test('a gateway that has lost its disk renews its session only once it knows the owners of its locks', async () => {
  const quiet = await QuietFleet.start(2, 2);
  const time = new VirtualTime(quiet.fleet.queue);
  restoreTime = time.install();
  const [owner, keeper] = [quiet.at(0), quiet.at(1)];
  const renew = (): Promise<unknown> =>
    quiet.result(
      new Promise((resolve) =>
        time.run({ gateway: keeper, run: keeper.run, rng: new Rng('') }, () =>
          resolve(quiet.renewals(keeper).renew(id)),
        ),
      ),
    );
  await quiet.do(owner, register('host'));
  await quiet.pass(1000);
  const terms = {
    name: '',
    node: 'host',
    lockDelayNs: 0,
    behavior: 'release',
    nodeChecks: [],
    serviceChecks: [],
  } as const;
  await quiet.do(keeper, { kind: 'session-create', session: { ...terms, id, ttl: '1h' } });
  await quiet.do(keeper, put('lock', 'v', { kind: 'acquire', session: id }));
  // These fill the pages between the first session and the grants.
  for (let n = 1; n <= 3000; n++)
    void quiet.send(owner, { kind: 'session-create', session: { ...terms, id: idOf(n), ttl: '' } });
  await quiet.pass(5000);
  expect(getKv(owner.store, 'lock')?.ix).toBe(id);

  keeper.crash('killed');
  quiet.fleet.wipe(keeper, new Rng('wipe'));
  quiet.fleet.restart(keeper);
  await quiet.until(() => getSession(keeper.store, id) !== undefined);
  const heal = quiet.cut(keeper, owner);
  await quiet.pass(100);
  expect(keeper.process.machine.isComplete).toBe(false);
  expect(await renew()).toEqual({ problem: expect.stringContaining('No cluster leader') });

  heal();
  await quiet.until(() => keeper.process.machine.isComplete);
  await quiet.pass(1000);
  expect(await renew()).toBe(true);
});
