import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { must } from '../../src/kernel/assert.ts';
import { type CommandResult, runCommand } from '../../test/support/agent-process.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { releasedProgram } from '../../test/support/released.ts';
import { type ClusterAgent, ServerCluster } from '../../test/support/server-cluster.ts';
import { type Noticed, ttlMs, Workload } from './workload.ts';

// `npm run failover:upgrade`: three servers of an earlier release are upgraded one at a time under load, and are given a
// group. Then each server is killed in turn. The exit code is 1 if a write or a lock was lost, or if the group came too early.

const { from } = new Command('npm run failover:upgrade --')
  .option('--from <commit>', 'the release to begin with', 'e7b20cd2')
  .parse()
  .opts<{ from: string }>();

function createGroup(through: ClusterAgent): Promise<CommandResult> {
  const [command, ...before] = gatewayCommand();
  const args = ['group', 'create', `-http-addr=${through.agent.url}`];
  return runCommand(command, [...before, ...args]);
}

function expectThat(holds: boolean, what: string): void {
  console.log(`${holds ? 'ok    ' : 'FAILED'} ${what}`);
  if (!holds) process.exitCode = 1;
}

/** Runs `work` under a load of its own. */
async function underLoad(
  title: string,
  { servers }: ServerCluster,
  work: () => Promise<void>,
): Promise<void> {
  const workload = new Workload(servers);
  let noticed: Noticed;
  try {
    await workload.start();
    const beganMs = performance.now();
    await work();
    noticed = await workload.finish(beganMs);
  } finally {
    await workload.stop();
  }
  const { gapMs, writes, locksKept, lostLocks, problems } = noticed;
  const figures = `${writes} writes, longest gap ${(gapMs / 1000).toFixed(1)} s, ${locksKept} of 3 locks kept`;
  expectThat(
    problems.length === 0 && locksKept === 3,
    [`${title}: ${figures}`, ...lostLocks, ...problems].join('; '),
  );
}

async function upgrade(cluster: ServerCluster): Promise<void> {
  const [first, ...others] = cluster.servers;
  for (const server of [must(first), ...others]) {
    await server.terminate();
    await server.restart(gatewayCommand());
    if (server === first) {
      const { code, stderr } = await createGroup(server);
      expectThat(code !== 0 && stderr.includes('upgrade'), `no group beside old members: ${stderr.trim()}`);
    }
    await sleep(5000);
  }
  const groups = await must(first).json<unknown[]>('/v1/grapevine/groups');
  expectThat(groups.length === 0, 'the upgrade alone makes no group');
  const { code, stdout, stderr } = await createGroup(must(first));
  expectThat(code === 0, `group create: ${(stdout + stderr).trim()}`);
  await cluster.untilTolerant();
  await sleep(2 * ttlMs);
}

async function killEach(cluster: ServerCluster): Promise<void> {
  for (const server of cluster.servers) {
    await server.agent.kill();
    // Longer than the sessions of a failed gateway keep their locks.
    await sleep(4 * ttlMs);
    await server.restart();
    await cluster.untilTolerant();
  }
}

const place = await mkdtemp(join(tmpdir(), 'grapevine-upgrade-'));
const cluster = await ServerCluster.start({ program: releasedProgram(from, place) });
try {
  // The same clients throughout: their sessions are from the earlier release.
  await underLoad(`from ${from} to a group, whose servers are killed in turn`, cluster, async () => {
    await upgrade(cluster);
    await killEach(cluster);
  });
} catch (error) {
  console.error(cluster.output());
  throw error;
} finally {
  await cluster.close();
  await rm(place, { recursive: true, force: true });
}
