import { prefixEnd } from '../../kernel/utf8-order.ts';
import { hashText } from '../../replication/hash.ts';
import { Kind } from '../../state/kinds.ts';
import type { Row } from '../../state/store.ts';
import type { Replica } from '../replica/replica.ts';
import { hasLostLock } from '../sessions/lost-locks.ts';
import type { Confirm } from './rpc-messages.ts';

/** Enough for the contenders of a semaphore, and for the keys of a Patroni cluster. */
const keysMax = 64;

/**
 * A digest of all that a renewal, or a read of a lock, needs from the owner's log. A copy with the same digest may serve that
 * request although it lags, so an import of other keys costs no lock.
 *
 * - Both need the grants, which say that the right owners were asked.
 * - A renewal needs to know whether the owner of a lock has taken it from the session, or has ended the session after a takeover.
 * - A read needs the versions of its keys.
 *
 * Undefined: the request is of another kind, and needs the whole log.
 */
export function lockDigest(
  replica: Replica,
  { session, prefix, locked }: Pick<Confirm, 'session' | 'prefix' | 'locked'>,
): number | undefined {
  const { view, zones } = replica;
  const digestOf = (facts: unknown): number =>
    hashText(JSON.stringify([zones.map((zone) => [zone.prefix, zone.term]), facts])) >>> 0;
  if (session !== undefined)
    return digestOf(view.get(Kind.session, session)?.value === null || hasLostLock(replica, session));
  if (locked === undefined || !prefix) return undefined;
  const rows: Row[] = [];
  for (const row of view.live(Kind.kv, prefix, locked === 'key' ? `${prefix}\0` : prefixEnd(prefix)))
    if (rows.push(row) > keysMax) return undefined;
  if (rows.every(({ ix }) => ix === null)) return undefined;
  return digestOf(rows.map(({ key, term, timeline, stamp }) => [key, term, timeline, stamp]));
}
