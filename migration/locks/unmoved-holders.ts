import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import { askAll, liveGateways, repliesOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { Reading } from '../consul/read/inventory.ts';
import { ownerAtConsul } from '../consul/rules/gateway-nodes.ts';
import { keeperName } from '../consul/rules/keeper.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog, type Mark } from '../ports/naming.ts';
import type { ConsulContext, PartContext } from '../ports/parts.ts';
import { type HeldLock, locksBelow, locksOfRule } from './held-locks.ts';
import { SourceSessions, type SourceSession } from './source-sessions.ts';

// After a cutover the keeper holds the locks at Consul. A holder that still reads at Consul sees that and steps down, and its standbys
// at Consul never get the lock. So every holder must be known to use a gateway: its session is on the node of a gateway or light agent,
// or a gateway has created or renewed it. The contenders of a semaphore hold one lock each, so they count too.

export interface UnmovedHolders {
  /** The sessions that were judged. */
  readonly sessions: ReadonlySet<string>;
  /** Held through a live client agent of Consul. */
  readonly onHosts: readonly Holder[];
  /** Held by a session on a server or an external node, whose renewals no gateway has forwarded. */
  readonly unrenewed: readonly Holder[];
  /** What cannot be known, in sentences. */
  readonly doubts: readonly ((mark: Mark) => string)[];
  /** The keys that `doubts` names. */
  readonly doubted: readonly string[];
  /** Consul did not respond. */
  readonly isPending?: true;
}

interface Holder {
  readonly key: string;
  readonly node: string;
  readonly ttlMs: number;
}

const shownMax = 3;
/** A run does not wait longer for a renewal. A holder with a longer TTL may never send one. */
const renewalMsMax = 600_000;

/** The locks of a rule whose sessions were not created through a gateway. */
export function locksFromConsul(context: PartContext, prefix: string): readonly HeldLock[] {
  const { gateway } = context;
  return locksOfRule(context, prefix).filter(({ session }) => {
    const twin = getSession(gateway.view, session);
    const value = twin && sessionValue(twin);
    return !isGatewayNode(context, value?.sourceNode ?? '', value?.atSource?.nodeChecks ?? []);
  });
}

function isGatewayNode({ gateway }: PartContext, node: string, checks: readonly string[]): boolean {
  // Where the light agent of a kept node has failed, Consul's agent may be back.
  return (
    ownerAtConsul(node, checks, gateway) !== undefined &&
    serfHealth(gateway.view, node)?.status !== 'critical'
  );
}

/** `readHosts`: the names of the hosts where Consul's agent still runs. */
export async function readUnmovedHolders(
  context: ConsulContext,
  locks: readonly HeldLock[],
  readHosts: () => Promise<Reading<readonly string[]>>,
): Promise<UnmovedHolders> {
  const { gateway, consul } = context;
  const none = {
    sessions: new Set(locks.map(({ session }) => session)),
    onHosts: [],
    unrenewed: [],
    doubts: [],
    doubted: [],
  };
  if (locks.length === 0) return none;
  const [list, hosts] = await Promise.all([
    new SourceSessions(consul.with({ priority: 'step' })).list(0),
    readHosts(),
  ]);
  if (list.kind === 'untrusted') {
    const doubts = [(mark: Mark) => `the holders of locks could not be checked: ${mark(list.why)}`];
    return { ...none, doubts, ...(!list.isDenied && { isPending: true }) };
  }
  const byId = new Map(list.sessions.map((session) => [session.id, session]));
  const held = locks.flatMap(({ key, session: id }) => {
    const session = byId.get(id);
    if (
      session === undefined ||
      session.name === keeperName ||
      isGatewayNode(context, session.node, session.nodeChecks)
    )
      return [];
    return [{ key, id, node: session.node, ttlMs: ttlMsOf(session) }];
  });
  const answers =
    held.length === 0
      ? []
      : await askAll(
          gateway,
          liveGateways(gateway),
          calls.renewals,
          held.map(({ id }) => id),
        );
  const ages = [...repliesOf(answers).values()];
  // Consul lets a session live for twice its TTL. A client that was pointed back at Consul no longer counts after that time.
  const unknown = held.filter(
    ({ ttlMs }, at) => !ages.some((told) => (told[at] ?? Infinity) < (2 * ttlMs || Infinity)),
  );

  const onHost = new Set(hosts.ok ? hosts.value : []);
  const elsewhere = unknown.filter(({ node }) => !onHost.has(node));
  const [lasting, renewed] = [
    elsewhere.filter(({ ttlMs }) => ttlMs === 0),
    elsewhere.filter(({ ttlMs }) => ttlMs > 0),
  ];
  const holders = new Set(locksBelow(gateway.view, '').map(({ session }) => session));
  const standbys = list.sessions
    .filter(({ id, node }) => onHost.has(node) && !holders.has(id))
    .map(({ node }) => node);
  const check = 'Make sure that each holder uses a gateway, or it loses its lock';
  const doubts = [
    !hosts.ok && ((mark: Mark) => `Consul's client agents could not be checked: ${mark(hosts.error)}`),
    lasting.length > 0 &&
      (() =>
        `the sessions that hold ${keysText(lasting)} have no TTL, so no gateway sees their clients. ${check}`),
    standbys.length > 0 &&
      ((mark: Mark) =>
        `sessions on ${mark(listed(standbys))} may belong to standbys, which cannot take over a lock until their hosts are swapped`),
  ];
  return {
    sessions: none.sessions,
    onHosts: unknown.filter(({ node }) => onHost.has(node)),
    unrenewed: renewed,
    doubts: doubts.filter((doubt) => doubt !== false),
    doubted: lasting.slice(0, shownMax).map(({ key }) => key),
    ...(hosts.isUnanswered && { isPending: true }),
  };
}

/** Undefined: every holder uses a gateway. */
export function judgeUnmovedHolders({
  onHosts,
  unrenewed,
  doubts,
  doubted,
  isPending,
}: UnmovedHolders): GateFinding | undefined {
  const problemsOf = (mark: Mark): readonly string[] =>
    [
      onHosts.length > 0 &&
        `the holders of ${keysText(onHosts)} use Consul's agent on ${mark(listed(onHosts.map(({ node }) => node)))}, and would lose their locks. ` +
          'Replace each of those agents with `grapevine swap` first',
      unrenewed.length > 0 &&
        `the holders of ${keysText(unrenewed)} have not renewed their sessions through a gateway, and would lose their locks. Point them ` +
          'at a gateway. If they use a TCP load balancer, close its connections to Consul. If a holder uses a gateway and never renews, send `PUT /v1/session/renew/ID` to a gateway',
    ].filter((problem) => problem !== false);
  const keys = [
    ...[...onHosts.slice(0, shownMax), ...unrenewed.slice(0, shownMax)].map(({ key }) => key),
    ...doubted,
  ];
  const named = {
    ...namingCatalog((mark) => [...problemsOf(mark), ...doubts.map((doubt) => doubt(mark))].join('. ')),
    keys,
  };
  if (onHosts.length + unrenewed.length === 0) {
    if (doubts.length === 0) return undefined;
    return isPending ? { state: 'unknown', ...named } : { state: 'green', warns: true, ...named };
  }
  const waitMs = unrenewed.reduce((most, { ttlMs }) => Math.max(most, ttlMs), 0);
  return { state: 'red', ...named, ...(onHosts.length === 0 && waitMs <= renewalMsMax && { waitMs }) };
}

function ttlMsOf({ ttl }: SourceSession): number {
  const parsed = parseGoDuration(ttl);
  return parsed.ok ? parsed.value / 1e6 : 0;
}

function keysText(holders: readonly Holder[]): string {
  return listed(holders.map(({ key }) => key));
}

function listed(all: readonly string[]): string {
  const names = [...new Set(all)];
  const shown = names.slice(0, shownMax).map((name) => JSON.stringify(name));
  return `${shown.join(', ')}${names.length > shownMax ? ` and ${names.length - shownMax} more` : ''}`;
}
