import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { type Drill, faultMs } from './drill.ts';
import { leaderOf } from './leader.ts';

export const wanDrills: readonly Drill[] = (['region', 'datacenter'] as const).flatMap((other): Drill[] => {
  const fleet = { layout: other === 'region' ? 'two regions' : 'two datacenters' } as const;
  return [
    {
      name: `${other}-cut-off`,
      isOfOneMachine: false,
      fleet,
      async run({ fleet: { servers }, hosts, network }) {
        const all = [...servers, ...hosts];
        network.cut(
          all.filter(({ region }) => region === 'eu'),
          all.filter(({ region }) => region === 'us'),
        );
        await sleep(1.5 * faultMs);
        network.heal();
      },
    },
    {
      // Each host of `eu` also writes keys of `us`.
      name: `${other}-server-lost`,
      isOfOneMachine: true,
      fleet,
      async setUp({ clients, hosts }) {
        for (const host of hosts.slice(0, 3))
          clients.ledger.addWriter(clients.placeOf(host), 'us', other === 'datacenter' ? 'dc=dc2' : '');
        await clients.untilServed(60_000);
      },
      async run(scene) {
        const inUs = scene.fleet.servers.filter(({ region }) => region === 'us');
        const leader = await leaderOf(scene.fleet, 'us');
        const lost = inUs.includes(leader) ? leader : must(inUs[0]);
        scene.harm(lost);
        scene.network.unplug(lost);
        await lost.kill();
        await sleep(faultMs);
        scene.network.heal();
      },
    },
  ];
});
