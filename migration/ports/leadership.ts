import type { GatewayPort, Leadership } from './gateway-port.ts';

/** Undefined unless the owner is a group that this gateway leads. */
export function leadershipOf(gateway: GatewayPort, ownerId: string | undefined): Leadership | undefined {
  return gateway.leaderships().find(({ groupId }) => groupId === ownerId);
}

/** Whether this gateway is the owner, or leads it. */
export function actsFor(gateway: GatewayPort, ownerId: string | undefined): boolean {
  return ownerId === gateway.nodeId || leadershipOf(gateway, ownerId) !== undefined;
}

/** Whether all these ballots still last. */
export async function allSettle(leaderships: readonly Leadership[]): Promise<boolean> {
  return (await Promise.all(leaderships.map((each) => each.settle()))).every(Boolean);
}

/** The heads of the groups that this gateway leads, with all that was proposed before the call. */
export async function groupHeads(gateway: GatewayPort): Promise<ReturnType<Leadership['head']>[]> {
  const leaderships = gateway.leaderships();
  if (!(await allSettle(leaderships))) throw new Error('it has lost the leadership of its group: try again');
  return leaderships.map((each) => each.head());
}
