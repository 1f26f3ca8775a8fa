import { until, type Clock } from '../../src/kernel/clock.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { CallResult } from '../../src/node/requests/calls.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import type { ZoneCommand, ZoneTakeover } from '../../src/state/zones/commands.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import type { FleetOutcome } from './fleet-port.ts';
import { packGrant, type GrantName } from './peer-services.ts';

export interface TakeoverParts {
  readonly machine: GatewayMachine;
  readonly loop: DriveLoop;
  readonly order: (command: ZoneCommand) => Promise<FleetOutcome>;
  readonly call: (nodeId: string, body: Uint8Array, waitMs: number) => Promise<CallResult>;
}

/** How long the other servers of the group may take to fetch what only this server has. */
const fetchMsMax = 5000;

/**
 * This server takes the zones, since the operator has chosen its data. It then delegates them to its group, if that has a
 * leader and a majority has this data. Any other group could not serve them.
 */
export async function takeOver(parts: TakeoverParts, command: ZoneTakeover): Promise<FleetOutcome> {
  const { machine, order } = parts;
  const { groups, replica } = machine;
  const before = replica.zones;
  const former = before.find(({ prefix }) => prefix === command.prefix) ?? zoneOfKey(before, command.prefix);
  const outcome = await order(command);
  const id = groups
    .writers()
    .find((each) => each !== former?.ownerId && groups.hasSeat(each) && machine.isReachable(each));
  if (outcome.kind === 'refused' || id === undefined) return outcome;
  const grants = replica.zones.filter(
    ({ prefix, term, ownerId }) =>
      ownerId === machine.nodeId && !before.some((each) => each.prefix === prefix && each.term === term),
  );
  const reason = `after a takeover: ${command.reason}`;
  await Promise.all(
    grants.map(async (grant) => {
      // Otherwise, or if this is refused, the zone stays with this server, which the response shows.
      if ((await isAtMajority(parts, id, grant)) && (await isLed(parts, id)))
        await order({ kind: 'zone-delegate', prefix: grant.prefix, toNodeId: id, reason });
    }),
  );
  return outcome;
}

/** The other server's side: whether it gets the grant in time, and everything within the grant's fences. */
export function receivesZone(replica: Replica, clock: Clock, grant: GrantName): Promise<boolean> {
  const hasAll = (): boolean =>
    replica.zones.some(({ prefix, term }) => prefix === grant.prefix && term === grant.term) &&
    replica.zoneAwaits(grant).length === 0;
  return until(clock, hasAll, fetchMsMax);
}

function isAtMajority({ machine, call }: TakeoverParts, groupId: string, grant: GrantName): Promise<boolean> {
  const seats = machine.replica.groups.get(groupId)?.seats ?? [];
  return new Promise((resolve) => {
    let count = 0;
    const asked = seats.map(async ({ nodeId }) => {
      if (nodeId === machine.nodeId || (await call(nodeId, packGrant(grant), fetchMsMax)).ok) count += 1;
      if (2 * count > seats.length) resolve(true);
    });
    void Promise.allSettled(asked).then(() => resolve(false));
  });
}

function isLed({ loop }: TakeoverParts, id: string): Promise<boolean> {
  return new Promise((resolve) =>
    loop.ask({ kind: 'confirm', scope: { kind: 'group', id } }, (answer) =>
      resolve(answer.kind === 'confirmed' && answer.confirmation.kind === 'confirmed'),
    ),
  );
}
