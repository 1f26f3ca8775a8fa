import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import {
  consulBinary,
  consulVersion,
  findConsulBinary,
  withoutGrpc,
} from '../../test/support/real-consul.ts';
import { type ClusterAgent, type ClusterPlan, ServerCluster } from '../../test/support/server-cluster.ts';
import { type Noticed, ttlMs, Workload } from './workload.ts';

// `npm run bench:failover`: what clients notice when the leader of three servers is lost, beside a real Consul.
// The exit code is 1 if the gateways lost a write or a lock. Times are only reported.

interface Scenario {
  readonly title: string;
  readonly goalMs: number;
  run(leader: ClusterAgent, cluster: ServerCluster, workload: Workload): Promise<void>;
}

const scenarios: Readonly<Record<string, Scenario>> = {
  kill: {
    title: 'killed',
    goalMs: 1500,
    async run(leader) {
      await leader.agent.kill();
      await sleep(3 * ttlMs);
      await leader.restart();
    },
  },
  freeze: {
    title: 'frozen for 20 s',
    goalMs: 2500,
    async run(leader) {
      leader.signal('SIGSTOP');
      await sleep(20_000);
      leader.signal('SIGCONT');
    },
  },
  disk: {
    title: 'disk lost',
    goalMs: 1500,
    async run(leader, _cluster, workload) {
      // The moment after an acknowledgement tells whether the write had a second copy.
      await leader.putKey('w/last', 'w/last');
      workload.acknowledged('w/last');
      await leader.loseDisk();
      await leader.restart();
    },
  },
  rolling: {
    title: 'rolling restart',
    goalMs: 500,
    async run(leader, { servers }) {
      // The leader comes last, as both products advise.
      for (const server of [...servers.filter((each) => each !== leader), leader]) {
        await server.terminate();
        await server.restart();
        await sleep(5000);
      }
    },
  },
};

async function measure(plan: ClusterPlan, scenario: Scenario): Promise<Noticed> {
  const cluster = await ServerCluster.start(plan);
  const workload = new Workload(cluster.servers);
  try {
    await cluster.untilTolerant();
    await workload.start();
    await sleep(5000);
    const leader = await cluster.leader();
    const beganMs = performance.now();
    await scenario.run(leader, cluster, workload);
    // A session that was harmed has ended by then.
    await sleep(Math.max(ttlMs, beganMs + 3 * ttlMs - performance.now()));
    return await workload.finish(beganMs);
  } catch (error) {
    console.error(cluster.output());
    throw error;
  } finally {
    await workload.stop();
    await cluster.close();
  }
}

function consulPlans(): readonly (readonly [string, ClusterPlan])[] {
  const found = findConsulBinary();
  if ('missing' in found) {
    console.error(`Consul is left out: ${found.missing}`);
    return [];
  }
  const [program, ports] = [[consulBinary()], withoutGrpc()];
  return [
    [`Consul ${consulVersion()}`, { program, config: { ports } }],
    [
      'Consul with `raft_multiplier = 1`',
      { program, config: { ports, performance: { raft_multiplier: 1 } } },
    ],
  ];
}

const options = new Command('npm run bench:failover --')
  .addOption(new Option('--scenarios <names...>', 'only these').choices(Object.keys(scenarios)))
  .option('--no-consul', 'the gateways alone')
  .parse()
  .opts<{ scenarios?: readonly string[]; consul: boolean }>();

const gateways: ClusterPlan = {};
const plans = [['gateways', gateways] as const, ...(options.consul ? consulPlans() : [])];
const printRow = (cells: readonly string[]): void => console.log(`| ${cells.join(' | ')} |`);
const cell = (ms: number, locks: number): string => `${(ms / 1000).toFixed(1)} s; ${locks}`;

const head = ['longest time without a write; locks kept of 3', ...plans.map(([title]) => title), 'goal'];
printRow(head);
printRow(head.map(() => '---'));
for (const [name, scenario] of Object.entries(scenarios)) {
  if (options.scenarios?.includes(name) === false) continue;
  const cells: string[] = [];
  for (const [, plan] of plans) {
    const { gapMs, locksKept, lostLocks, problems } = await measure(plan, scenario);
    cells.push([cell(gapMs, locksKept), ...problems].join('; '));
    if (plan === gateways) for (const line of lostLocks) console.error(line);
    if (plan === gateways && (locksKept < 3 || problems.length > 0)) process.exitCode = 1;
  }
  printRow([scenario.title, ...cells, cell(scenario.goalMs, 3)]);
}
