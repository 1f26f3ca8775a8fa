import { attachedHealth, homeRegion } from '../../../src/state/catalog/attached-nodes.ts';
import { getCheck, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { isGatewayVersion } from '../../../src/state/catalog/own-node-version.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { FleetPort } from '../../fleet/fleet-port.ts';
import type { DisplacedHost } from '../../light/displaced-host.ts';
import { farFrom } from './cut-text.ts';

export type RegionsFleet = Pick<FleetPort, 'members' | 'writer'>;

/** The region that a node is in now. Undefined: it is neither a host with a light agent nor a gateway. */
export type RegionOfNode = (node: string) => string | undefined;

/** `far`: a result of `farNodes`. */
export function regionsOfNodes(view: ReadView, fleet: RegionsFleet, far: ReadonlySet<string>): RegionOfNode {
  const gateways = new Map(fleet.members('lan').map(({ facts }) => [facts.name.toLowerCase(), facts.region]));
  const known = new Map<string, string | undefined>();
  const find = (node: string): string | undefined => {
    const health = attachedHealth(view, node);
    if (health === undefined) return gateways.get(node);
    const region = homeRegion(view, node) ?? fleet.writer(health.origin)?.region;
    return region !== undefined && far.has(node) ? farFrom(region) : region;
  };
  return (name) => {
    const node = name.toLowerCase();
    if (!known.has(node)) known.set(node, find(node));
    return known.get(node);
  };
}

export interface HeldLock {
  readonly key: string;
  readonly session: string;
  /** Undefined: only Consul has the session. */
  readonly node: string | undefined;
}

const locksPerPage = 256;

/** All held locks, read in pages. A lock that changes hands between two pages may be missed, or seen twice. */
export function* heldLocks(view: ReadView): Generator<HeldLock, void, void> {
  let last = { ix: '', key: '' };
  let node: string | undefined;
  for (;;) {
    const page = view.indexedKeys(Kind.kv, last, locksPerPage);
    for (const lock of page) {
      if (lock.ix !== last.ix) {
        const row = getSession(view, lock.ix);
        node = row?.value ? sessionValue(row).node : undefined;
      }
      last = lock;
      yield { key: lock.key, session: lock.ix, node };
    }
    if (page.length < locksPerPage) return;
  }
}

/** The nodes that no agent runs, neither Grapevine's nor Consul's. They are in no region, and the owner of their zone writes them. */
export function externalNodeNames(view: ReadView): readonly string[] {
  return [...view.live(Kind.node)]
    .filter((row) => !isGatewayVersion(row) && getCheck(view, row.key, 'serfHealth') === undefined)
    .map((row) => nodeValue(row).node);
}

/** The hosts that have chosen their gateway, and are far from it, in lower case. */
export function farNodes(hosts: readonly DisplacedHost[]): ReadonlySet<string> {
  return new Set(hosts.flatMap(({ node, why }) => (why === 'far' ? node.toLowerCase() : [])));
}
