import { zoneOfKey } from '../../../../src/state/zones/zones.ts';
import { put } from '../../../node/machine.ts';
import type { Fleet } from '../fleet.ts';
import type { SimGateway } from '../gateway.ts';
import type { Stage } from './stage.ts';

/** Until the owner knows that a client has left. */
const noticeMs = 1500;

/**
 * Writes have to wait, because their owner restarts beside a dead peer, or because the disks of its standbys hang. Their clients
 * leave. Such a write must not be carried out later, when it would overwrite that client's next one.
 */
export async function leavingClients(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const servers = stage.serversOf(ownerIdOf(fleet));
  if (servers.length === 0) return;
  if (servers.length > 1 && rng.chance(0.5))
    for (const server of servers.filter((each) => each !== fleet.group.leader))
      fleet.slowDown(server, Infinity, rng.range(2000, 5000));
  else {
    const dead = rng.pick(fleet.gateways);
    for (const each of new Set([...servers, dead])) {
      each.crash('killed');
      fleet.queue.after(each === dead ? rng.range(3000, 8000) : rng.exponential(300), () =>
        fleet.restart(each),
      );
    }
  }
  const clients: Promise<void>[] = [];
  for (let n = 0; n < 10; n++) {
    await stage.sleep(rng.exponential(200));
    clients.push(writeAndLeave(stage, rng.pick(fleet.gateways), `left/${n}`));
  }
  await Promise.all(clients);
}

function ownerIdOf({ up }: Fleet): string {
  return zoneOfKey(up[0]?.machine?.replica.zones ?? [], 'left/')?.ownerId ?? '';
}

async function writeAndLeave(stage: Stage, gateway: SimGateway, key: string): Promise<void> {
  const { fleet, rng } = stage;
  const { run } = gateway;
  // While its disk hangs, a gateway gets no message.
  const isDeaf = (each: SimGateway): boolean =>
    fleet.hasSlowDisk(each) &&
    (each === gateway || each === fleet.group.leader || each.nodeId === ownerIdOf(fleet));
  const isToldInTime = stage.always(
    () =>
      stage.isCalm() &&
      gateway.run === run &&
      !fleet.gateways.some((each) => isDeaf(each) || fleet.network.isHeldUpBetween(gateway, each)),
  );
  let hasLeft = false;
  const write = { ...put(key, 'older'), isAbandoned: () => hasLeft };
  if (!gateway.isUp || (await stage.command(gateway, write, rng.range(500, 1000))) !== undefined) return;
  hasLeft = true;
  await stage.sleep(noticeMs);
  const isCarriedOut = (): boolean => fleet.ledger.accepted.some(({ row }) => row.key === key);
  if (!isToldInTime() || isCarriedOut() || fleet.group.hasInSlot(key)) return;
  stage.count('write abandoned');
  fleet.observer.atEnd(() => isCarriedOut() && `${key} was written after its client had left`);
}
