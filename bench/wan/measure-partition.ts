import { setTimeout as sleep } from 'node:timers/promises';
import { type Fleet, type Setup, pathOfOthersKey, prefixOf } from './fleet.ts';
import { nowMs } from './http.ts';
import { type Region, regions } from './network.ts';
import type { Outcomes, RepeatedRequest } from './region-orders.ts';

/** A request without an answer by then has failed, as clients give up about then. */
const limitMs = 5000;
/** A light load, which is enough to measure availability. */
const everyMs = 200;
/** How long the servers have, after the network has healed, to become equal. */
const equalMsMax = 120_000;
/** How many writes are tried on a Consul server that is cut off. All are sent at once, since each may wait for `limitMs`. */
const triedInVain = 200;

export interface CutOff {
  /** What became of requests while a region was cut off, by region and then by the name of the request. */
  readonly fared: Readonly<Record<Region, Readonly<Record<string, Outcomes>>>>;
}

export interface Healed {
  /** Writes that were acknowledged meanwhile, by the region that was cut off and by the others. */
  readonly taken: { readonly cutOff: number; readonly others: number };
  /** Until the region that was cut off had the first change of the others. */
  readonly firstMs: number | undefined;
  /** Until every server held the same keys and values; undefined: not within two minutes. */
  readonly equalMs: number | undefined;
  /** Until the region that was cut off acknowledged a write again. */
  readonly writableMs: number | undefined;
}

/** The requests of the load in one region. */
export const kinds = {
  readsOwn: 'reads of its own keys',
  readsOthers: "reads of others' keys",
  readsStale: 'reads with ?stale',
  writesOwn: 'writes to its own keys',
} as const;

function requestsIn(fleet: Fleet, region: Region): readonly RepeatedRequest[] {
  const own = prefixOf(region);
  return [
    { name: kinds.readsOwn, method: 'GET', path: `/v1/kv/${own}known` },
    {
      name: kinds.readsOthers,
      method: 'GET',
      path: pathOfOthersKey(fleet, region),
    },
    { name: kinds.readsStale, method: 'GET', path: `/v1/kv/${own}known?stale` },
    { name: kinds.writesOwn, method: 'PUT', path: `/v1/kv/${own}cut-{n}`, body: 'value-{n}' },
  ];
}

/** Writes the keys that are read during the cut, and waits until all servers have them. */
export async function prepareCut({ clients }: Setup, fleet: Fleet): Promise<void> {
  for (const region of regions) {
    const key = `${prefixOf(region)}known`;
    await clients[region].order('write', { server: fleet.server(region), key, value: 'known' });
  }
  for (const region of regions) {
    const server = fleet.server(region);
    for (const other of regions) {
      const path = `/v1/kv/${prefixOf(other)}known?stale&${fleet.queryFor?.(other) ?? ''}`;
      while ((await clients[region].order('ask', { server, path })).status !== 200) await sleep(50);
    }
  }
}

/** Runs the load in all regions while one is cut off. It ends within `forMs`, with all requests answered or given up. */
export async function measureCut({ clients }: Setup, fleet: Fleet, forMs: number): Promise<CutOff> {
  const fared = await Promise.all(
    regions.map(async (region) => {
      const load = { server: fleet.server(region), requests: requestsIn(fleet, region), everyMs, limitMs };
      return [
        region,
        await clients[region].order('load', { ...load, forMs: Math.max(everyMs, forMs - limitMs) }),
      ] as const;
    }),
  );
  return { fared: Object.fromEntries(fared) as Record<Region, Record<string, Outcomes>> };
}

const changesUnder = (region: Region): string => `${prefixOf(region)}changed-while-cut/`;

/** Writes on both sides of the partition: `changes` keys in the region, and as many in the others together. */
export async function changeBothSides(
  { clients }: Setup,
  fleet: Fleet,
  cutOff: Region,
  changes: number,
): Promise<Healed['taken']> {
  const fill = async (region: Region, count: number, atOnce: number): Promise<number> => {
    const fared = await clients[region].order('fill', {
      server: fleet.server(region),
      prefix: changesUnder(region),
      count,
      atOnce,
      limitMs,
    });
    if (fared.failed > 0)
      console.log(`${fleet.name} in ${region}: ${fared.failed} of ${count} writes failed: ${fared.failure}`);
    return fared.succeeded;
  };
  const others = regions.filter((region) => region !== cutOff);
  const atOnce = fleet.name === 'Consul' ? 256 : 32;
  const [inside, ...outside] = await Promise.all([
    fleet.name === 'Consul' ? fill(cutOff, triedInVain, triedInVain) : fill(cutOff, changes, atOnce),
    ...others.map((region) => fill(region, changes / others.length, atOnce)),
  ]);
  const taken = { cutOff: inside, others: outside.reduce((sum, count) => sum + count, 0) };
  if (fleet.name === 'Grapevine' && taken.cutOff + taken.others < 2 * changes) console.log(fleet.logs());
  return taken;
}

/** Measures how long the fleet takes to recover. To be called when the network heals. */
export async function measureHealing(
  setup: Setup,
  fleet: Fleet,
  cutOff: Region,
  taken: Healed['taken'],
): Promise<Healed> {
  const healedMs = nowMs();
  const [firstAtMs, equalAtMs, writableAtMs] = await Promise.all([
    untilFirst(setup, fleet, cutOff, healedMs + equalMsMax),
    untilEqual(setup, fleet, taken.cutOff + taken.others, healedMs + equalMsMax),
    untilWritable(setup, fleet, cutOff, healedMs + equalMsMax),
  ]);
  return {
    taken,
    firstMs: firstAtMs === undefined ? undefined : firstAtMs - healedMs,
    equalMs: equalAtMs === undefined ? undefined : equalAtMs - healedMs,
    writableMs: writableAtMs === undefined ? undefined : writableAtMs - healedMs,
  };
}

async function untilFirst(
  { clients }: Setup,
  fleet: Fleet,
  region: Region,
  deadlineMs: number,
): Promise<number | undefined> {
  const server = fleet.server(region);
  const others = regions.filter((name) => name !== region);
  while (nowMs() < deadlineMs) {
    const counts = await Promise.all(
      others.map((of) => clients[region].order('count', { server, prefix: changesUnder(of) })),
    );
    if (counts.some((count) => count > 0)) return nowMs();
    await sleep(50);
  }
  return undefined;
}

/** When all servers had all acknowledged writes, and equal content. */
async function untilEqual(
  { clients }: Setup,
  fleet: Fleet,
  expected: number,
  deadlineMs: number,
): Promise<number | undefined> {
  const sumIn = async (region: Region): Promise<number> => {
    const server = fleet.server(region);
    const counts = await Promise.all(
      regions.map((of) => clients[region].order('count', { server, prefix: changesUnder(of) })),
    );
    return counts.reduce((sum, count) => sum + count, 0);
  };
  const digestIn = async (region: Region): Promise<string> => {
    const server = fleet.server(region);
    const digests = await Promise.all(
      regions.map((of) => clients[region].order('digest', { server, prefix: changesUnder(of) })),
    );
    return digests.join(' ');
  };
  while (nowMs() < deadlineMs) {
    const sums = await Promise.all(regions.map(sumIn));
    const atMs = nowMs();
    // A write that timed out may have been stored, so there may be more keys than acknowledged writes.
    if (sums.every((sum) => sum >= expected && sum === sums[0])) {
      const digests = await Promise.all(regions.map(digestIn));
      if (new Set(digests).size === 1) return atMs;
    }
    await sleep(200);
  }
  return undefined;
}

async function untilWritable(
  { clients }: Setup,
  fleet: Fleet,
  region: Region,
  deadlineMs: number,
): Promise<number | undefined> {
  while (nowMs() < deadlineMs) {
    // A short limit: a write that hangs must not hide that a later one would succeed.
    const tries = await clients[region].order('load', {
      server: fleet.server(region),
      requests: [
        { name: 'try', method: 'PUT', path: `/v1/kv/${prefixOf(region)}again`, body: String(nowMs()) },
      ],
      everyMs: 1,
      forMs: 1,
      limitMs: 1000,
    });
    if ((tries['try']?.succeeded ?? 0) > 0) return nowMs();
    await sleep(100);
  }
  return undefined;
}
