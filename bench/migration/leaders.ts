import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../test/support/until.ts';
import {
  leads,
  patroni,
  statusOf,
  stopNodes,
  vault,
  type Contender,
  type Program,
} from '../drills/leader-programs.ts';
import { MigrationDay, TokenClient } from './day.ts';

// `npm run chaos -- migration-day`: real Patroni and Vault must keep their leaders through the day of docs/runbook.md. Their sessions begin
// at Consul. Each has a standby that moves to a gateway with its leader, and a contender that keeps trying at Consul. At the end the leaders are
// stopped, and the standbys at the gateway must take over. `patroni`, `pg_ctl` and `vault` must be on the PATH.

/** Longer than twice Patroni's session TTL, so a session that nobody can renew ends within it. */
const afterConsulMs = 35_000;

interface Nodes {
  readonly name: string;
  readonly lockKey: string;
  readonly leader: Contender;
  readonly standby: Contender;
  /** How often the nodes were asked who leads, and how often that was not the leader alone. */
  readonly looks: { all: number; wrong: number };
}

const day = new MigrationDay();
const over = new AbortController();

async function start(name: string, program: Program): Promise<Nodes> {
  const node = (n: number, url: string): Promise<Contender> =>
    program.start({ name: `${name}-${n}`, url, token: day.tokens.app, isBalancer: true });
  const leader = await node(1, day.balancer.url);
  await until(() => leads(leader), 180_000).catch((cause: unknown) => {
    throw new Error(`${name} elected no leader; it printed:\n${leader.output()}`, { cause });
  });
  const standby = await node(2, day.balancer.url);
  await until(async () => (await statusOf(standby)) !== 0, 180_000);
  return { name, lockKey: program.lockKey, leader, standby, looks: { all: 0, wrong: 0 } };
}

/** The contender is no real node, since Patroni would also write its member's key at Consul, which stops a cutover. */
async function watch({ lockKey, leader, standby, looks }: Nodes): Promise<void> {
  const consul = new TokenClient(day.consul.first.agent.url, day.tokens.app);
  const { ID } = await consul.json<{ ID: string }>('/v1/session/create', { Name: 'contender', TTL: '1h' });
  while (!over.signal.aborted) {
    const tried = await consul.put(`/v1/kv/${lockKey}?acquire=${ID}`).catch(() => undefined);
    const leading = [await leads(leader), await leads(standby), tried?.text.trim() === 'true'];
    looks.all += 1;
    if (leading.join() !== 'true,false,false') looks.wrong += 1;
    await sleep(500);
  }
  consul.close();
}

function report(holds: boolean, what: string, node: Contender): void {
  console.log(`${holds ? 'ok    ' : 'FAILED'} ${what}`);
  if (holds) return;
  console.log(node.output().split('\n').slice(-20).join('\n'));
  process.exitCode = 1;
}

// The agents' processes do not keep this one alive.
const alive = setInterval(() => {}, 60_000);
try {
  await day.start();
  const all = [await start('patroni', patroni), await start('vault', vault)];
  const client = new TokenClient(day.fleet.gateway('g1').agent.url, day.tokens.app);
  const holding = async ({ lockKey }: Nodes): Promise<string> => {
    const lock = await client.key(lockKey, 'consistent');
    return `session ${lock?.session}, LockIndex ${lock?.lockIndex}`;
  };
  const before = await Promise.all(all.map(holding));
  const watching = Promise.all(all.map(watch));
  await day.play(async (part) => {
    if (part === 'Consul is off') await sleep(afterConsulMs);
    for (const [i, nodes] of all.entries()) {
      const { name, looks, leader } = nodes;
      const now = await holding(nodes);
      const what = `${name} after ${part}: ${now}; the same leader in ${looks.all - looks.wrong} of ${looks.all} looks`;
      report(now === before[i] && looks.wrong === 0, what, leader);
    }
  });
  over.abort();
  await watching;
  client.close();
  for (const { name, leader, standby } of all) {
    leader.child.kill('SIGTERM');
    const tookOver = await until(() => leads(standby), 120_000).then(
      () => true,
      () => false,
    );
    report(tookOver, `${name}: the standby takes over when the leader stops`, standby);
  }
} catch (error) {
  console.error(error);
  process.exitCode = 1;
} finally {
  over.abort();
  await stopNodes();
  await day.close();
  clearInterval(alive);
}
