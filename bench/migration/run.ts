import { mkdtemp, rm } from 'node:fs/promises';
import { cpus, loadavg, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { consulVersion, findConsulBinary, startRealConsul } from '../../test/support/real-consul.ts';
import { SourceCluster } from '../../test/support/source-cluster.ts';
import type { Server } from '../wan/region-orders.ts';
import { measureBackfill, measureExportImport } from './backfill.ts';
import { fill, keyAt, prefix, valueOf } from './keys.ts';
import { CostClients } from './cost-clients.ts';
import { CostSite, variants, type Variant } from './cost-site.ts';
import { measureCost, printGoals, stages } from './cost.ts';
import { type MigratingGateway, startMigratingGateway } from './migrating-gateway.ts';
import { measureShadowReads, type ReadFigures } from './shadow-reads.ts';
import { printHead, printRow, seconds, times } from './table.ts';

// `npm run bench -- migration`: how fast a real Consul is migrated, and what that costs its clients, compared with Consul itself.
//
//   --only cost,copy,reads       the cost of each phase, the initial copy, and reads that are all compared
//   --variant plain,tls,agent    the sites whose cost is measured (cost-site.ts), in about five minutes each
//   --phase proxy,shadow,...     the rows of that table. Gateways that skip phases are colder, so compare only equal runs
//   --seconds 8 --rate 100       the mixed load
//   --no-peaks
//
// With --variant or --phase, only the cost is measured.
//
//   GRAPEVINE_BENCH_KEYS      how many keys are moved (100,000)
//   GRAPEVINE_BENCH_IMPORT    how many of them `consul kv import` imports (4,000); the time for all is estimated
//   GRAPEVINE_BENCH_ROUND     milliseconds of a round of reads (1,000)

const keys = Number(process.env['GRAPEVINE_BENCH_KEYS'] ?? 100_000);
const imported = Number(process.env['GRAPEVINE_BENCH_IMPORT'] ?? 4000);
const roundMs = Number(process.env['GRAPEVINE_BENCH_ROUND'] ?? 1000);

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    variant: { type: 'string' },
    phase: { type: 'string' },
    seconds: { type: 'string', default: '8' },
    rate: { type: 'string', default: '100' },
    'no-peaks': { type: 'boolean', default: false },
  },
});
if ((values.variant ?? values.phase) !== undefined) values.only ??= 'cost';
const [parts, sites] = [chosen('only', ['cost', 'copy', 'reads']), chosen('variant', variants)];
const costOptions = {
  stages: chosen('phase', stages),
  seconds: Number(values.seconds),
  rate: Number(values.rate),
  hasPeaks: !values['no-peaks'],
};
if (![costOptions.seconds, costOptions.rate].every((each) => Number.isInteger(each) && each > 0))
  throw new Error('--seconds and --rate take whole numbers above 0');

const rounds = 5;

const ends: (() => Promise<void>)[] = [];
let closing: Promise<void> | undefined;
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => void close().finally(() => process.exit(130)));
}
// Keeps this process alive until all agents have ended: waiting for them does not.
const alive = setInterval(() => undefined, 60_000);
try {
  const binary = findConsulBinary();
  if ('missing' in binary) throw new Error(binary.missing);
  console.log(
    `${cpus().length} cores, load ${loadavg()
      .map((load) => load.toFixed(1))
      .join(' ')}.`,
  );
  if (parts.includes('cost')) for (const variant of sites) await cost(variant);
  if (parts.includes('copy')) await copying();
  if (parts.includes('reads')) await comparing();
  console.log(
    `\nLoad at the end: ${loadavg()
      .map((load) => load.toFixed(1))
      .join(' ')}.`,
  );
} finally {
  await close();
  clearInterval(alive);
}

/** The names that a flag lists, or all. */
function chosen<Name extends string>(
  flag: 'only' | 'variant' | 'phase',
  all: readonly Name[],
): readonly Name[] {
  const given = new Set(values[flag]?.split(',') ?? all);
  const known = all.filter((name) => given.has(name));
  if (known.length < given.size) throw new Error(`--${flag} takes ${all.join(', ')}`);
  return known;
}

function close(): Promise<void> {
  closing ??= endAll();
  return closing;
}

async function endAll(): Promise<void> {
  for (const end of ends.splice(0).toReversed()) await end();
}

async function cost(variant: Variant): Promise<void> {
  const site = new CostSite(variant);
  const clients = new CostClients(site);
  ends.push(() => {
    clients.stop();
    return site.close();
  });
  console.log(
    `\nThe site "${variant}", beside Consul ${consulVersion()}. CPU and medians are at ${costOptions.rate} requests a second.\n`,
  );
  await site.start();
  await clients.start();
  const ratios = await measureCost(site, clients, costOptions);
  if (variant === 'plain' && costOptions.rate === 100) printGoals(ratios);
  await endAll();
}

/** One Consul server, and a gateway that copies its keys. */
async function copying(): Promise<void> {
  const place = await mkdtemp(join(tmpdir(), 'grapevine-bench-migration-'));
  ends.push(() => rm(place, { recursive: true, force: true }));
  const [source, target] = await Promise.all([startRealConsul(), startRealConsul()]);
  ends.push(() => source.stop());
  await fill(source.url, keys);

  const { exportMs, importMs, imported: part } = await measureExportImport(source, target, place, imported);
  await target.stop();
  const theirMs = exportMs + (importMs * keys) / part;
  const migrating = await started(source.url, { shadow: { percent: 0 } });
  const ourMs = await measureBackfill(migrating, keys);
  printHead(`${keys} keys`, 'mirror', 'kv export | kv import');
  const reckoned = part === keys ? '' : ' reckoned';
  printRow('until all are there for good', seconds(ourMs), `${seconds(theirMs)}${reckoned}`, {
    text: '10 times as fast',
    value: (10 * ourMs) / theirMs,
    max: 1,
  });
  printRow('how many times as fast', (theirMs / ourMs).toFixed(1), '');
  printRow(`    export of ${keys}, import of ${part}`, '', `${seconds(exportMs)}, ${seconds(importMs)}`);

  await endAll();
}

/** Three Consul servers, and a gateway between them and the clients. */
async function comparing(): Promise<void> {
  const cluster = await SourceCluster.start(3);
  ends.push(() => cluster.stop());
  await cluster.untilLed();
  const leader = await cluster.leader();
  const follower = cluster.servers.find((server) => server !== leader) ?? leader;
  await fill(leader.agent.url, 1000);
  const migrating = await started(follower.agent.url, { shadow: { percent: 100 } });
  await migrating.walk(prefix, ['mirror', 'dual', 'shadow']);
  for (let n = 0; n < 100; n++) await cluster.first.client.putKey(`o${keyAt(n)}`, valueOf('passed on '));
  for (const clients of [1, 16]) {
    const { shadowed, passed } = await measureShadowReads(
      serverOf(migrating.gateway),
      { shadowed: (n) => keyAt(n % 100), passed: (n) => `o${keyAt(n % 100)}` },
      { clients, rounds: 2 * rounds, roundMs: roundMs / 2 },
    );
    printHead(`GET, ${clients} at once`, 'compared, every one', 'only passed on');
    printRow('p50 / p99', times(shadowed), times(passed));
    printRow('requests/s (slowest to fastest round)', rates(shadowed), rates(passed));
    printRow('    times as long, p50', (shadowed.p50 / passed.p50).toFixed(2), '');
  }
  await endAll();
}

async function started(source: string, config: object = {}): Promise<MigratingGateway> {
  const migrating = await startMigratingGateway(source, config);
  let stopped = false;
  const stop = async (): Promise<void> => {
    if (!stopped) await migrating.stop();
    stopped = true;
  };
  ends.push(stop);
  return { ...migrating, stop };
}

function rates({ perSecond, slowest, fastest }: ReadFigures): string {
  return `${Math.round(perSecond)} (${Math.round(slowest)} to ${Math.round(fastest)})`;
}

function serverOf({ httpPort }: { readonly httpPort: number }): Server {
  return { host: '127.0.0.1', port: httpPort };
}
