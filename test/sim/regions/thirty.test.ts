import { expect, test } from '@jest/globals';
import { shownCluster } from '../../../compat/fleet/root-zone.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { put } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { QuietFleet } from '../lib/quiet-fleet.ts';
import { createSession, cutRegion, makeRegional, regionsOfThree } from '../lib/regions.ts';

const regions = 30;

/** Lets a server renew sessions, in virtual time. */
function equip(quiet: QuietFleet, server: SimGateway): void {
  const { port, services, clock } = server.process;
  Object.assign(port.clock, clock);
  services.renewSession = (id) => quiet.renewals(server).renewForPeer(id);
  makeRegional(server);
}

/**
 * One round of a client's local requests. Returns those that failed. `isWhole` is false while a server of its own region has died
 * unnoticed: a consistent read of the catalog needs that server, and other requests wait for an election.
 */
async function useRegion(
  quiet: QuietFleet,
  server: SimGateway,
  session: string,
  isWhole: boolean,
): Promise<readonly string[]> {
  const { port } = server.process;
  const key = `r${server.region}/k`;
  const startMs = quiet.fleet.nowMs;
  const catalog = port.clientScope({ kind: 'catalog' });
  const { knownLeader, lastContactMs } = port.freshness(catalog);
  const results = {
    'max_stale=2s': !isWhole || (knownLeader && lastContactMs < 2000),
    write: (await quiet.send(server, put(key, String(startMs)))).kind === 'kv',
    read: (await port.confirm({ kind: 'key', key })).kind === 'confirmed',
    renewal: (await quiet.renewals(server).renew(session)) === true,
    leader: shownCluster(port).leaderId !== undefined,
    catalog: !isWhole || (await port.confirm(catalog)).kind === 'confirmed',
    'no wait': !isWhole || quiet.fleet.nowMs - startMs < 100,
  };
  return Object.entries(results).flatMap(([name, isRight]) =>
    isRight ? [] : `${name} at ${server.name}, ${startMs} ms`,
  );
}

test('30 regions lose no local lock and fail no local request, while a server is always down and links flap', async () => {
  const quiet = await regionsOfThree(regions);
  for (const server of quiet.fleet.gateways) equip(quiet, server);
  const holders: { server: SimGateway; session: string; key: string }[] = [];
  for (const server of quiet.fleet.gateways.slice(regions, 2 * regions)) {
    const session = await createSession(quiet, server, server.region, {
      ttl: '10s',
      nodeChecks: ['serfHealth'],
    });
    const key = `r${server.region}/lock`;
    await quiet.do(server, put(key, '', { kind: 'acquire', session }));
    holders.push({ server, session, key });
  }
  await quiet.pass(2000);
  const rounds: Promise<readonly string[]>[] = [];
  // A group loses its leader. The root region is cut off for long enough to be accused, and the link of two others flaps.
  const down = quiet.at(7);
  down.crash('killed');
  const reconnect = cutRegion(quiet, 0);
  for (let step = 0; step < 5; step++) {
    if (step === 3) reconnect();
    const heal = cutRegion(quiet, 3, 4);
    for (const { server, session } of holders)
      rounds.push(useRegion(quiet, server, session, step >= 3 || server.region !== down.region));
    await quiet.pass(4000);
    heal();
    await quiet.pass(1000);
  }
  expect((await quiet.result(Promise.all(rounds))).flat()).toEqual([]);
  expect(holders.map(({ server, key }) => server.store.get(Kind.kv, key)?.ix)).toEqual(
    holders.map(({ session }) => session),
  );
  expect(
    quiet
      .at(1)
      .process.port.groups.list()
      .filter(({ problem }) => problem),
  ).toEqual([]);
  expect(quiet.at(0).process.machine.swim.stats().failures).toBeGreaterThan(2);
}, 600_000);
