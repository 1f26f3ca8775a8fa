import { authorityOf, clientRules, type Phase } from '../../src/state/migration/phases.ts';
import { sessionCheckIds, sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { SessionValue } from '../../src/state/values.ts';
import { type HeldLock, isAtSource, locksBelow, locksOfRule } from './held-locks.ts';
import { movedSession } from './rules/moved-session.ts';
import { movingFacts } from './moving-facts.ts';
import type { PartContext } from '../ports/parts.ts';
import { ownNodeName } from '../consul/rules/gateway-nodes.ts';
import type { Peer } from '../fleet/peers.ts';
import type { GateFinding } from '../gates/gate.ts';

// The gate `no-held-locks`. Held locks cross every step, so it names only those that a step would harm.

export interface LostLocks {
  readonly count: number;
  /** The first few keys. */
  readonly some: readonly string[];
  /** At a cutover: the gateways of earlier releases, which are the cause. */
  readonly older?: readonly string[];
}

const shownMax = 3;

export function lostLocks(
  context: PartContext,
  { prefix, from, to }: { readonly prefix: string; readonly from: Phase; readonly to: Phase },
  peers: readonly Peer[],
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
  if (to !== 'cutover') return named(held.filter(({ session }) => !isAtSource(view, session)));
  const older = peers.filter(({ facts }) => facts?.keepsLocks === false).map(({ member }) => member.nodeName);
  return { ...named(older.length === 0 ? [] : held), older };
}

/** The locks that nothing would release once their sessions have left Consul. */
export function immortalLocks(context: PartContext): LostLocks {
  return named(locksBelow(context.gateway.view, '').filter(({ session }) => isImmortal(context, session)));
}

export function judgeLostLocks({ count, some, older = [] }: LostLocks, to: Phase): GateFinding {
  if (count === 0) return { state: 'green', detail: 'held locks keep their holders' };
  const held = `${count} keys, ${some.map((key) => JSON.stringify(key)).join(', ')} among them, are held`;
  const why =
    to === 'cutover'
      ? `, and ${older.join(', ')} cannot keep locks through a cutover: upgrade them, or release the locks`
      : to === 'final'
        ? ' by sessions without a TTL whose checks only Consul updates, so a holder that dies would keep its lock: ' +
          'let the holders create new sessions through a gateway'
        : ' by sessions that Consul does not know: release them first';
  return { state: 'red', detail: held + why, keys: some };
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
