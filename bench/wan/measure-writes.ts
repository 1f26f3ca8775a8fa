import { setTimeout as sleep } from 'node:timers/promises';
import { type Percentiles, percentilesOf } from '../percentiles.ts';
import { type Fleet, type Setup, pathOfOthersKey, prefixOf } from './fleet.ts';
import { directions, type Region, regions } from './network.ts';
import type { Seen } from './region-orders.ts';

/** How long the servers are warmed up, since a process that has just started is slow. */
const warmMs = { PUT: 20_000, GET: 3000 };

/**
 * Measures PUTs to a region's own keys, or GETs of the key that `prepareCut` has written in another region. All regions are warmed
 * up together. Then one region is measured at a time, because they share the cores.
 */
export async function measureEachRegion(
  { clients }: Setup,
  fleet: Fleet,
  method: 'GET' | 'PUT',
  count: number,
): Promise<Readonly<Record<Region, Percentiles>>> {
  const time = async (
    region: Region,
    pace: { count: number; warmMs: number },
  ): Promise<readonly number[]> => {
    const path = method === 'PUT' ? `/v1/kv/${prefixOf(region)}put/{n}` : pathOfOthersKey(fleet, region);
    return (
      await clients[region].order('time', {
        server: fleet.server(region),
        method,
        path,
        pauseMs: 10,
        ...pace,
      })
    ).tookMs;
  };
  await Promise.all(regions.map((region) => time(region, { count: 0, warmMs: warmMs[method] })));
  const measure = async (region: Region): Promise<Percentiles> =>
    percentilesOf(await time(region, { count, warmMs: 0 }));
  return { A: await measure('A'), B: await measure('B'), C: await measure('C') };
}

/** Measures PUTs to another region's keys, by `from to`: the region of the client, and that of the keys. */
export async function measureForeignPuts(
  { clients }: Setup,
  fleet: Fleet,
  count: number,
): Promise<ReadonlyMap<string, Percentiles>> {
  const took = await Promise.all(
    directions.map(async ([from, to]) => {
      const answer = await clients[from].order('time', {
        server: fleet.server(from),
        method: 'PUT',
        path: `/v1/kv/${prefixOf(to)}through-${from}/{n}?${fleet.queryFor?.(to) ?? ''}`,
        count,
        pauseMs: 10,
        warmMs: 0,
      });
      return [`${from} ${to}`, percentilesOf(answer.tookMs)] as const;
    }),
  );
  return new Map(took);
}

/** The time from sending a write until a client in another region saw it. */
export interface Visibility {
  /** Seen by blocking queries in the default mode. */
  readonly usual: Percentiles;
  /** Seen by blocking queries with `?stale`. */
  readonly stale: Percentiles;
}

/**
 * Changes a key in every region, and measures when blocking queries in the others see it, by `from to`. The next change is
 * made once the one before was seen everywhere, so that none is missed.
 */
export async function measureVisibility(
  setup: Setup,
  fleet: Fleet,
  count: number,
): Promise<ReadonlyMap<string, Visibility>> {
  const measured = await Promise.all(regions.map((from) => measureChangesOf(setup, fleet, from, count)));
  return new Map(measured.flat());
}

async function measureChangesOf(
  { clients }: Setup,
  fleet: Fleet,
  from: Region,
  count: number,
): Promise<readonly (readonly [string, Visibility])[]> {
  const key = `${prefixOf(from)}visible`;
  const writer = { server: fleet.server(from), key };
  await clients[from].order('write', { ...writer, value: 'before' });
  const watchers = regions
    .filter((region) => region !== from)
    .flatMap((at) => [
      { at, query: '', watch: `${fleet.name} ${from} ${at}` },
      { at, query: 'stale', watch: `${fleet.name} ${from} ${at} stale` },
    ]);
  const there = fleet.queryFor?.(from);
  const seenAtMs = new Map<string, Map<string, number>>();
  let check = (): void => {};
  const saw = ({ watch, value, atMs }: Seen): void => {
    seenAtMs.get(watch)?.set(value, atMs);
    check();
  };
  for (const { at, query, watch } of watchers) {
    seenAtMs.set(watch, new Map());
    clients[at].onSeen(saw);
    const server = fleet.server(at);
    await clients[at].order('watch', { server, key, query: [query, there].filter(Boolean).join('&'), watch });
  }
  const startedMs = new Map<string, number>();
  for (let n = 0; n < count; n++) {
    const value = `change-${n}`;
    const everywhere = new Promise<void>((resolve) => {
      check = () => {
        if ([...seenAtMs.values()].every((seen) => seen.has(value))) resolve();
      };
    });
    const written = await clients[from].order('write', { ...writer, value });
    startedMs.set(value, written.startedMs);
    check();
    await Promise.race([everywhere, sleep(5000)]);
    // The watchers need a moment to ask again. A random pause keeps changes out of step with timers of the servers.
    await sleep(10 + Math.random() * 20);
  }
  for (const { at, watch } of watchers) await clients[at].order('unwatch', { watch });
  const delays = (watch: string): Percentiles =>
    percentilesOf(
      [...startedMs].map(
        ([value, atMs]) => (seenAtMs.get(watch)?.get(value) ?? Number.POSITIVE_INFINITY) - atMs,
      ),
    );
  return watchers
    .filter(({ query }) => query === '')
    .map(({ at, watch }) => [`${from} ${at}`, { usual: delays(watch), stale: delays(`${watch} stale`) }]);
}
