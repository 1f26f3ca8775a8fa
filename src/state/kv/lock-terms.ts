// A lock that was copied from Consul does not carry the lock-delay and behavior of its session, and a session's tombstone has no
// value. So a gateway that sees such a session end notes its terms for each such lock: it may be the next leader of the key's
// group, or the key's next owner.

import { Kind } from '../kinds.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeLockTerms, decodeValue, encodeValue, type LockTerms } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

interface NotedTerms extends LockTerms {
  readonly session: string;
}

/** To be called when a session ends, for the locks that it still holds. */
export function noteLockTerms(
  scope: WriteScope,
  session: string,
  { lockDelayNs, behavior }: LockTerms,
): void {
  for (const key of scope.view.keysByIndex(Kind.kv, session)) {
    const lock = scope.view.get(Kind.kv, key);
    const known = lock?.value && termsOfLock(scope.view, lock);
    if (known && (known.lockDelayNs !== lockDelayNs || known.behavior !== behavior))
      scope.put(Kind.lockTerms, key, encodeValue({ session, lockDelayNs, behavior } satisfies NotedTerms));
  }
}

/** For a live key, where this gateway has only the tombstone of its session. */
export function termsOfLock(view: ReadView, lock: Row): LockTerms {
  const row = view.get(Kind.lockTerms, lock.key);
  const noted = row?.value ? decodeValue<NotedTerms>(row.value) : undefined;
  return noted?.session === lock.ix ? noted : decodeLockTerms(lock.value as Uint8Array);
}

/** Whether the lock of a note was released. */
export function isUnusedNote({ view }: WriteScope, { key, value }: Row): boolean {
  const lock = view.get(Kind.kv, key);
  return !lock?.value || lock.ix !== (value && decodeValue<NotedTerms>(value).session);
}
