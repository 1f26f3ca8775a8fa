import { mkdtemp, rm } from 'node:fs/promises';
import { cpus, loadavg, tmpdir } from 'node:os';
import { join } from 'node:path';
import { findConsulBinary, startRealConsul } from '../../test/support/real-consul.ts';
import { SourceCluster } from '../../test/support/source-cluster.ts';
import type { Server } from '../wan/region-orders.ts';
import { measureBackfill, measureExportImport } from './backfill.ts';
import { fill, keyAt, prefix, valueOf } from './keys.ts';
import { measureDualWrites } from './dual-writes.ts';
import { type MigratingGateway, startMigratingGateway } from './migrating-gateway.ts';
import { measureShadowReads, type ReadFigures } from './shadow-reads.ts';
import { printHead, printRow, seconds, times } from './table.ts';

// `npm run bench -- migration`: how fast a real Consul is migrated, and what that costs its clients, compared with Consul itself.
//
//   GRAPEVINE_BENCH_KEYS      how many keys are moved (100,000)
//   GRAPEVINE_BENCH_IMPORT    how many of them `consul kv import` imports (4,000); the time for all is estimated
//   GRAPEVINE_BENCH_ROUND     milliseconds of a round of writes or reads (1,000)
//   GRAPEVINE_BENCH_ONLY      `copy`, `writes` or `reads` alone

const keys = Number(process.env['GRAPEVINE_BENCH_KEYS'] ?? 100_000);
const imported = Number(process.env['GRAPEVINE_BENCH_IMPORT'] ?? 4000);
const roundMs = Number(process.env['GRAPEVINE_BENCH_ROUND'] ?? 1000);
const only = process.env['GRAPEVINE_BENCH_ONLY'] ?? '';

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
  if (only === '' || only === 'copy') await copying();
  if (only !== 'copy') await serving();
  console.log(
    `\nLoad at the end: ${loadavg()
      .map((load) => load.toFixed(1))
      .join(' ')}.`,
  );
} finally {
  await close();
  clearInterval(alive);
}

function close(): Promise<void> {
  closing ??= endAll();
  return closing;
}

async function endAll(): Promise<void> {
  for (const end of ends.splice(0).toReversed()) await end();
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
async function serving(): Promise<void> {
  const cluster = await SourceCluster.start(3);
  ends.push(() => cluster.stop());
  await cluster.untilLed();
  const leader = await cluster.leader();
  const follower = cluster.servers.find((server) => server !== leader) ?? leader;
  await fill(leader.agent.url, 1000);
  if (only === '' || only === 'writes') {
    const migrating = await started(leader.agent.url);
    await migrating.walk(prefix, ['mirror', 'dual']);
    printHead('PUT in phase dual, three servers', 'through the gateway', 'through a bare proxy');
    for (const clients of [1, 16]) {
      const { through, direct, bare, txn, ratio } = await measureDualWrites(
        serverOf(migrating.gateway),
        serverOf(leader.agent),
        prefix,
        { clients, rounds, roundMs },
      );
      printRow(`${clients} at once, p50 / p99`, times(through), times(bare));
      printRow('    times as long, p50, median of the rounds', ratio.toFixed(2), '', {
        text: 'at most 1.15',
        value: ratio,
        max: 1.15,
      });
      printRow('    as a transaction, as the gateway sends it', '', times(txn));
      printRow('    straight at Consul', '', times(direct));
    }
    await migrating.stop();
  }
  if (only === '' || only === 'reads') {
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
    await migrating.stop();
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
