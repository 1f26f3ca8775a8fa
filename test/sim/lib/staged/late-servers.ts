import { nextAutoGroupStep } from '../../../../compat/fleet/auto-group.ts';
import { zoneOfKey } from '../../../../src/state/zones/zones.ts';
import type { Process } from '../gateway.ts';
import type { Stage } from './stage.ts';

/** From the last fault until the group has the root zone. */
const formingMsMax = 60_000;

/**
 * The fleet has begun with one server. The others arrive now, and form the group as under `grapevine.auto_group`. Then the first
 * server loses its disk, which must lose no write.
 */
export async function lateServers(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const { group, plan } = fleet;
  const busy = new WeakSet<Process>();
  stage.watch(() => {
    for (const gateway of fleet.up) {
      const { process } = gateway;
      const isAwake = !busy.has(process) && gateway.pausedUntilMs <= fleet.nowMs;
      const command = isAwake ? nextAutoGroupStep(process, [], () => group.id) : undefined;
      if (command === undefined) continue;
      busy.add(process);
      if (command.kind === 'group-create' && group.isKnown)
        stage.problem(`${gateway.name} forms a second group of the region`);
      else fleet.clients.command(gateway, command, () => busy.delete(process));
    }
  });
  while (fleet.gateways.length < plan.gateways) {
    await stage.sleep(rng.exponential(500));
    fleet.addGateway();
  }
  const ownsRoot = (): boolean =>
    fleet.up.every(({ process }) => zoneOfKey(process.machine.replica.zones, '')?.ownerId === group.id);
  if (!(await stage.until(() => group.leader !== undefined && ownsRoot(), formingMsMax + plan.activeMs))) {
    if (stage.isCalm()) stage.problem('three servers run, and one of them alone stores the writes');
    return;
  }
  group.formed();
  stage.count('group formed');
  const [first] = fleet.gateways;
  if (first === undefined || !(await stage.until(() => group.bearsWipe, 3000))) return;
  group.beforeWipe();
  first.crash('its disk is lost');
  fleet.wipe(first, rng);
  await stage.sleep(rng.exponential(1000));
  fleet.restart(first);
}
