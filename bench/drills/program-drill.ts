import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { until } from '../../test/support/until.ts';
import type { Drill, Scene } from './drill.ts';
import { type Contender, leads, patroni, type Program, statusOf, vault } from './leader-programs.ts';

interface Pair {
  readonly name: string;
  readonly leader: Contender;
  readonly standby: Contender;
  /** Changes whenever the lock changes hands, also between two looks. */
  readonly holding: () => Promise<string>;
}

const pairs: Pair[] = [];

async function startPair({ fleet, hosts }: Scene, name: string, program: Program): Promise<Pair> {
  const startOn = (n: number): Promise<Contender> =>
    program.start({ name: `${name}-${n}`, url: must(hosts[n]).url, token: fleet.tokens.app });
  const leader = await startOn(0);
  await until(() => leads(leader), 180_000).catch((cause: unknown) => {
    throw new Error(`${name} elected no leader; it printed:\n${leader.output()}`, { cause });
  });
  const standby = await startOn(1);
  await until(async () => (await statusOf(standby)) !== 0, 180_000);
  // An index belongs to the server that returned it, so the lock is read at a server that the drill never kills.
  const witness = must(fleet.servers.find(({ region }) => region === 'us'));
  const holding = async (): Promise<string> => {
    const lock = await witness.api.key(program.lockKey, 'consistent');
    return `session ${lock?.session}, created at index ${lock?.createIndex}`;
  };
  return { name, leader, standby, holding };
}

/**
 * Real Patroni and Vault, each with a leader and a standby on two hosts, must keep their leaders while each server is killed
 * in turn. Then the leaders stop, and the standbys must take over.
 */
export const programDrill: Drill = {
  name: 'patroni-and-vault',
  programs: ['patroni', 'pg_ctl', 'vault'],
  isOfOneMachine: true,
  async setUp(scene) {
    for (const [name, program] of Object.entries({ patroni, vault }))
      pairs.push(await startPair(scene, name, program));
  },
  async run(scene) {
    const { fleet, clients } = scene;
    const before = await Promise.all(pairs.map(({ holding }) => holding()));
    /** By program, the first sign that it had no leader. */
    const lost = new Map<string, string>();
    const servers = fleet.servers.filter(({ region }) => region === 'eu');
    scene.harm(...servers);
    for (const server of [scene.leader, ...servers.filter((each) => each !== scene.leader)]) {
      await server.kill();
      // Longer than the sessions of both programs last.
      for (const endMs = performance.now() + 35_000; performance.now() < endMs; await sleep(250)) {
        for (const { name, leader, standby } of pairs) {
          const [status, isStandbyLeading] = await Promise.all([statusOf(leader), leads(standby)]);
          if (status === 200 && isStandbyLeading) clients.seen.doubledLocks.push(name);
          if (status !== 200 && !lost.has(name))
            lost.set(name, `status ${status} at ${new Date().toISOString()}, while ${server.name} was down`);
        }
      }
      await server.restart();
      await fleet.untilWhole();
    }
    for (const [i, { name, leader, standby, holding }] of pairs.entries()) {
      const after = await holding();
      const why = after === before[i] ? lost.get(name) : `its lock had ${before[i]}, and now has ${after}`;
      if (why !== undefined) {
        clients.seen.lostLocks.push(`${name} lost its leader: ${why}`);
        console.log(leader.output());
      }
      leader.child.kill('SIGTERM');
      await until(() => leads(standby), 120_000).catch(() =>
        clients.seen.wrong.push(`no standby of ${name} took over`),
      );
    }
  },
};
