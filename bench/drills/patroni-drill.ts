import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Machine } from '../../test/support/reference/machine.ts';
import { until } from '../../test/support/until.ts';
import { type Drill, log } from './drill.ts';
import { type Contender, leads, patroni } from './leader-programs.ts';

interface Node extends Contender {
  readonly server: Machine;
}

/** Longer than a server takes to count its group as failed. It must refuse Patroni's reads even then. */
const cutMs = 60_000;

/** Undefined while its PostgreSQL does not run. */
async function timelineOf({ leaderUrl }: Node): Promise<number | undefined> {
  const response = await fetch(new URL('/patroni', leaderUrl)).catch(() => undefined);
  return ((await response?.json()) as { timeline?: number } | undefined)?.timeline;
}

/**
 * Real Patroni runs on two servers of one region, and the primary's server is cut off twice. Each cut must cause one promotion,
 * and the old primary must follow the new timeline afterwards.
 */
export const patroniDrill: Drill = {
  name: 'patroni-primary-cut-off',
  programs: ['patroni', 'pg_ctl'],
  isOfOneMachine: true,
  fleet: { layout: 'one region', hosts: ['eu', 'eu', 'eu'] },
  async run({ fleet, network, leader, standby, clients: { seen }, harm }) {
    const startOn = async (server: Machine): Promise<Node> => {
      const ca = readFileSync(join(server.directory, 'tls/ca.pem'), 'utf8');
      return {
        ...(await patroni.start({ name: server.name, url: server.url, token: fleet.tokens.app, ca })),
        server,
      };
    };
    let primary = await startOn(leader);
    await until(() => leads(primary), 180_000);
    let replica = await startOn(standby);
    const bothHave = async (timeline: number): Promise<boolean> =>
      (await timelineOf(primary)) === timeline && (await timelineOf(replica)) === timeline;
    await until(() => bothHave(1), 180_000);
    harm(leader, standby);
    for (const timeline of [2, 3]) {
      network.cutFromMachines([primary.server]);
      let isDoubled = false;
      for (const endMs = performance.now() + cutMs; performance.now() < endMs; await sleep(250))
        isDoubled ||= (await leads(replica)) && (await leads(primary));
      if (isDoubled) seen.doubledLocks.push('patroni');
      if (!(await leads(replica))) seen.wrong.push('the replica of Patroni was not promoted');
      network.heal();
      [primary, replica] = [replica, primary];
      await until(() => bothHave(timeline), 90_000).then(
        () => log(`both databases are on timeline ${timeline}`),
        () => seen.wrong.push(`the databases are not both on timeline ${timeline}:\n${replica.output()}`),
      );
      await fleet.untilWhole();
    }
  },
};
