import type { FleetPort } from '../../compat/fleet/fleet-port.ts';
import { followsConsul, type SwapState } from '../../migration/ports/swapped-server.ts';
import type { ConsulPorts } from '../../migration/swap/server/client-ports.ts';
import { quorumProblem } from '../../migration/swap/server/fleet-findings.ts';
import { apiOf } from '../../migration/swap/server/inspect-server.ts';
import type { ServerFiles } from '../../migration/swap/server/server-files.ts';

// A rolling update stops the next container as soon as the last one is ready, and that stops both a gateway and a server of Consul.
// So a container is ready only once both sides can spare a server. It then stays ready, or one failure would take all servers out of
// their Services.

/** Why no other server may be stopped now. */
export async function restartProblem(
  files: ServerFiles,
  fleet: Pick<FleetPort, 'groups'>,
  state: SwapState,
  consulIs: ConsulPorts,
): Promise<string | undefined> {
  // While Consul has the ports, the other servers may have no gateways yet.
  if (state !== 'joined') {
    const ready = await apiOf(files, 'gateway', '').attempt('GET', '/v1/grapevine/ready');
    if (!ready.ok) return ready.error;
    if (ready.value.status !== 200) return ready.value.body.toString();
    const { region, bootstrapExpect } = files.gateway;
    const groups = fleet.groups.list().filter((group) => group.region === region);
    const weak = groups.find(({ tolerates, problem }) => tolerates < 1 || problem !== '');
    if (weak !== undefined) return `the group ${weak.name} cannot spare a server`;
    if (groups.length === 0 && bootstrapExpect >= 3) return 'the servers are no group';
  }
  return followsConsul(state) ? quorumProblem(apiOf(files, consulIs)) : undefined;
}
