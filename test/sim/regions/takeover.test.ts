import { describe, expect, test } from '@jest/globals';
import { bootstrapProblem } from '../../../compat/acl/bootstrap.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { put } from '../../node/machine.ts';
import { createSession, cutRegion, regionsOfThree, serversOf } from '../lib/regions.ts';
import { renderConflicts } from '../../../cli/fleet/zone.ts';
import { conflictRow } from '../../../compat/fleet/fleet-json.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { QuietFleet } from '../lib/quiet-fleet.ts';
import { loseEntries } from '../lib/scene.ts';
import { difference } from '../lib/verdict.ts';

test('zones that a server of a group has taken over survive that server, and the return of their old owner', async () => {
  const quiet = await regionsOfThree(2);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(30_000);
  expect(await quiet.result(quiet.at(1).process.port.zone.takeover('', 'lost', true))).toEqual({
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

test.each([
  ['the group if one other server has its data', [3], 'r1'],
  ['the server if no other has its data', [3, 5], undefined],
])('a takeover gives the zone to %s', async (_, deaf, group) => {
  const quiet = await regionsOfThree(2);
  cutRegion(quiet, 0);
  await quiet.pass(30_000);
  for (const n of deaf) loseEntries(quiet.fleet, quiet.at(n), 60_000);
  await takeOver(quiet);
  expect(
    quiet
      .at(1)
      .process.port.zones()
      .find(({ prefix }) => prefix === 'r0/')?.group?.name,
  ).toBe(group);
  expect((await quiet.do(quiet.at(1), put('r0/k', '1'))).kind).toBe('kv');
});

/** Region 1 takes `r0/`. Region 0 keeps the root zone. */
async function takeOver(quiet: QuietFleet): Promise<void> {
  expect(await quiet.result(quiet.at(1).process.port.zone.takeover('r0/', 'lost'))).toEqual({ kind: 'done' });
}

async function lock(
  quiet: QuietFleet,
  at: SimGateway,
  key: string,
  session: string,
  kind: 'acquire' | 'release' = 'acquire',
): Promise<void> {
  expect(await quiet.do(at, put(key, String(quiet.fleet.nowMs), { kind, session }))).toMatchObject({
    applied: true,
  });
}

const knownAt = ({ fleet }: QuietFleet, id: string): number =>
  fleet.up.filter(({ store }) => getSession(store, id) !== undefined).length;

/** Region 1 collects all tombstones, as it does once it has removed the others. */
async function collectTombstones(quiet: QuietFleet): Promise<void> {
  const own = serversOf(quiet, 1);
  await quiet.pass(2000);
  for (const server of own)
    await quiet.do(server, {
      kind: 'collect-tombstones',
      belowIndex: server.now.wallUs,
      stableStamp: Infinity,
      limit: 1000,
    });
}

describe.each([
  ['before the cut, with a session of the old owner', 0, true],
  ['during the cut, with a session of the old owner', 0, false],
  ['before the cut, with a session of a third region', 2, true],
  ['during the cut, with a session of a third region', 2, false],
])('a lock that was taken %s', (_, keeper, isKnown) => {
  test.each(keeper === 0 ? ['by whole state', 'without leaders'] : ['by the log'])(
    'ends that session and no other, if the sides meet %s',
    async (how) => {
      const quiet = await regionsOfThree(keeper === 0 ? 2 : 3);
      const server = quiet.at(keeper);
      const bystander = await createSession(quiet, server, 1);
      const rival = await createSession(quiet, quiet.at(1), 2);
      if (!isKnown) cutRegion(quiet, 1);
      const holder = await createSession(quiet, server, 3);
      for (const key of ['r0/lock', 'not-taken-over']) await lock(quiet, server, key, holder);
      await quiet.pass(1000);
      cutRegion(quiet, 1);
      await quiet.pass(25_000);
      await takeOver(quiet);
      await quiet.pass(12_000);
      await lock(quiet, quiet.at(1), 'r0/lock', rival);
      if (how === 'by whole state') {
        await quiet.do(quiet.at(1), put('r0/gone', ''));
        await quiet.do(quiet.at(1), { kind: 'kv-delete', key: 'r0/gone' });
        await collectTombstones(quiet);
        expect(quiet.at(1).store.get(Kind.session, holder)).toBeUndefined();
      }
      const stopped = how === 'without leaders' ? quiet.fleet.gateways.slice(quiet.fleet.plan.regions) : [];
      for (const each of stopped) each.crash('killed');
      await quiet.pass(3000);
      quiet.fleet.network.heal();
      await quiet.pass(30_000);
      for (const each of stopped) quiet.fleet.restart(each);
      await quiet.pass(15_000);
      const all = quiet.fleet.gateways.length;
      expect([holder, rival, bystander].map((id) => knownAt(quiet, id))).toEqual([0, all, all]);
      expect(['r0/lock', 'not-taken-over'].map((key) => server.store.get(Kind.kv, key)?.ix)).toEqual([
        rival,
        null,
      ]);
      if (how === 'by whole state')
        expect(
          serversOf(quiet, keeper).some(({ process }) => process.machine.replica.counts.joined > 0),
        ).toBe(true);
      else expect(difference(quiet.fleet)).toBeUndefined();
    },
  );
});

test('a holder whose lock has survived a takeover keeps its session when it releases the lock, also under the next leader', async () => {
  const quiet = await regionsOfThree(2);
  const holder = await createSession(quiet, quiet.at(0), 1, { ttl: '1h' });
  const keys = ['r0/untouched', 'r0/written'];
  for (const key of keys) await lock(quiet, quiet.at(0), key, holder);
  await quiet.pass(1000);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(25_000);
  await lock(quiet, quiet.at(0), 'r0/written', holder);
  await takeOver(quiet);
  heal();
  await quiet.pass(30_000);
  for (const key of keys) await lock(quiet, quiet.at(0), key, holder, 'release');
  serversOf(quiet, 1)
    .find(({ process }) => process.machine.groups.leaderships().length > 0)
    ?.crash('killed');
  await quiet.pass(10_000);
  expect(knownAt(quiet, holder)).toBe(5);
});

test('the releases of an expired session are listed, and not replayed over the next holder', async () => {
  const quiet = await regionsOfThree(2);
  const behaviors = ['release', 'delete'] as const;
  for (const [n, behavior] of behaviors.entries())
    await lock(
      quiet,
      quiet.at(0),
      `r0/${behavior}`,
      await createSession(quiet, quiet.at(0), n, { ttl: '10s', behavior }),
    );
  await quiet.do(quiet.at(0), put('r0/deleted', '1'));
  await quiet.pass(1000);
  const heal = cutRegion(quiet, 0);
  await quiet.do(quiet.at(0), put('r0/written', '1'));
  await quiet.do(quiet.at(0), { kind: 'kv-delete', key: 'r0/deleted' });
  await quiet.pass(25_000);
  await takeOver(quiet);
  heal();
  await quiet.pass(30_000);
  const { port } = quiet.at(1).process;
  const listed = renderConflicts(port.conflicts('', 10).map(conflictRow));
  expect(listed.match(/lock release$/gm)).toHaveLength(2);
  expect(listed).toContain('2 open conflicts');
  const replayed = await quiet.result(port.zone.replay(undefined));
  expect(replayed.map(({ key }) => key).toSorted()).toEqual(['r0/deleted', 'r0/written']);
});
