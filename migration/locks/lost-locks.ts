import { getKv } from '../../src/state/kv/kv.ts';
import { authorityOf, clientRules, type Phase } from '../../src/state/migration/phases.ts';
import { sessionCheckIds, sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeKv, type SessionValue } from '../../src/state/values.ts';
import {
  hasEnded,
  type HeldLock,
  isAtSource,
  lockedBytesMax,
  locksBelow,
  locksOfRule,
} from './held-locks.ts';
import { movedSession } from './rules/moved-session.ts';
import { movingFacts } from './moving-facts.ts';
import type { PartContext } from '../ports/parts.ts';
import { ownNodeName } from '../consul/rules/gateway-nodes.ts';
import type { GateFinding } from '../gate.ts';

// The gate `no-held-locks`. Held locks cross every step, so it names only those that a step would harm.

export interface LostLocks {
  readonly count: number;
  /** The first few keys. */
  readonly some: readonly string[];
  /** At a cutover: the locks that cross it, and whose values are too long for a rollback. */
  readonly oversized?: Pick<LostLocks, 'count' | 'some'>;
}

const shownMax = 3;

export function lostLocks(
  context: PartContext,
  { prefix, from, to }: { readonly prefix: string; readonly from: Phase; readonly to: Phase },
): LostLocks {
  const { gateway, phases } = context;
  const { view } = gateway;
  if (to === 'final') {
    const isLast = clientRules(phases.rules).every(
      (rule) => rule.of !== 'kv' || rule.prefix === prefix || rule.phase === 'final',
    );
    return isLast ? immortalLocks(context) : named([]);
  }
  if (authorityOf(from) === authorityOf(to)) return named([]);
  const held = locksOfRule(context, prefix);
  if (to !== 'cutover')
    return named(held.filter(({ session }) => !isAtSource(view, session) && !hasEnded(view, session)));
  const oversized = named(held.filter(({ key }) => isOversized(view, key)));
  return { ...named([]), oversized };
}

/** The locks that nothing would release once their sessions have left Consul. */
export function immortalLocks(context: PartContext): LostLocks {
  return named(locksBelow(context.gateway.view, '').filter(({ session }) => isImmortal(context, session)));
}

export function judgeLostLocks({ count, some }: LostLocks, to: Phase): GateFinding {
  if (count === 0) return { state: 'green', detail: 'held locks keep their holders' };
  const names = some.map((key) => JSON.stringify(key)).join(', ');
  const held = count === 1 ? `1 key, ${names}, is held` : `${count} keys, ${names} among them, are held`;
  const why =
    to === 'final'
      ? ' by sessions without a TTL whose checks only Consul updates, so a holder that dies would keep its lock: ' +
        'let the holders create new sessions through a gateway'
      : ' by sessions that Consul does not know: release them first';
  return { state: 'red', detail: held + why, keys: some };
}

/** Stops a cutover that could not be rolled back. */
export function withOversized(finding: GateFinding, { oversized }: LostLocks): GateFinding {
  if (oversized === undefined || oversized.count === 0) return finding;
  const { count, some } = oversized;
  const more = count > some.length ? ` and ${count - some.length} more` : '';
  return {
    state: 'red',
    detail:
      (finding.state === 'green' ? 'a' : `${finding.detail}. A`) +
      ` locked value above ${lockedBytesMax / 1024} KiB blocks a rollback: shorten ` +
      `${some.map((key) => JSON.stringify(key)).join(', ')}${more} first`,
    keys: [...(finding.keys ?? []), ...some],
  };
}

function isOversized(view: ReadView, key: string): boolean {
  const stored = getKv(view, key)?.value;
  return stored !== undefined && stored !== null && decodeKv(stored).value.length > lockedBytesMax;
}

function named(locks: readonly HeldLock[]): LostLocks {
  return { count: locks.length, some: locks.slice(0, shownMax).map(({ key }) => key) };
}

/** Whether a session can end by itself at Consul, and cannot once it has moved. */
function isImmortal(context: PartContext, id: string): boolean {
  const row = getSession(context.gateway.view, id);
  const twin: SessionValue | undefined = row && sessionValue(row);
  if (twin?.paired !== true || twin.atSource === undefined) return false;
  const { ttl, nodeChecks, serviceChecks } = twin.atSource;
  if (ttl !== '' || nodeChecks.length + serviceChecks.length === 0) return false;
  const moved = movedSession(twin, movingFacts(context));
  // A session that stays a twin is still expired by Consul, and `migrate finish` names it.
  if (moved === undefined || moved === 'ended') return false;
  const isOwnNode = ownNodeName(moved.session.node, context.gateway) !== undefined;
  return !isOwnNode || sessionCheckIds(moved.session).length === 0;
}
