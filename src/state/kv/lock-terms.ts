// A lock that was copied from Consul does not carry the lock-delay and behavior of its session, and a session's tombstone has no
// value. So a gateway that sees such a session end notes its terms for each lock that it cannot release itself: it may be the next
// leader of the key's group, or the key's next owner.

import { Kind } from '../kinds.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeLockTerms, decodeValue, encodeValue, type LockTerms } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

interface NotedTerms extends LockTerms {
  readonly session: string;
}

/** `lock`: a live key whose session has ended. */
export function noteLockTerms(scope: WriteScope, lock: Row, { lockDelayNs, behavior }: LockTerms): void {
  const known = termsOfLock(scope.view, lock);
  if (known.lockDelayNs === lockDelayNs && known.behavior === behavior) return;
  const noted: NotedTerms = { session: lock.ix ?? '', lockDelayNs, behavior };
  scope.put(Kind.lockTerms, lock.key, encodeValue(noted));
}

/** For a live key, where only the tombstone of its session is here. */
export function termsOfLock(view: ReadView, lock: Row): LockTerms {
  const row = view.get(Kind.lockTerms, lock.key);
  const noted = row?.value ? decodeValue<NotedTerms>(row.value) : undefined;
  return noted?.session === lock.ix ? noted : decodeLockTerms(lock.value as Uint8Array);
}

/** Removes the notes of locks that were released, `limit` at most. */
export function removeUnusedLockTerms(scope: WriteScope, limit: number): void {
  for (const { key, value } of [...scope.view.range(Kind.lockTerms, '', undefined, limit)]) {
    const session = value && decodeValue<NotedTerms>(value).session;
    if (scope.view.get(Kind.kv, key)?.ix !== session) scope.removeRow(Kind.lockTerms, key);
  }
}
