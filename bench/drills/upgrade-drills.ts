import { must } from '../../src/kernel/assert.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { releasedProgram } from '../../test/support/released.ts';
import { type Drill, log, type Scene } from './drill.ts';
import { inTurn } from './server-drills.ts';

const ofLastRelease = { isOfOneMachine: false, hasNoConsulRow: true, fleet: { program: releasedProgram } };

/** As the manual says: SIGTERM would make a light agent leave. */
async function upgrade(machine: Machine): Promise<void> {
  machine.signal(machine.isServer ? 'SIGTERM' : 'SIGALRM');
  await machine.process.exited();
  const at = machine.command.findIndex((word) => word === 'agent' || word === 'swap');
  machine.command = [...gatewayCommand(), ...machine.command.slice(at)];
  await machine.restart();
}

async function upgradeServers(scene: Scene): Promise<void> {
  await inTurn(scene, scene.fleet.servers, upgrade);
  scene.clients.shared.resume();
  await scene.clients.shared.untilRounds(2);
}

export const upgradeDrills: readonly Drill[] = [
  {
    // The hosts stay on the last release.
    ...ofLastRelease,
    name: 'all-upgraded',
    run: upgradeServers,
  },
  {
    // One host is upgraded too, and the others go through the cutover with the last release.
    ...ofLastRelease,
    name: 'local-reads-all-upgraded',
    phase: 'local-reads',
    keepsNodes: true,
    async run(scene) {
      const { fleet, hosts } = scene;
      await upgradeServers(scene);
      scene.harm(must(hosts[2]));
      await upgrade(must(hosts[2]));
      await fleet.run(['migrate', 'report', '-restart', '-reason=upgraded']);
      await fleet.run(['migrate', 'run', '-to=cutover', '-evidence=2s', '-yes'], undefined, log);
    },
  },
];
