import { must } from '../../src/kernel/assert.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { fleetFile } from '../../test/support/reference/grapevine.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import { releasedProgram } from '../../test/support/released.ts';
import { type Drill, log } from './drill.ts';
import { inTurn } from './server-drills.ts';

function startingWith(commit: string): Pick<Drill, 'isOfOneMachine' | 'hasNoConsulRow' | 'fleet'> {
  return {
    isOfOneMachine: false,
    hasNoConsulRow: true,
    fleet: {
      program: () => releasedProgram(commit),
      // Earlier releases do not know the key `regional`.
      prepare(machine) {
        if (machine.isServer)
          machine.write('zones.hcl', fleetFile('zones.hcl').replace('regional = true', ''));
      },
    },
  };
}

/** As the manual says: SIGTERM would make a light agent leave. */
async function upgrade(machine: Machine): Promise<void> {
  machine.signal(machine.isServer ? 'SIGTERM' : 'SIGALRM');
  await machine.process.exited();
  const at = machine.command.findIndex((word) => word === 'agent' || word === 'swap');
  machine.command = [...gatewayCommand(), ...machine.command.slice(at)];
  await machine.restart();
}

/** One host is upgraded too, and the others go through the cutover with the release of `commit`. */
function inMigration(name: string, commit: string): Drill {
  return {
    ...startingWith(commit),
    name,
    phase: 'local-reads',
    async run(scene) {
      const { fleet, hosts } = scene;
      await inTurn(scene, fleet.servers, upgrade);
      scene.harm(must(hosts[2]));
      await upgrade(must(hosts[2]));
      await fleet.run(['migrate', 'report', '-restart', '-reason=upgraded']);
      await fleet.run(['migrate', 'run', '-to=cutover', '-evidence=2s', '-yes'], undefined, log);
    },
  };
}

export const upgradeDrills: readonly Drill[] = [
  {
    // From release 0.3. The hosts stay on that release.
    ...startingWith('f88db4f2'),
    name: 'all-upgraded',
    run: (scene) => inTurn(scene, scene.fleet.servers, upgrade),
  },
  { ...inMigration('local-reads-all-upgraded-from-0.8', '0d4cca37'), keepsNodes: true },
  { ...inMigration('local-reads-all-upgraded-from-0.7', '93767d85'), keepsNodes: true },
  inMigration('local-reads-all-upgraded-from-0.4', '3bf09e90'),
  inMigration('local-reads-all-upgraded-from-0.5', '1aedc18e'),
];
