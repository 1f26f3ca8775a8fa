import { encodeValue, type Fence, type ZoneCause, type ZoneValue } from '../values.ts';
import { listAcl } from '../acl/values.ts';
import { Kind } from '../kinds.ts';
import { runningLockDelays } from '../kv/lock-delays.ts';
import { refused, type Refusal } from '../refusal.ts';
import type { Row } from '../store.ts';
import type { WriteScope } from '../write-scope.ts';
import { externalNodes, grantKey, isComplete, type Zone, type Zones } from './zones.ts';
import { nextTerm } from './terms.ts';
import type { OriginId } from '../../crdt/log-entry.ts';

/** Gives a zone, or a longer prefix in it, to another gateway. Decided by the present owner. */
export interface ZoneDelegate {
  readonly kind: 'zone-delegate';
  readonly prefix: string;
  /** Node id. */
  readonly toNodeId: string;
  readonly reason?: string;
}

/** A delegation because of a rule in the configuration. Does nothing if there is a zone of exactly this prefix. */
export interface ZonePlace {
  readonly kind: 'zone-place';
  readonly prefix: string;
  readonly toNodeId: string;
}

/**
 * Makes this gateway the owner of a zone, or of a longer prefix in it, when the present owner is gone, or when this
 * gateway was granted the zone and will never receive the rest of the earlier owner's log. Only on an operator's
 * command: writes of the earlier owner that have not arrived at this gateway become conflicts.
 */
export interface ZoneTakeover {
  readonly kind: 'zone-takeover';
  readonly prefix: string;
  readonly reason: string;
  /** Also takes the owner's other zones. All get the same fence, so no transaction of the owner is split. */
  readonly all?: boolean;
}

export type ZoneCommand = ZoneDelegate | ZonePlace | ZoneTakeover;

/** `row`: the register of the grant; left out when there was nothing to do. */
export type ZoneOutcome = { readonly kind: 'zone'; readonly row?: Row } | Refusal;

/** What a grant needs to know about the gateway that makes it. */
export interface GrantContext {
  readonly zones: Zones;
  readonly nodeId: string;
  readonly origin: OriginId;
  /** Whether this gateway owns the zone and has received what the earlier owners logged. */
  readonly isReady: (zone: Zone) => boolean;
  /**
   * Fences for the logs of these gateways at what has been received of them. `ownHead` is the head of this gateway's
   * own log.
   */
  readonly fencesOf: (nodeIds: ReadonlySet<string> | 'everybody', ownHead: number) => readonly Fence[];
}

export function applyZoneCommand(
  scope: WriteScope,
  context: GrantContext,
  command: ZoneCommand,
): ZoneOutcome {
  const { zones, nodeId } = context;
  const { prefix } = command;
  const zone = zones.enclosing(prefix);
  if (zone === undefined) return refused('no gateway has founded this datacenter', 409);
  if (!isComplete(zone)) return incomplete;
  const isZone = zone.value.prefix === prefix;
  switch (command.kind) {
    case 'zone-place':
      if (isZone) return { kind: 'zone' };
      return (
        lockDelaysProblem(scope, prefix) ??
        grant(scope, context, zone, prefix, command.toNodeId, 'placed', '')
      );
    case 'zone-delegate':
      if (isZone && command.toNodeId === nodeId) return { kind: 'zone' };
      return grantOnward(scope, context, zone, command.toNodeId, command.reason ?? '', prefix);
    case 'zone-takeover':
      if (command.reason.trim() === '') return refused('a takeover needs a reason', 400);
      if (isZone && context.isReady(zone)) return refused('this gateway owns the zone already', 409);
      return takeOver(scope, context, zone, command);
  }
}

const incomplete = refused('the history of the zone has not fully reached this gateway yet: try again', 409);

function takeOver(scope: WriteScope, context: GrantContext, zone: Zone, command: ZoneTakeover): ZoneOutcome {
  const { zones, nodeId, isReady } = context;
  const { prefix, reason, all = false } = command;
  const others = zones.list
    .filter((each) => all && each.ownerId === zone.value.ownerId && each.prefix !== prefix)
    .flatMap((each) => zones.get(each.prefix) ?? [])
    .filter((each) => !isReady(each));
  if (!others.every(isComplete)) return incomplete;
  for (const each of others) grant(scope, context, each, each.value.prefix, nodeId, 'taken-over', reason);
  return grant(scope, context, zone, prefix, nodeId, 'taken-over', reason);
}

/** Delegates a zone, or a longer prefix in it. */
export function grantOnward(
  scope: WriteScope,
  context: GrantContext,
  zone: Zone,
  toNodeId: string,
  reason: string,
  prefix = zone.value.prefix,
): ZoneOutcome {
  return (
    lockDelaysProblem(scope, prefix) ?? grant(scope, context, zone, prefix, toNodeId, 'delegated', reason)
  );
}

/** Lock-delays that one grant carries at most, since grants are kept permanently. The value is an estimate. */
const lockDelaysMax = 500;

function lockDelaysProblem(scope: WriteScope, prefix: string): Refusal | undefined {
  const { length } = runningLockDelays(scope, prefix);
  if (length <= lockDelaysMax) return undefined;
  const reason = `${length} locks are in their lock-delay, and a zone is given away with ${lockDelaysMax} at most`;
  return refused(`${reason}: try again in a minute`, 409);
}

/** Grants a zone to its present owner again, under a term above `above`. */
export function raiseTerm(scope: WriteScope, context: GrantContext, zone: Zone, above: number): void {
  const { prefix, ownerId } = zone.value;
  const reason = 'something was written under a higher term';
  grant(scope, context, zone, prefix, ownerId, 'delegated', reason, above);
}

/** A grant that was decided but is not written yet. */
export interface PlannedGrant {
  /** The zone that the grant is made in. */
  readonly zone: Zone;
  readonly prefix: string;
  readonly ownerId: string;
  readonly cause: ZoneCause;
  readonly lent: boolean;
  readonly term: number;
  readonly reason: string;
  /** Sets a fence for the log of every gateway, not only for those of the earlier owners. */
  readonly fencesAllLogs: boolean;
}

/** The term for a new grant. */
export function termFor(
  { zones, nodeId }: GrantContext,
  prefix: string,
  ownerId: string,
  { takeover = false, above = 0 } = {},
): number {
  const highest = Math.max(zones.highestTerm(prefix), above);
  return nextTerm(highest, { prefix, ownerId, byNode: nodeId, takeover });
}

function grant(
  scope: WriteScope,
  context: GrantContext,
  zone: Zone,
  prefix: string,
  ownerId: string,
  cause: ZoneCause,
  reason: string,
  above = 0,
): ZoneOutcome {
  const term = termFor(context, prefix, ownerId, { takeover: cause === 'taken-over', above });
  const lent = staysLent(zone, prefix);
  // The root zone's owner vouches for logouts, which are in the logs of the servers that took them (compat/acl/revocations.ts).
  const movesRoot = prefix === '' && cause === 'delegated' && ownerId !== zone.value.ownerId;
  const fencesAllLogs = movesRoot && listAcl(scope.view, 'auth-method').length > 0;
  const planned = { zone, prefix, ownerId, cause, reason, term, lent, fencesAllLogs };
  return { kind: 'zone', row: grantZone(scope, context, planned) };
}

/** Whether a new grant in this zone is lent, as the zone is. Keys and external nodes are lent separately. */
function staysLent({ value }: Zone, prefix: string): boolean {
  return value.lent === true && (prefix === externalNodes) === (value.prefix === externalNodes);
}

export function grantZone(scope: WriteScope, context: GrantContext, planned: PlannedGrant): Row {
  const { nodeId, origin, fencesOf } = context;
  const { zone, prefix, ownerId, cause, lent, term, reason, fencesAllLogs } = planned;
  const seq = scope.nextSeq;
  // After a delegation the new owner waits for all that this gateway logged up to the grant. After a takeover the
  // fences say how much of the log of each earlier owner had arrived.
  const owners = cause === 'taken-over' ? zone.chain.map((link) => link.ownerId) : [nodeId];
  const staysWithThisGateway = ownerId === nodeId && !lent;
  const lockDelays = staysWithThisGateway || prefix === externalNodes ? [] : runningLockDelays(scope, prefix);
  const value: ZoneValue = {
    prefix,
    ownerId,
    term,
    basis: { prefix: zone.value.prefix, term: zone.value.term },
    fences: fencesOf(fencesAllLogs ? 'everybody' : new Set(owners), seq),
    by: { origin, seq },
    cause,
    byNode: nodeId,
    atMs: scope.nowMs,
    ...(reason === '' ? {} : { reason }),
    ...(lent ? { lent } : {}),
    ...(lockDelays.length === 0 ? {} : { lockDelays }),
  };
  return scope.putWithTerm(Kind.zone, grantKey(value), encodeValue(value), value.term);
}
