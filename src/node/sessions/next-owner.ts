import { Kind } from '../../state/kinds.ts';
import { sessionValue } from '../../state/sessions/health.ts';
import { possibleLocks } from '../../state/sessions/intents.ts';
import type { Row } from '../../state/store.ts';
import { encodeValue, type ZoneValue } from '../../state/values.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import { zoneOfKey } from '../../state/zones/zones.ts';
import { assertRule } from './rules.ts';

/** Gives a session to another gateway or group. This is the present owner's last write of the session. */
export function nameNextOwner(
  scope: WriteScope,
  row: Row,
  ownerId: string,
  zones: readonly ZoneValue[],
): void {
  const session = sessionValue(row);
  const isKnownToNextOwner = (key: string): boolean =>
    zoneOfKey(zones, key)?.ownerId === ownerId ||
    Boolean(scope.view.get(Kind.groupLockIntent, row.key + key)?.value);
  assertRule(1, scope.isOwn(row) && session.paired !== true);
  assertRule(2, session.ttl === '' || possibleLocks(scope.view, row.key).every(isKnownToNextOwner));
  scope.put(Kind.session, row.key, encodeValue({ ...session, groupId: ownerId }), row.ix);
}
