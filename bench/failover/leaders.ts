import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { must } from '../../src/kernel/assert.ts';
import { ServerCluster } from '../../test/support/server-cluster.ts';
import { until } from '../../test/support/until.ts';
import {
  leads,
  patroni,
  statusOf,
  stopNodes,
  vault,
  type Contender,
  type Program,
} from './leader-programs.ts';

// `npm run failover:leaders`: two real Patroni nodes and two real Vault nodes, each with a gateway of its own that is no server,
// must keep their leaders while each server is killed in turn. At the end the leaders are stopped, and the others must take over.
// `patroni`, `pg_ctl` and `vault` must be on the PATH. Run by root, Patroni runs as the user `postgres`.

const options = new Command('npm run failover:leaders --')
  .addOption(new Option('--only <program>').choices(['patroni', 'vault']))
  .option('--down-seconds <n>', 'how long each server stays down; sessions last 30 s at most', Number, 35)
  .parse()
  .opts<{ only?: string; downSeconds: number }>();

/** A leader and its standby. */
interface Pair {
  readonly name: string;
  readonly leader: Contender;
  readonly standby: Contender;
  /** Changes whenever the lock changes hands, also between two looks. */
  readonly holding: () => Promise<string>;
}

async function startPair(cluster: ServerCluster, name: string, program: Program): Promise<Pair> {
  const gateway = await cluster.addClientAgent(`${name}-1`);
  const leader = await program.start({ name: gateway.name, url: gateway.agent.url });
  await until(() => leads(leader), 180_000).catch((error: unknown) => {
    throw new Error(`${name} elected no leader; it printed:\n${leader.output()}`, { cause: error });
  });
  const second = await cluster.addClientAgent(`${name}-2`);
  const standby = await program.start({ name: second.name, url: second.agent.url });
  await until(async () => (await statusOf(standby)) !== 0, 180_000);
  const holding = async (): Promise<string> => {
    const lock = await gateway.key(program.lockKey, 'consistent');
    return `session ${lock?.session}, created at index ${lock?.createIndex}`;
  };
  return { name, leader, standby, holding };
}

function report(holds: boolean, what: string, { leader }: Pair): void {
  console.log(`${holds ? 'ok    ' : 'FAILED'} ${what}`);
  if (holds) return;
  console.log(leader.output().split('\n').slice(-20).join('\n'));
  process.exitCode = 1;
}

async function watch(pair: Pair, server: string, before: string): Promise<void> {
  let [looks, changed] = [0, 0];
  for (const endMs = performance.now() + options.downSeconds * 1000; performance.now() < endMs; looks++) {
    if (!(await leads(pair.leader)) || (await leads(pair.standby))) changed += 1;
    await sleep(250);
  }
  const after = await pair.holding();
  const what = `${pair.name} without ${server}: the same leader in ${looks - changed} of ${looks} looks; ${after}`;
  report(changed === 0 && after === before, what, pair);
}

const cluster = await ServerCluster.start();
try {
  await cluster.untilTolerant();
  const pairs: Pair[] = [];
  for (const [name, program] of Object.entries({ patroni, vault })) {
    if ((options.only ?? name) === name) pairs.push(await startPair(cluster, name, program));
  }
  const before = await Promise.all(pairs.map(({ holding }) => holding()));
  for (const waiting = new Set(cluster.servers); waiting.size > 0;) {
    // The leader is preferred, since its loss is the harder case.
    const leader = await cluster.leader();
    const server = waiting.has(leader) ? leader : must([...waiting][0]);
    waiting.delete(server);
    await server.agent.kill();
    const title = server === leader ? `${server.name} (leader)` : server.name;
    await Promise.all(pairs.map((pair, i) => watch(pair, title, must(before[i]))));
    await server.restart();
    await cluster.untilTolerant();
  }
  for (const pair of pairs) {
    pair.leader.child.kill('SIGTERM');
    const tookOver = await until(() => leads(pair.standby), 120_000).then(
      () => true,
      () => false,
    );
    report(tookOver, `${pair.name}: the standby takes over when the leader stops`, pair);
  }
} catch (error) {
  console.error(cluster.output());
  throw error;
} finally {
  await stopNodes();
  await cluster.close();
}
