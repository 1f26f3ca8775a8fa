import type { Command, CommandOutcome } from '../../src/state/command.ts';
import type { GatewayPort } from './gateway-port.ts';

/** This gateway as the leader of a group, in one ballot. The object stays usable when the ballot is over, and then fails. */
export interface Leadership {
  readonly groupId: string;
  readonly ballot: number;
  /** The command is never forwarded. After `not-owned`, the next leader may still have it, and then applies it first of all. */
  propose(command: Command): Promise<CommandOutcome>;
  /** Resolves to true once a later write of this ballot is chosen: all earlier ones are decided then. False: it is over. */
  settle(): Promise<boolean>;
  /** The origin of the group's log, and how far this gateway has it. */
  head(): { readonly origin: string; readonly seq: number };
}

/** Undefined unless the owner is a group that this gateway leads. */
export function leadershipOf(gateway: GatewayPort, ownerId: string | undefined): Leadership | undefined {
  return gateway.leaderships?.().find(({ groupId }) => groupId === ownerId);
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
  const leaderships = gateway.leaderships?.() ?? [];
  if (!(await allSettle(leaderships))) throw new Error('it has lost the leadership of its group: try again');
  return leaderships.map((each) => each.head());
}
