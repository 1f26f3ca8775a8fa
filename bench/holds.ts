import { Resolver } from 'node:dns/promises';
import type { Report } from '../migration/report/model.ts';
import type { Phase } from '../src/state/migration/phases.ts';
import type { AgentProcess } from '../test/support/agent-process.ts';
import { startGateway } from '../test/support/gateway-process.ts';
import { startRealConsul } from '../test/support/real-consul.ts';
import { ask } from './ask.ts';
import { entriesPerNode, fillCatalog, registerNode } from './catalog.ts';
import { startJoining, untilHasAll } from './joining.ts';
import { forgetPeak, residentMib } from './memory.ts';
import { measureBackfill, replicationOf, untilCopied } from './migration/backfill.ts';
import { fill, keyAt, prefix } from './migration/keys.ts';
import {
  pause,
  startMigratingGateway,
  step,
  until,
  type MigratingGateway,
} from './migration/migrating-gateway.ts';
import { Others } from './others.ts';
import { holdsOf, probed } from './probe.ts';

// Everything that a gateway does with a whole tree, once for each number of keys among the arguments: how long it takes, and
// the longest stall of the event loop. Up to 100,000 keys the run fails if another client's slowest GET takes 50 ms or more.
//
//   GRAPEVINE_BENCH_HOLDS  `serving`, `collecting`, `catalog`, `moving` or `movingCatalog` alone
//   GRAPEVINE_BENCH_WRITES writes a second during a cutover and a rollback (10)

const only = process.env['GRAPEVINE_BENCH_HOLDS'];
const writesPerSecond = Number(process.env['GRAPEVINE_BENCH_WRITES'] ?? 10);
const tree = `/v1/kv/${prefix}`;
const getTree = JSON.stringify([{ KV: { Verb: 'get-tree', Key: prefix } }]);
const migration = '/v1/grapevine/migration';
/** The catalog has a node in place of so many keys. */
const keysPerNode = 100;

/** The time of each work with the first number of keys. */
const firstMs = new Map<string, number>();

const [judgedKeysMax, slowestGetMsMax] = [100_000, 50];
/** The operations beside which a GET was too slow, for the present number of keys. */
const tooSlow: string[] = [];

type Work = () => Promise<unknown>;

for (const keys of process.argv.slice(2).map(Number)) {
  console.log();
  printLine([
    `${keys.toLocaleString('en')} keys`,
    'takes',
    'times as long',
    'held',
    'by own work',
    'slowest GET',
    'peak memory',
  ]);
  printLine(Array.from({ length: 7 }, () => '---'));
  for (const [name, part] of Object.entries({ serving, collecting, catalog, moving, movingCatalog })) {
    if (only === undefined || only === name) await part(keys);
  }
  const missed = tooSlow.splice(0);
  if (keys > judgedKeysMax || missed.length === 0) continue;
  console.log(`\nA GET took ${slowestGetMsMax} ms or more beside: ${missed.join('; ')}.`);
  process.exitCode = 1;
}

async function serving(keys: number): Promise<void> {
  const gateway = await startGateway({ args: ['-log-level=warn'], env: probed() });
  let archive: Buffer | undefined;
  await measure(gateway, {
    'writing them, 8 transactions at once': () => fill(gateway.url, keys),
    '?recurse': () => ask(gateway, 'GET', `${tree}?recurse`),
    '?keys': () => ask(gateway, 'GET', `${tree}?keys`),
    'one level': () => ask(gateway, 'GET', `${tree}?keys&separator=/`),
    'a part of 1,000': () => ask(gateway, 'GET', `${tree}?recurse&limit=1000`),
    'get-tree in a transaction': () => ask(gateway, 'PUT', '/v1/txn', getTree),
    'saving a snapshot': async () => (archive = (await ask(gateway, 'GET', '/v1/snapshot')).body),
    'restoring it, few keys differ': () => ask(gateway, 'PUT', '/v1/snapshot', archive),
  });
  const beganMs = performance.now();
  const joined = await startJoining(gateway, probed());
  await measure(joined, { 'a new gateway takes them': () => untilHasAll(joined, gateway) }, beganMs);
  await measure(gateway, {
    'deleting the tree': () => ask(gateway, 'DELETE', `${tree}?recurse`),
    'until the other gateway has that': () => untilHasAll(joined, gateway),
    'restoring it, all keys differ': () => ask(gateway, 'PUT', '/v1/snapshot', archive),
  });
  await Promise.all([gateway.stop(), joined.stop()]);
}

async function collecting(keys: number): Promise<void> {
  const gateway = await startGateway({ args: ['-log-level=warn'], env: probed('holds-clock.mjs') });
  await fill(gateway.url, keys);
  await ask(gateway, 'DELETE', `${tree}?recurse`);
  // The newest tombstone goes last. Until then a list of it has its index.
  for (const method of ['PUT', 'DELETE']) await ask(gateway, method, '/v1/kv/last');
  const indexOfLast = async (): Promise<string | null> =>
    (await fetch(`${gateway.url}/v1/kv/last?keys&separator=${performance.now()}`)).headers.get(
      'x-consul-index',
    );
  const deletedAt = await indexOfLast();
  await measure(gateway, {
    'collecting their tombstones': () => {
      process.kill(gateway.pid, 'SIGWINCH');
      return until('the tombstones are gone', 300, async () => (await indexOfLast()) !== deletedAt);
    },
  });
  await gateway.stop();
}

async function catalog(keys: number): Promise<void> {
  const gateway = await startGateway({ args: ['-log-level=warn'], env: probed() });
  await fillCatalog(gateway, keys / keysPerNode);
  const paths = [
    'catalog/nodes',
    'catalog/services',
    'health/state/any',
    'health/state/critical',
    'internal/ui/nodes',
    'internal/ui/services',
    'health/service/large',
    'catalog/service/large',
    'health/connect/large',
    'operator/usage',
  ];
  await measure(
    gateway,
    Object.fromEntries(paths.map((path) => [`/v1/${path}`, () => ask(gateway, 'GET', `/v1/${path}`)])),
  );
  const dns = new Resolver();
  dns.setServers([`127.0.0.1:${gateway.ports.dns}`]);
  await measure(gateway, {
    'DNS: the large service': () => dns.resolve4('large.service.consul'),
    'DNS: the name of an address': () => dns.resolvePtr('0.0.1.127.in-addr.arpa'),
  });
  await gateway.stop();
}

async function moving(keys: number): Promise<void> {
  const source = await startRealConsul({ args: ['-log-level=warn'] });
  await fill(source.url, keys);
  const migrating = await startMigratingGateway(source.url, {}, probed());
  const { gateway, walk } = migrating;
  const held: string[] = [];
  const move = async (phase: 'cutover' | 'local-reads'): Promise<void> => {
    let writes = 0;
    const writer = setInterval(() => {
      writes += 1;
      void ask(gateway, 'PUT', `/v1/kv/${keyAt((writes * 618_033) % keys)}`, phase);
    }, 1000 / writesPerSecond);
    const { heldMs, calledOff } = await step(migrating.client, { prefix }, phase);
    clearInterval(writer);
    held.push(
      `the step to ${phase} held writes for ${heldMs} ms, and was called off ${calledOff} times before`,
    );
  };
  // The other client is to wait for the gateway alone, never for the source.
  await walk('beside/', ['mirror', 'dual', 'shadow', 'local-reads']);
  await measure(gateway, {
    'a move: the plan': () => ask(gateway, 'GET', `${migration}/plan`),
    'a move: copying': () => measureBackfill(migrating, keys),
    'a move: comparing': () => ask(gateway, 'PUT', `${migration}/verify`, JSON.stringify({ prefix })),
    // Before the shadow read, whose reports let the gateway keep what it has counted.
    'a move: the report': () => ask(gateway, 'GET', `${migration}/report`),
    'a move: two steps': () => walk(prefix, ['dual', 'shadow']),
    'a move: a shadow read of 5,000 keys': () => shadowRead(migrating),
    'a move: the step to local reads': () => walk(prefix, ['local-reads']),
    'a move: a list that spans phases': () => ask(gateway, 'GET', '/v1/kv/?recurse'),
    'a move: the cutover': () => move('cutover'),
    'a move: the way back': () => move('local-reads'),
    'a move: copying after it': () => untilCopied(migrating, keys),
    'a move: deleting the tree': async () => {
      await ask(gateway, 'DELETE', `${tree}?recurse`);
      // This write waits until the deletion is stored at the gateway, too.
      await ask(gateway, 'DELETE', `${tree}?recurse`);
    },
  });
  console.log(`\nBeside ${writesPerSecond} writes a second all over the tree, ${held.join('; ')}.`);
  await Promise.all([migrating.stop(), source.stop()]);
}

async function movingCatalog(keys: number): Promise<void> {
  const nodes = keys / keysPerNode;
  const source = await startRealConsul({ args: ['-log-level=warn'] });
  await fillCatalog(source, nodes);
  const config = { limits: { lag: '30s', hold: '10s' }, shadow: { requests_per_second: 1000 } };
  const migrating = await startMigratingGateway(source.url, config, probed());
  const { gateway, client } = migrating;
  const heldMs = new Map<Phase, number | null>();
  const rule = { kind: 'catalog', prefix: '' } as const;
  const walk = async (...phases: readonly Phase[]): Promise<void> => {
    for (const phase of phases) heldMs.set(phase, (await step(client, rule, phase)).heldMs);
  };
  // The source has a node of its own, with a check.
  const untilHas = (count: number): Promise<void> =>
    until(`${count} nodes are copied`, 300, async () => {
      const { backfilled, items } = await replicationOf(client, 'catalog', '');
      return backfilled && Math.floor(items / entriesPerNode) === count;
    });
  await migrating.walk('beside/', ['mirror', 'dual', 'shadow', 'local-reads']);
  await measure(gateway, {
    'moving the catalog: copying': () => walk('mirror').then(() => untilHas(nodes)),
    'moving the catalog: a node comes': () => registerNode(source, nodes).then(() => untilHas(nodes + 1)),
    'moving the catalog: a node goes': async () => {
      await ask(source, 'PUT', '/v1/catalog/deregister', JSON.stringify({ Node: `node-${nodes}` }));
      await untilHas(nodes);
    },
    'moving the catalog: comparing': () => ask(gateway, 'PUT', `${migration}/verify`, JSON.stringify(rule)),
    'moving the catalog: the cutover': () => walk('dual', 'shadow', 'local-reads', 'cutover'),
    'moving the catalog: the way back': () => registerNode(gateway, nodes).then(() => walk('local-reads')),
  });
  console.log(`\nThe cutover of ${nodes} nodes held registrations for ${heldMs.get('cutover')} ms.`);
  await Promise.all([migrating.stop(), source.stop()]);
}

/** Lists the keys of one team as Go's client does, and waits until the report has the comparison. */
async function shadowRead({ gateway, client }: MigratingGateway): Promise<void> {
  const team = `${prefix}team-00/`;
  await ask(gateway, 'GET', `/v1/kv/${team}?recurse`, undefined, { 'Accept-Encoding': 'gzip' });
  await until('the list is compared', 30, async () => {
    await pause(450);
    return (await client.json<Report>(`${migration}/report?prefix=${prefix}`)).totals.compared > 0;
  });
}

/** Prints a line for each work. `sinceMs`: when it began, if that was earlier. */
async function measure(
  gateway: AgentProcess,
  works: Readonly<Record<string, Work>>,
  sinceMs?: number,
): Promise<void> {
  // At once: the gateway may have begun already, and the other client takes a while to start.
  await holdsOf(gateway);
  const others = new Others(gateway);
  for (const [name, work] of Object.entries(works)) {
    await others.noticed();
    if (sinceMs === undefined) await holdsOf(gateway);
    forgetPeak(gateway.pid);
    const beganMs = sinceMs ?? performance.now();
    await work();
    const ms = performance.now() - beganMs;
    const { heldMs, ownMs } = await holdsOf(gateway);
    const { slowestGetMs } = await others.noticed();
    if (slowestGetMs >= slowestGetMsMax) tooSlow.push(name);
    const first = firstMs.get(name);
    firstMs.set(name, first ?? ms);
    const growth = first === undefined ? '' : (ms / first).toFixed(1);
    printLine([
      name,
      figure(ms, 'ms'),
      growth,
      ...[heldMs, ownMs, slowestGetMs].map((each) => figure(each, 'ms')),
      figure(residentMib(gateway.pid, 'peak'), 'MiB'),
    ]);
  }
  others.stop();
}

function figure(value: number, unit: string): string {
  return `${Math.round(value).toLocaleString('en')} ${unit}`;
}

function printLine([name = '', ...cells]: readonly string[]): void {
  console.log(`| ${[name.padEnd(40), ...cells.map((cell) => cell.padStart(13))].join(' | ')} |`);
}
