import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import type { Row } from '../store.ts';
import { decodeValue, encodeValue, type GrantedLockDelay, type ZoneValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

/** Longest lock-delay, whatever a session asked for (Consul's structs.MaxLockDelay). */
export const lockDelayMsMax = 60_000;

/** All times in milliseconds. */
interface LockDelay {
  /** The end by the wall clock. Only earlier versions read it. */
  readonly untilMs: number;
  /** The whole delay. Earlier versions did not write it. */
  readonly delayMs?: number;
  /** The end on the monotonic clock of the process that wrote it. */
  readonly endMs?: number;
}

/** Grants no lock on this key for so long, because the session that held it has ended. */
export function startLockDelay(scope: WriteScope, key: string, delayMs: number): void {
  if (delayMs <= 0) return;
  const value: LockDelay = { untilMs: scope.nowMs + delayMs, delayMs, endMs: scope.monoMs + delayMs };
  scope.put(Kind.lockDelay, key, encodeValue(value));
}

/** Goes on with the lock-delays of a zone that this gateway was granted. */
export function takeLockDelays(scope: WriteScope, { lockDelays = [] }: ZoneValue): void {
  for (const { key, leftMs: left } of lockDelays) startLockDelay(scope, key, Math.min(left, lockDelayMsMax));
}

/** How long the lock-delay of a key still runs, in milliseconds; 0 when none does. */
export function lockDelayLeftMs(scope: WriteScope, key: string): number {
  const row = scope.view.get(Kind.lockDelay, key);
  return row === undefined ? 0 : leftMs(scope, row);
}

/** The lock-delays that run for keys with this prefix. */
export function runningLockDelays(scope: WriteScope, prefix: string): readonly GrantedLockDelay[] {
  return [...scope.view.range(Kind.lockDelay, prefix, prefixEnd(prefix))].flatMap((row) => {
    const left = leftMs(scope, row);
    return left > 0 ? [{ key: row.key, leftMs: left }] : [];
  });
}

/** Removes a lock-delay that has ended. If it stayed, it would run again after a restart. */
export function forgetLockDelay(scope: WriteScope, key: string): void {
  if (scope.view.get(Kind.lockDelay, key) !== undefined) scope.removeRow(Kind.lockDelay, key);
}

/** Removes lock-delays that have ended, `limit` at most. */
export function removeEndedLockDelays(scope: WriteScope, limit: number): void {
  for (const row of [...scope.view.range(Kind.lockDelay, '', undefined, limit)]) {
    if (leftMs(scope, row) <= 0) scope.removeRow(row.kind, row.key);
  }
}

/** A monotonic clock says nothing about the time between two processes: after a restart the whole delay runs again. */
function leftMs({ monoMs, start }: WriteScope, row: Row): number {
  if (row.value === null) return 0;
  const { delayMs = lockDelayMsMax, endMs } = decodeValue<LockDelay>(row.value);
  const isOfThisProcess = endMs !== undefined && row.modifyIndex > start.index;
  return Math.max(0, (isOfThisProcess ? endMs : start.monoMs + delayMs) - monoMs);
}
