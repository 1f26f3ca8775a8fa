import { spawnSync } from 'node:child_process';
import { closeSync, fdatasyncSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { findConsulBinary } from '../../test/support/real-consul.ts';
import { type RegionClient, startClient } from './region-client.ts';
import { startConsulFleet } from './consul-fleet.ts';
import { type Percentiles, percentilesOf } from '../percentiles.ts';
import type { Fleet, Setup } from './fleet.ts';
import { startGatewayFleet } from './gateway-fleet.ts';
import { type RunResources, openRunResources } from './run-resources.ts';
import {
  changeBothSides,
  type CutOff,
  type Healed,
  kinds,
  measureCut,
  measureHealing,
  prepareCut,
} from './measure-partition.ts';
import {
  measureEachRegion,
  measureForeignPuts,
  measureVisibility,
  type Visibility,
} from './measure-writes.ts';
import { measureNarrowLink } from './measure-narrow.ts';
import { openNamespaces } from './namespaces.ts';
import { delayMs, directions, ports, type Region, regions, type WanNetwork } from './network.ts';
import { openRelays } from './relays.ts';
import {
  printAside,
  printHead,
  printShare,
  printCounts,
  printTimes,
  printUntil,
  shortened,
} from './table.ts';
import { measureFederation } from './federation.ts';
import { startEtcdFleet } from './etcd-fleet.ts';

// `npm run bench -- wan`: three groups of gateways, one Consul datacenter, three federated ones, and one cluster of etcd do the
// same work in one run, in three regions with the delays of a wide area network between them.
// Regions are network namespaces for root, and else relays on loopback.
//
//   GRAPEVINE_BENCH_SAMPLES   how many writes are measured for each figure (200)
//   GRAPEVINE_BENCH_SECONDS   how long a region is cut off (60)
//   GRAPEVINE_BENCH_CHANGES   how many keys are written on each side meanwhile (10,000)
//   GRAPEVINE_BENCH_CUT       which region: A, B or C (C)
//   GRAPEVINE_BENCH_MBIT      the rate of the narrow links, in whole Mbit/s (20)
//   GRAPEVINE_BENCH_ONLY      `gateway` or `consul` alone
//   GRAPEVINE_BENCH_PART      `regions` (one datacenter), `datacenters` (a federation of two) or `narrow` (an import) alone
//   GRAPEVINE_BENCH_NETWORK   `relays`: also for root

const samples = Number(process.env['GRAPEVINE_BENCH_SAMPLES'] ?? 200);
const seconds = Number(process.env['GRAPEVINE_BENCH_SECONDS'] ?? 60);
const changes = Number(process.env['GRAPEVINE_BENCH_CHANGES'] ?? 10_000);
const cutOff = regions.find((region) => region === process.env['GRAPEVINE_BENCH_CUT']) ?? 'C';
const mbit = Number(process.env['GRAPEVINE_BENCH_MBIT'] ?? 20);
const only = process.env['GRAPEVINE_BENCH_ONLY'] ?? '';
const part = process.env['GRAPEVINE_BENCH_PART'] ?? '';
const asRoot = process.getuid?.() === 0 && process.env['GRAPEVINE_BENCH_NETWORK'] !== 'relays';

const systems = ['Grapevine', 'Consul', 'Federated Consul', 'etcd'] as const;

/** What was measured of one fleet. */
interface Measured {
  ownPuts?: Readonly<Record<Region, Percentiles>>;
  visibility?: ReadonlyMap<string, Visibility>;
  foreignPuts?: ReadonlyMap<string, Percentiles>;
  reads?: Readonly<Record<Region, Percentiles>>;
  cut?: CutOff;
  healed?: Healed;
}

const resources = await openRunResources();
let network: WanNetwork | undefined;
let closing: Promise<void> | undefined;
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => void close().finally(() => process.exit(130)));
}
try {
  network = (asRoot ? await triedNamespaces(resources) : undefined) ?? (await openRelays(resources));
  await run(resources, network);
} finally {
  await close();
}

/** Undefined: network namespaces are not possible here, as for root in some containers. */
async function triedNamespaces(kept: RunResources): Promise<WanNetwork | undefined> {
  try {
    return await openNamespaces(kept);
  } catch (error) {
    console.log(`No network namespaces: ${error instanceof Error ? error.message : String(error)}`);
    return undefined;
  }
}

function close(): Promise<void> {
  // Servers end first, since without a network they would wait for each other.
  closing ??= resources.close().then(() => network?.close());
  return closing;
}

async function run(kept: RunResources, wan: WanNetwork): Promise<void> {
  const clients = Object.fromEntries(
    regions.map((region) => [region, startClient(wan, region, kept.place)]),
  ) as Record<Region, RegionClient>;
  const setup: Setup = { resources: kept, network: wan, clients };
  await printNetwork(setup);
  printDisk(kept.place);
  const runs = (name: string): boolean => part === '' || part === name;
  const fleets = runs('regions') ? await measureRegions(setup) : [];
  if (runs('datacenters')) await measureFederation(setup, Math.ceil(samples / 2), only);
  // It comes last, so all other figures are those of wide links.
  if (runs('narrow') && only !== 'consul') {
    const gateways = fleets.find(({ name }) => name === 'Grapevine') ?? (await startGatewayFleet(setup));
    await measureNarrowLink(setup, gateways, mbit);
  }
  console.log(`Network: ${await wan.report()}.`);
}

async function measureRegions(setup: Setup): Promise<readonly Fleet[]> {
  const fleets = await startFleets(setup);
  try {
    await measure(setup, fleets);
    return fleets;
  } catch (error) {
    for (const fleet of fleets) console.log(fleet.logs());
    throw error;
  }
}

async function measure(setup: Setup, fleets: readonly Fleet[]): Promise<void> {
  for (const fleet of fleets) console.log(`${fleet.name}: ${await fleet.describe()}.`);
  console.log('Times are p50 / p99.');
  const measured: Record<Fleet['name'], Measured> = {
    Grapevine: {},
    Consul: {},
    'Federated Consul': {},
    etcd: {},
  };
  const columns = systems.map((system) => measured[system]);

  printHead('PUT', systems);
  for (const fleet of fleets)
    measured[fleet.name].ownPuts = await measureEachRegion(setup, fleet, 'PUT', samples);
  for (const region of regions) {
    const figures = columns.map(({ ownPuts }) => ownPuts?.[region]);
    const federatedMs = measured['Federated Consul'].ownPuts?.[region].p50 ?? 5;
    printTimes(`in ${region}, to keys that it owns`, figures, { p50Max: Math.round(20 * federatedMs) / 10 });
  }
  // In a cluster over all regions no region owns keys: all PUTs of a region are alike.
  for (const fleet of fleets.filter(({ name }) => name !== 'Consul' && name !== 'etcd'))
    measured[fleet.name].foreignPuts = await measureForeignPuts(setup, fleet, Math.ceil(samples / 2));
  for (const [from, to] of directions) {
    const name = `in ${from}, to keys that ${to} owns (${2 * delayMs(from, to)} ms there and back)`;
    const figures = columns.map(
      ({ foreignPuts, ownPuts }) => foreignPuts?.get(`${from} ${to}`) ?? ownPuts?.[from],
    );
    printTimes(name, figures, { p50Max: 2 * delayMs(from, to) + 10 });
  }

  printHead("GET of another region's key", systems);
  for (const fleet of fleets) await prepareCut(setup, fleet);
  for (const fleet of fleets)
    measured[fleet.name].reads = await measureEachRegion(setup, fleet, 'GET', Math.ceil(samples / 2));
  for (const region of regions)
    printAside(
      `in ${region}`,
      columns.map(({ reads }) => reads?.[region]),
    );

  printHead('A change, from its PUT to the blocking query there', systems);
  for (const fleet of fleets.filter(({ name }) => name !== 'etcd'))
    measured[fleet.name].visibility = await measureVisibility(setup, fleet, samples);
  for (const [from, to] of directions) {
    const oneWayMs = delayMs(from, to);
    const seen = columns.map(({ visibility }) => visibility?.get(`${from} ${to}`));
    const goal = { p50Max: oneWayMs + 10, p99Max: oneWayMs + 40 };
    printTimes(
      `of ${from}, seen in ${to} (${oneWayMs} ms away)`,
      seen.map((each) => each?.usual),
      goal,
    );
    printAside(
      '    by a query with ?stale',
      seen.map((each) => each?.stale),
    );
  }

  await measureCutOff(setup, fleets, measured);
  printCutOff(columns);
  for (const fleet of fleets) console.log(`\n${fleet.name}: ${await fleet.describe()}.`);
}

async function printNetwork({ clients, network: wan }: Setup): Promise<void> {
  for (const region of regions) {
    await clients[region].order('echo', { address: wan.bindAddress(region), port: ports.echo });
  }
  const measured = await Promise.all(
    directions
      .filter(([from, to]) => from < to)
      .map(async ([from, to]) => {
        const ask = { address: wan.advertiseAddress(to), port: ports.echo, count: 20 };
        const { p50 } = percentilesOf(await clients[from].order('ping', ask));
        return `${from}-${to} ${p50.toFixed(1)} ms (${2 * delayMs(from, to)} wanted)`;
      }),
  );
  console.log(`Three regions in ${wan.how}; round trips between them: ${measured.join(', ')}.`);
}

/** Prints how long the disk takes, since every write of either fleet waits for it. */
function printDisk(place: string): void {
  const file = openSync(join(place, 'disk'), 'w');
  const tookMs: number[] = [];
  for (let n = 0; n < 100; n++) {
    writeSync(file, Buffer.alloc(4096));
    const startedMs = performance.now();
    fdatasyncSync(file);
    tookMs.push(performance.now() - startedMs);
  }
  closeSync(file);
  const { p50, p99 } = percentilesOf(tookMs);
  console.log(`The disk takes 4 KiB for good in ${p50.toFixed(1)} / ${p99.toFixed(1)} ms.`);
}

async function startFleets(setup: Setup): Promise<readonly Fleet[]> {
  const binary = findConsulBinary();
  if ('missing' in binary && only !== 'gateway') console.log(`Without a Consul beside it: ${binary.missing}`);
  const withConsul = only !== 'gateway' && 'path' in binary;
  const withEtcd = only === '' && spawnSync('etcd', ['--version']).status === 0;
  if (only === '')
    console.log(
      withEtcd
        ? "etcd's watches and its healing are not measured."
        : 'etcd is left out, because it is not installed: apt-get install etcd-server',
    );
  return Promise.all([
    ...(only === 'consul' ? [] : [startGatewayFleet(setup)]),
    ...(withConsul ? [startConsulFleet(setup, false), startConsulFleet(setup, true)] : []),
    ...(withEtcd ? [startEtcdFleet(setup)] : []),
  ]);
}

/** Cuts a region off, once for all fleets, which are in the same regions. */
async function measureCutOff(
  setup: Setup,
  fleets: readonly Fleet[],
  measured: Record<Fleet['name'], Measured>,
): Promise<void> {
  await setup.network.cutOff(cutOff);
  await Promise.all(
    fleets.map(async (fleet) => {
      measured[fleet.name].cut = await measureCut(setup, fleet, seconds * 1000);
    }),
  );
  const taken = new Map<Fleet, Healed['taken']>();
  // Federated datacenters exchange no keys, so they have nothing to heal.
  const replicating = fleets.filter(({ name }) => name === 'Grapevine' || name === 'Consul');
  for (const fleet of replicating) taken.set(fleet, await changeBothSides(setup, fleet, cutOff, changes));
  await setup.network.heal(cutOff);
  await Promise.all(
    replicating.map(async (fleet) => {
      const written = taken.get(fleet) ?? { cutOff: 0, others: 0 };
      measured[fleet.name].healed = await measureHealing(setup, fleet, cutOff, written);
    }),
  );
}

function printCutOff(columns: readonly Measured[]): void {
  for (const region of [cutOff, ...regions.filter((name) => name !== cutOff)]) {
    const where =
      region === cutOff ? `${cutOff} is cut off for ${seconds} s: in ${cutOff}` : `meanwhile in ${region}`;
    printHead(`${where}, answered well`, systems);
    for (const kind of Object.values(kinds))
      printShare(
        kind,
        columns.map(({ cut }) => cut?.fared[region][kind]),
        'all',
      );
    for (const [n, { cut }] of columns.entries()) {
      const failed = Object.entries(cut?.fared[region] ?? {}).find(([, { failure }]) => failure !== '');
      if (failed !== undefined)
        console.log(`    ${systems[n]}, ${failed[0]}: ${shortened(failed[1].failure)}`);
    }
  }
  printHead(`${cutOff} is back`, systems);
  const taken = (side: 'cutOff' | 'others') => columns.map(({ healed }) => healed?.taken[side]);
  printCounts(`changes that ${cutOff} took while it was cut off`, taken('cutOff'));
  printCounts('changes that the others took', taken('others'));
  const until = (what: 'firstMs' | 'equalMs' | 'writableMs') =>
    columns.map(({ healed }) => healed && { ms: healed[what] });
  printUntil(`${cutOff} has the first of the others' changes after`, until('firstMs'));
  printUntil('all servers hold the same after', until('equalMs'), 5);
  printUntil(`${cutOff} takes a write after`, until('writableMs'));
}
