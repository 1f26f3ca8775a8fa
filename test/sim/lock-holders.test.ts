import { afterEach, describe, expect, test } from '@jest/globals';
import { homeRegionHeader, nodeHeader } from '../../compat/wire/http.ts';
import { must } from '../../src/kernel/assert.ts';
import { semaphoreFlags } from '../../src/state/kv/semaphore.ts';
import { kvOp, put } from '../node/machine.ts';
import {
  allHolderKinds,
  LockHolder,
  overlapTooLong,
  type HolderAnswer,
  type HolderPlace,
} from '../support/lock-holders.ts';
import type { Fleet } from './lib/fleet.ts';
import type { SimGateway } from './lib/gateway.ts';
import type { Cut, Host } from './lib/network.ts';
import { cutOff, prefix } from './lib/scene.ts';
import type { HttpAnswer } from './lib/sim-http.ts';
import { atSite, type Site } from './lib/site.ts';
import { ap, creating, eu, ThreeRegions, us } from './lib/three-regions.ts';

// The table of docs/development/indexes-and-locks.md, in virtual time. `npm run drills -- holders-` measures it with processes, beside Consul.

type Ask = (...request: Parameters<HolderPlace['ask']>) => Promise<HttpAnswer>;

function placeAt({ queue }: Fleet, gateway: SimGateway, ask: Ask): HolderPlace {
  return {
    nowMs: () => queue.nowMs,
    sleep: (ms) => new Promise<void>((resolve) => queue.after(ms, () => gateway.enter(resolve))),
    ask: async (...request) => {
      await new Promise<void>((resolve) => gateway.whenAwake(resolve));
      const { status, headers, text } = await ask(...request);
      return { status, text, index: new Headers(headers).get('x-consul-index') ?? '0' };
    },
  };
}

const directions: Readonly<Record<string, (isInside: (host: Host) => boolean) => Cut>> = {
  'is cut off': (isInside) => (from, to) => isInside(from) !== isInside(to),
  'cannot send': (isInside) => (from, to) => isInside(from) && !isInside(to),
  'cannot receive': (isInside) => (from, to) => !isInside(from) && isInside(to),
};

describe('locks that a group grants', () => {
  let world: ThreeRegions;
  afterEach(() => world.close());

  const standbys = (): readonly SimGateway[] => world.of(eu).filter((each) => each !== world.actor(eu));

  function client(gateway: SimGateway, host?: string, more: Record<string, string> = {}): HolderPlace {
    const http = world.httpAt(gateway);
    const headers = host === undefined ? {} : { [nodeHeader]: host, ...more };
    return placeAt(world.quiet.fleet, gateway, (method, path, body) => http(method, path, body, { headers }));
  }

  /** A holder of each kind on the gateway's machine, and one on a host of that gateway. Each has a rival in eu. */
  async function contend(gateway: SimGateway): Promise<readonly (readonly [LockHolder, LockHolder])[]> {
    const { quiet } = world;
    await quiet.do(gateway, world.attaching('db', gateway.region));
    await quiet.do(gateway, world.attaching('web', gateway.region));
    await quiet.pass(1000);
    const holders = [undefined, 'db'].flatMap((host) => {
      const place = client(gateway, host);
      return allHolderKinds.map((kind) => new LockHolder(place, kind, `app/${host ?? 'server'}/${kind}`));
    });
    await quiet.pass(3000);
    const place = client(must(standbys().find((each) => each !== gateway)));
    const pairs = holders.map((each) => [each, new LockHolder(place, each.kind, each.key)] as const);
    await quiet.pass(12_000);
    expect(holders.filter(({ sinceMs, lastAnswer }) => sinceMs === Infinity || lastAnswer)).toEqual([]);
    return pairs;
  }

  const sides = {
    'a standby': () => standbys().slice(0, 1),
    'the leader': () => [world.actor(eu)],
    'another region': () => world.of(us),
  };

  describe.each(Object.entries(sides))('with holders at %s', (where, sideOf) => {
    test.each(Object.entries(directions))('are given up in time if that %s', async (direction, cutOf) => {
      world = await ThreeRegions.start();
      const { quiet } = world;
      const side: readonly Host[] = sideOf();
      const gateway = must(sideOf()[0]);
      const pairs = await contend(gateway);
      quiet.fleet.network.cut(cutOf((host) => side.includes(host)));
      await quiet.pass(90_000);
      expect(
        pairs.filter(([holder, rival]) => holder.untilMs === Infinity || overlapTooLong(holder, rival)),
      ).toEqual([]);
      // A server of Consul that cannot send tells its holders before they have a successor.
      const mayOverlap = direction !== 'cannot send' || where === 'another region';
      expect(pairs.filter(([holder, rival]) => !mayOverlap && holder.untilMs > rival.sinceMs)).toEqual([]);
      // No gateway here judges hosts, so the session of a host needs a TTL to end.
      expect(
        pairs.filter(([, { key, sinceMs }]) => sinceMs === Infinity && key !== 'app/db/without-ttl'),
      ).toEqual([]);
      // A gateway that still receives may see a session on its own node end before any doubt, and then knows no holder.
      const ofOthers = direction === 'cannot send' ? 'app/db/' : 'app/';
      const statuses = [
        client(gateway, 'web').ask('GET', `/v1/kv/${ofOthers}?recurse`),
        ...['keys', 'recurse&stale', 'recurse', 'recurse&cached'].map((query) =>
          client(gateway, 'db').ask('GET', `/v1/kv/app/?${query}`),
        ),
        client(gateway, 'db').ask('PUT', '/v1/txn', '[{"KV":{"Verb":"get","Key":"app/db/go"}}]'),
      ].map(async (answer) => (await answer).status);
      // In the owner's region, every default read needs the leader.
      const other = where === 'another region' ? 200 : 500;
      expect(await quiet.result(Promise.all(statuses))).toEqual([other, other, 200, 500, 500, 500]);
    });

    test.each(['1', '2', '3'])(
      'are kept through a stall of 12 s at all servers of the group, seed %s',
      async (seed) => {
        world = await ThreeRegions.start(undefined, seed);
        const pairs = await contend(must(sideOf()[0]));
        for (const server of world.of(eu)) server.pausedUntilMs = world.quiet.fleet.nowMs + 12_000;
        await world.quiet.pass(45_000);
        expect(pairs.filter(([holder, rival]) => holder.lastAnswer ?? rival.sinceMs < Infinity)).toEqual([]);
      },
    );
  });

  test.each([
    [12_000, 200, 'consistent&index=1'],
    [40_000, 500, 'consistent&index=1'],
    [12_000, 200, 'recurse&index=1'],
    [40_000, 500, 'recurse&index=1'],
  ])(
    'a monitor that its host sends to another region during a stall of %d ms gets %d, with ?%s',
    async (stallMs, status, query) => {
      world = await ThreeRegions.start();
      const { quiet } = world;
      await contend(must(standbys()[0]));
      const startMs = quiet.fleet.nowMs;
      for (const server of world.of(eu)) server.pausedUntilMs = startMs + stallMs;
      await quiet.pass(3000);
      const answer = await quiet.result(
        client(quiet.at(us), 'db', { [homeRegionHeader]: must(quiet.fleet.regionNames[eu]) }).ask(
          'GET',
          `/v1/kv/app/db/go?${query}`,
        ),
      );
      expect([answer.status, quiet.fleet.nowMs - startMs < 18_000]).toEqual([status, true]);
    },
  );

  /** Writes what takes a link of 4 Mbit/s over a minute. */
  async function importInEu(): Promise<void> {
    world.quiet.fleet.network.faults.mbit = 4;
    for (let n = 0; n < 120; n++) await world.quiet.do(world.actor(eu), put(`job/${n}`, 'x'.repeat(300_000)));
  }

  const lagMsAt = ({ process }: SimGateway): number =>
    process.port.freshness({ kind: 'key', key: 'app/' }).lastContactMs;

  test.each([true, false])(
    'are kept in a region whose copy lags behind an import (eu has a group: %s)',
    async (hasGroup) => {
      world = await ThreeRegions.start([hasGroup, true, false]);
      const gateway = world.quiet.at(us);
      const pairs = await contend(gateway);
      await importInEu();
      await world.quiet.pass(40_000);
      const reads = ['app/db/go?', 'app/db/?recurse&', 'job/0?'].map(
        async (path) => (await client(gateway, 'db').ask('GET', `/v1/kv/${path}consistent`)).status,
      );
      expect(await world.quiet.result(Promise.all(reads))).toEqual([200, 200, 500]);
      expect(lagMsAt(gateway)).toBeGreaterThan(40_000);
      expect(pairs.filter(([holder, rival]) => holder.lastAnswer ?? rival.sinceMs < Infinity)).toEqual([]);
    },
  );

  test.each([
    ['small values, which wait in one queue with all other keys', 60_000, 0],
    ['small values, at gateways that have just started', 0, 0],
    ['larger values, at gateways that have just started and wait for the order of a log', 0, 600],
  ])(
    'of a semaphore are kept while contenders come and go behind an import of %s',
    async (_what, ageMs, valueBytes) => {
      world = await ThreeRegions.start([true, true, false]);
      const { quiet } = world;
      // They would only make the test slower.
      for (const spare of world.of(ap)) if (spare !== world.actor(ap)) quiet.fleet.leave(spare);
      await quiet.pass(ageMs);
      const others = client(world.actor(eu));
      const write = async ({ ask }: HolderPlace, path: string, body = ''): Promise<string> =>
        (await quiet.result(ask('PUT', `/v1/${path}`, body))).text;
      const enter = async (place: HolderPlace): Promise<string> => {
        const { ID } = JSON.parse(await write(place, 'session/create')) as { ID: string };
        await write(place, `kv/sem/${ID}?acquire=${ID}&flags=${semaphoreFlags}`);
        await write(place, `kv/sem/.lock?flags=${semaphoreFlags}`, ID);
        return ID;
      };
      const holders: { id: string; answer?: HolderAnswer }[] = [];
      for (const place of world.of(us).map((gateway) => client(gateway))) {
        const holder: (typeof holders)[number] = { id: await enter(place) };
        holders.push(holder);
        // As Go's client: any error of this read ends the hold.
        void (async () => {
          while ((holder.answer?.status ?? 200) === 200)
            holder.answer = await place.ask(
              'GET',
              `/v1/kv/sem?recurse&consistent&index=${holder.answer?.index ?? 0}`,
            );
        })();
      }
      for (const gateway of world.of(us)) gateway.putMs = 4;
      for (let n = 0; n < 250; n++) {
        const ops = Array.from({ length: 40 }, (_, i) => ({
          ...kvOp('set', `job/${n}/${i}`),
          value: new Uint8Array(valueBytes),
        }));
        await quiet.do(world.actor(eu), { kind: 'txn', ops });
      }
      for (let round = 0; round < 12; round++) {
        const id = await enter(others);
        await quiet.pass(150 * round);
        await write(others, round % 2 === 0 ? `kv/sem/${id}?release=${id}` : `session/destroy/${id}`);
        await quiet.pass(100 * round);
      }
      const last = await enter(others);
      await quiet.pass(15_000);
      expect(lagMsAt(quiet.at(us))).toBeGreaterThan(25_000);
      const shows = (text: string | undefined, id: string): boolean =>
        text?.includes(`"Session":"${id}"`) === true;
      expect(
        holders.filter(({ id, answer }) => !shows(answer?.text, id) || !shows(answer?.text, last)),
      ).toEqual([]);
    },
  );

  test('are shown to consistent reads of a lagging copy while their key keeps changing', async () => {
    world = await ThreeRegions.start();
    const { quiet } = world;
    const [owner, session] = [world.actor(eu), '00000000-0000-4000-8000-000000000001'];
    await quiet.do(owner, creating(session, owner.name, { ttl: '' }));
    await quiet.pass(60_000);
    await importInEu();
    const reads: Promise<number>[] = [];
    for (let n = 0; n < 100; n++) {
      await quiet.do(owner, put('app/busy', `${n}`, { kind: 'acquire', session }));
      await quiet.pass(n % 20);
      if (n >= 50)
        reads.push(
          client(quiet.at(us))
            .ask('GET', '/v1/kv/app/busy?consistent')
            .then(({ status }) => status),
        );
    }
    expect(new Set(await quiet.result(Promise.all(reads)))).toEqual(new Set([200]));
  });

  test('in a long list cost a lagging gateway a few questions, and not one each', async () => {
    world = await ThreeRegions.start();
    const { quiet } = world;
    const [gateway, session] = [quiet.at(us), '00000000-0000-4000-8000-000000000001'];
    await quiet.do(gateway, creating(session, gateway.name, { ttl: '' }));
    for (let n = 0; n < 5; n++) {
      const ops = Array.from({ length: 60 }, (_, i) => ({ ...kvOp('lock', `many/${n}/${i}`), session }));
      expect(await quiet.do(gateway, { kind: 'txn', ops })).toMatchObject({ errors: [] });
    }
    await importInEu();
    await quiet.pass(20_000);
    const { counts } = gateway.process.machine.rpc.consistentReads;
    const list = async (folder: string): Promise<readonly number[]> => {
      const before = counts.asked;
      const { status } = await quiet.result(client(gateway).ask('GET', `/v1/kv/${folder}?recurse`));
      return [status, counts.asked - before];
    };
    expect(await list('many/')).toEqual([500, 1]);
    expect(await list('many/0/')).toEqual([200, 60]);
    await quiet.until(() => lagMsAt(gateway) < 5000, 120_000);
    expect(await list('many/')).toEqual([200, 0]);
  });

  test('are not shown to their old holders while the backlog of a cut arrives', async () => {
    world = await ThreeRegions.start();
    const pairs = await contend(world.quiet.at(us));
    const heal = world.cutOff(us);
    await world.quiet.pass(70_000);
    await importInEu();
    heal();
    await world.quiet.pass(30_000);
    expect(lagMsAt(world.quiet.at(us))).toBeGreaterThan(90_000);
    expect(pairs.filter(([holder, rival]) => holder.untilMs > rival.sinceMs)).toEqual([]);
  });

  test.each(['a standby', 'another region'] as const)('are kept at %s through an election', async (name) => {
    world = await ThreeRegions.start();
    const pairs = await contend(must(sides[name]()[0]));
    world.actor(eu).crash('a test');
    await world.quiet.pass(45_000);
    expect(pairs.filter(([holder, rival]) => holder.lastAnswer ?? rival.sinceMs < Infinity)).toEqual([]);
  });
});

describe('locks during a migration', () => {
  /** The simulator's Consul ends no session, so there are no rivals. A real one frees a lock 37 s after the cut at the earliest. */
  const successorMs = 37_000;

  const stepsBack = ['shadow', 'dual', 'mirror', 'passthrough'];

  async function holdIn(site: Site, phase: string): Promise<readonly LockHolder[]> {
    const { fleet, other, pass, cutOver } = site.scene;
    const process = must(fleet.migration.process(other));
    const ask: Ask = (method, path, body) => new Promise((done) => process.request(method, path, body, done));
    const holders = allHolderKinds.map(
      (kind) =>
        new LockHolder(placeAt(fleet, other, ask), kind, prefix + kind, { TTL: undefined, NodeChecks: [] }),
    );
    await pass(3000);
    if (phase === 'cutover') await cutOver();
    for (const back of stepsBack.slice(0, stepsBack.indexOf(phase) + 1)) await site.step(back);
    await pass(12_000);
    expect(holders.filter(({ sinceMs, lastAnswer }) => sinceMs === Infinity || lastAnswer)).toEqual([]);
    return holders;
  }

  test.each([...stepsBack, 'local-reads', 'cutover'])(
    'in %s are kept through 12 s without Consul, and are given up in time by a gateway that stays cut off',
    (phase) =>
      atSite(async (site) => {
        const { fleet, other, pass } = site.scene;
        const holders = await holdIn(site, phase);
        await site.cutLinks(12_000);
        expect(holders.filter(({ lastAnswer }) => lastAnswer)).toEqual([]);
        const cutMs = fleet.nowMs;
        fleet.migration.links.cut(other, 60_000);
        if (phase === 'cutover') cutOff(fleet, other);
        await pass(55_000);
        expect(holders.filter(({ untilMs }) => untilMs - cutMs > successorMs)).toEqual([]);
        for (const holder of holders) holder.stop();
      }),
  );
});
