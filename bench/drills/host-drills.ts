import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { FleetClient } from '../../test/support/fleet-client.ts';
import type { Machine, Region } from '../../test/support/reference/machine.ts';
import { type Drill, faultMs, type Scene } from './drill.ts';
import { fillDisk, mountSmallDisk } from './hardware.ts';

const thirdHost = ({ hosts }: Scene): Machine => must(hosts[2]);

async function die(hosts: readonly Machine[], { network, clients, harm }: Scene): Promise<void> {
  harm(...hosts);
  await Promise.all(hosts.map((host) => host.kill()));
  for (const host of hosts) {
    network.unplug(host);
    clients.discovery.died(host);
  }
  await sleep(2 * faultMs);
  for (const host of hosts) clients.discovery.returns(host);
  network.heal();
}

// A host with a full disk, a deleted token or many watchers still runs its service. So its clients count as healthy.
export const hostDrills: readonly Drill[] = [
  { name: 'host-dies', isOfOneMachine: true, run: (scene) => die([thirdHost(scene)], scene) },
  {
    name: 'hosts-third-dies',
    isOfOneMachine: false,
    fleet: { hosts: ['eu', 'eu', 'eu', 'us', ...Array.from({ length: 26 }, (): Region => 'eu')] },
    run: (scene) => die(scene.hosts.slice(-10), scene),
  },
  {
    // The connection never returns, so an agent that keeps it needs a person.
    name: 'host-connection-dropped',
    isOfOneMachine: false,
    async run(scene) {
      scene.network.forgetConnection(thirdHost(scene));
      await sleep(faultMs);
    },
  },
  {
    name: 'host-disk-full',
    isOfOneMachine: true,
    fleet: { prepare: mountSmallDisk },
    async run(scene) {
      const host = thirdHost(scene);
      const repair = fillDisk(host);
      // The agent may refuse these, since it cannot save them. It must go on.
      for (let n = 0; n < faultMs / 2000; n++) {
        const service = { Name: `job-${n}`, Check: { TTL: '1h', Status: 'passing' } };
        await host.api.put('/v1/agent/service/register', JSON.stringify(service)).catch(() => undefined);
        await sleep(2000);
      }
      await repair();
    },
  },
  {
    // The host's server restarts afterwards, so that the host must attach again without a valid token.
    name: 'host-token-deleted',
    isOfOneMachine: true,
    async run(scene) {
      const { fleet, leader } = scene;
      const host = thirdHost(scene);
      const { AccessorID } = await leader
        .client(fleet.hostTokens.get(host.name))
        .json<{ AccessorID: string }>('/v1/acl/token/self');
      await leader.api.ask('DELETE', `/v1/acl/token/${AccessorID}`);
      await sleep(3000);
      const server = must(fleet.servers[2]);
      scene.harm(server);
      await server.terminate();
      await sleep(faultMs);
    },
  },
  {
    name: 'host-500-watchers',
    isOfOneMachine: true,
    fleet: { hostConfig: { limits: { http_max_conns_per_client: 1000 } } },
    async run(scene) {
      const { clients, fleet } = scene;
      const host = thirdHost(scene);
      const place = clients.placeOf(host);
      const client = new FleetClient(host.url, { token: fleet.tokens.app });
      const over = AbortSignal.timeout(faultMs);
      setMaxListeners(0, over);
      const watch = async (n: number): Promise<void> => {
        for (let index = 0; !over.aborted; await sleep(1000)) {
          const response = await client
            .get(`/v1/kv/eu/watched/${n}?index=${index}`, over)
            .catch(() => undefined);
          if (response?.status === 404) index = response.index;
          else if (!over.aborted)
            clients.seen.failed(place, `watcher: ${response?.status} ${response?.text}`);
        }
      };
      await Promise.all(Array.from({ length: 500 }, (_, n) => sleep(4 * n).then(() => watch(n))));
      client.close();
    },
  },
];
