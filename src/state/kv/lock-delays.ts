import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import type { Row } from '../store.ts';
import { decodeValue, encodeValue, type GrantedLockDelay, type ZoneValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

/** Longest lock-delay, whatever a session asked for (Consul's structs.MaxLockDelay). */
export const lockDelayMsMax = 60_000;

/** Each sweep reads all lock-delays of a group, so there must not be one for each delay that ends. */
const groupSweepMsMin = 1000;

/** All times in milliseconds. */
export interface LockDelay {
  /** The whole delay. */
  readonly delayMs: number;
  /** The end on the monotonic clock of the process that wrote it. */
  readonly endMs: number;
}

/**
 * Grants no lock on this key for this long, because the session that held it has ended. A gateway's lock-delays are local
 * rows. Those of a group are replicated, so that its next leader has them.
 */
export function startLockDelay(scope: WriteScope, key: string, delayMs: number): void {
  if (delayMs <= 0) return;
  const value: LockDelay = { delayMs, endMs: scope.monoMs + delayMs };
  if (scope.groupId === undefined) scope.put(Kind.lockDelay, key, encodeValue(value));
  else scope.put(Kind.groupLockDelay, scope.groupId + key, encodeValue(value));
}

/** Goes on with the lock-delays of a zone that this gateway was granted. */
export function takeLockDelays(scope: WriteScope, { lockDelays = [] }: ZoneValue): void {
  for (const { key, leftMs: left } of lockDelays) startLockDelay(scope, key, Math.min(left, lockDelayMsMax));
}

/** How long the lock-delay of a key still runs, in milliseconds; 0 when none does. */
export function lockDelayLeftMs(scope: WriteScope, key: string): number {
  const { view, groupId } = scope;
  const ofGroup = groupId === undefined ? undefined : view.get(Kind.groupLockDelay, groupId + key);
  // A group has local rows too: those that came with the grant of a zone.
  return Math.max(leftMs(scope, view.get(Kind.lockDelay, key)), leftMs(scope, ofGroup));
}

/** The lock-delays that run for keys with this prefix. */
export function runningLockDelays(scope: WriteScope, prefix: string): readonly GrantedLockDelay[] {
  const keys = new Set([
    ...[...scope.view.range(Kind.lockDelay, prefix, prefixEnd(prefix))].map(({ key }) => key),
    ...groupRows(scope, prefix).map(({ key }) => key.slice(scope.groupId?.length)),
  ]);
  return [...keys]
    .map((key) => ({ key, leftMs: lockDelayLeftMs(scope, key) }))
    .filter((delay) => delay.leftMs > 0);
}

/** Removes a lock-delay that has ended. If it stayed, it would run again after a restart. */
export function forgetLockDelay(scope: WriteScope, key: string): void {
  if (scope.view.get(Kind.lockDelay, key) !== undefined) scope.removeRow(Kind.lockDelay, key);
  if (scope.groupId !== undefined) scope.delete(Kind.groupLockDelay, scope.groupId + key);
}

export function hasEnded(scope: WriteScope, lockDelay: Row): boolean {
  return leftMs(scope, lockDelay) <= 0;
}

/** Deletes the ended lock-delays of the scope's group. Returns the milliseconds until it should be called again. */
export function deleteEndedGroupLockDelays(scope: WriteScope): number {
  let nextMs = Infinity;
  for (const row of groupRows(scope, '')) {
    const left = leftMs(scope, row);
    if (left > 0) nextMs = Math.min(nextMs, left);
    else scope.deleteStored(row);
  }
  return Math.max(nextMs, groupSweepMsMin);
}

function groupRows({ view, groupId }: WriteScope, prefix: string): readonly Row[] {
  if (groupId === undefined) return [];
  return [...view.live(Kind.groupLockDelay, groupId + prefix, prefixEnd(groupId + prefix))];
}

/**
 * A monotonic clock says nothing about the time between two processes: after a restart, and under a group's new leader, the
 * whole delay runs again.
 */
function leftMs({ monoMs, start }: WriteScope, row: Row | undefined): number {
  if (!row?.value) return 0;
  const { delayMs, endMs } = decodeValue<LockDelay>(row.value);
  const isOfThisProcess = row.modifyIndex > start.index;
  return Math.max(0, (isOfThisProcess ? endMs : start.monoMs + delayMs) - monoMs);
}
