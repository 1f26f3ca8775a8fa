import { afterEach, expect, test } from '@jest/globals';
import { checkValue, getCheck } from '../../src/state/catalog/catalog.ts';
import type { Command } from '../../src/state/command.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { Row } from '../../src/state/store.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { QuietFleet } from '../sim/lib/quiet-fleet.ts';
import { Rng } from '../sim/lib/rng.ts';
import { VirtualTime } from '../sim/lib/virtual-time.ts';
import { check, put, register } from './machine.ts';

const idOf = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;
const id = idOf(0);

function create(sessionId: string, name = '', ttl = ''): Command {
  const terms = {
    node: 'host',
    lockDelayNs: 0,
    behavior: 'release',
    nodeChecks: [],
    serviceChecks: [],
  } as const;
  return { kind: 'session-create', session: { ...terms, id: sessionId, name, ttl } };
}

/** These sessions fill the first pages of a fetch. */
function createMany(quiet: QuietFleet, gateway: SimGateway): Promise<void> {
  for (let n = 1; n <= 3000; n++) void quiet.send(gateway, create(idOf(n)));
  return quiet.pass(5000);
}

function loseDisk({ fleet }: QuietFleet, gateway: SimGateway): void {
  gateway.crash('killed');
  fleet.wipe(gateway, new Rng('wipe'));
}

let restoreTime = (): void => {};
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
  await quiet.do(keeper, create(id, '', '1h'));
  await quiet.do(keeper, put('lock', 'v', { kind: 'acquire', session: id }));
  await createMany(quiet, owner);
  expect(getKv(owner.store, 'lock')?.ix).toBe(id);

  loseDisk(quiet, keeper);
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

test('it lets no session expire while it refuses renewals, and then gives it its full time', async () => {
  const quiet = await QuietFleet.start(2, 2);
  const [other, keeper] = [quiet.at(0), quiet.at(1)];
  await quiet.do(other, register('host'));
  await quiet.pass(1000);
  await quiet.do(keeper, create(id, '', '10s'));
  await createMany(quiet, other);

  loseDisk(quiet, keeper);
  quiet.fleet.restart(keeper);
  await quiet.until(() => getSession(keeper.store, id) !== undefined);
  const heal = quiet.cut(keeper, other);
  await quiet.pass(25_000);
  expect(keeper.process.machine.isComplete).toBe(false);
  heal();
  await quiet.until(() => keeper.process.machine.isComplete);
  await quiet.pass(15_000);
  expect(getSession(keeper.store, id)).toBeDefined();
  await quiet.pass(10_000);
  expect(getSession(other.store, id)).toBeUndefined();
});

test('it acknowledges no destroy of its session that it has not carried out', async () => {
  const quiet = await QuietFleet.start(2, 2);
  const [other, keeper] = [quiet.at(0), quiet.at(1)];
  await quiet.do(other, register('host'));
  await quiet.pass(1000);
  await createMany(quiet, keeper);

  loseDisk(quiet, keeper);
  quiet.fleet.restart(keeper);
  const acknowledged: string[] = [];
  // One destroy every 5 ms, during the whole fetch and for a while after it.
  for (let n = 3000, left = 20; left > 0; n--, left -= Number(keeper.process.machine.isComplete)) {
    const ended = idOf(n);
    void quiet
      .send(other, { kind: 'session-destroy', id: ended })
      .then(({ kind }) => kind === 'session' && acknowledged.push(ended));
    await quiet.pass(5);
  }
  await quiet.pass(10_000);
  expect(acknowledged.length).toBeGreaterThan(10);
  expect(acknowledged.filter((each) => getSession(other.store, each) !== undefined)).toEqual([]);
});

test('it sets the checks of type session whose sessions began or ended meanwhile, and no others', async () => {
  const quiet = await QuietFleet.start(2, 2);
  const [owner, other] = [quiet.at(0), quiet.at(1)];
  const names = ['ends', 'begins', 'is replaced', 'stays', 'never begins', 'registered later'];
  const checkOf = (name: string) => ({
    ...check('host', name, 'critical'),
    type: 'session',
    definition: JSON.stringify({ SessionName: name }),
  });
  const statuses = (): readonly string[] =>
    names.map((name) => checkValue(getCheck(other.store, 'host', name) as Row).status);
  await quiet.do(owner, register('host', names.slice(0, -1).map(checkOf)));
  await quiet.pass(1000);
  for (const n of [0, 2, 3, 5]) await quiet.do(other, create(idOf(n), names[n]));
  await quiet.pass(1000);
  await quiet.do(owner, register('host', names.slice(-1).map(checkOf)));
  await quiet.pass(1000);
  expect(statuses()).toEqual(['passing', 'critical', 'passing', 'passing', 'critical', 'critical']);

  loseDisk(quiet, owner);
  for (const n of [0, 2]) await quiet.do(other, { kind: 'session-destroy', id: idOf(n) });
  for (const n of [1, 2]) await quiet.do(other, create(idOf(10 + n), names[n]));
  quiet.fleet.restart(owner);
  await quiet.until(() => owner.process.machine.isComplete);
  await quiet.pass(2000);
  expect(statuses()).toEqual(['critical', 'passing', 'passing', 'passing', 'critical', 'critical']);
});
