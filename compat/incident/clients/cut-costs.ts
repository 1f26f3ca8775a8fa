import * as z from 'zod/mini';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { inSnapshot } from '../../../src/state/scan-rows.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { externalNodes, zoneOfKey } from '../../../src/state/zones/zones.ts';
import type { Caller } from '../../acl/access-control.ts';
import type { FleetPort } from '../../fleet/fleet-port.ts';
import { displacedHostForm } from '../../light/displaced-host.ts';
import type { LightAgentsPort } from '../../light/light-agents-port.ts';
import type { Replies } from '../all-gateways.ts';
import { hostName } from '../client-host.ts';
import type { ClientCounts } from './client-counts.ts';
import { farFrom, type CutCost, type Cuts, type Listed } from './cut-text.ts';
import { externalNodeNames, farNodes, heldLocks, regionsOfNodes, type RegionsFleet } from './node-regions.ts';
import { usagePrefix, watches } from './usage.ts';

// What would fail in each region if it were cut off from all others. A client needs three things in its own region: its host's
// gateway, its session, and the zone of its keys.

type Fleet = RegionsFleet & Pick<FleetPort, 'self' | 'zones' | 'groups'>;

export const dependenciesForm = z.object({
  region: z.string(),
  hosts: z.array(displacedHostForm),
  /** `requests`: writes and consistent reads, which both need the owner. */
  prefixes: z.array(
    z.object({ place: z.string(), prefix: z.string(), needs: z.string(), requests: z.number() }),
  ),
  /** The folders of held locks that a place keeps reading, as a standby does. */
  watched: z.optional(z.array(z.object({ place: z.string(), prefix: z.string() }))),
  /** See `Attachments.hasHomeSeed`. */
  hasHomeSeed: z.optional(z.boolean()),
});

/** What the clients of one gateway need of other regions. */
export type Dependencies = z.infer<typeof dependenciesForm>;

const listedMax = 20;
const reportedMax = 1000;

export function* ownDependencies(
  view: ReadView,
  fleet: Fleet,
  counts: ClientCounts,
  { displaced: hosts, hasHomeSeed }: LightAgentsPort['attachments'],
): Steps<Dependencies> {
  const { region } = fleet.self('lan').facts;
  const [regionOfNode, ownerRegion] = [regionsOfNodes(view, fleet, farNodes(hosts)), ownerRegions(fleet)];
  const sums = new Map<string, Dependencies['prefixes'][number]>();
  const farWatches: { place: string; prefix: string }[] = [];
  for (const row of counts.usage().rows) {
    const { host = '', prefix, uses } = row;
    const requests = uses.writes + uses.consistent;
    if (requests === 0 && !watches(row)) continue;
    const [place, needs] = [regionOfNode(hostName(host)) ?? region, ownerRegion(prefix)];
    if (needs === undefined || needs === place) continue;
    const id = `${place} ${prefix}`;
    if (watches(row)) farWatches.push({ place, prefix });
    if (requests > 0)
      sums.set(id, { place, prefix, needs, requests: requests + (sums.get(id)?.requests ?? 0) });
  }
  const prefixes = [...sums.values()].toSorted((a, b) => b.requests - a.requests).slice(0, reportedMax);
  const lockFolders = new Set<string>();
  if (farWatches.length > 0) yield* forEach(heldLocks(view), ({ key }) => lockFolders.add(usagePrefix(key)));
  const standbys = farWatches.filter(({ prefix }) => lockFolders.has(prefix));
  const watched = new Map(standbys.map((each) => [`${each.place} ${each.prefix}`, each]));
  return {
    region,
    hosts: [...hosts],
    prefixes,
    watched: [...watched.values()].slice(0, reportedMax),
    hasHomeSeed,
  };
}

/** Names that the caller may not read are hidden. Without other regions or far hosts the result has no region. */
export function* cutsOf(
  view: ReadView,
  fleet: Fleet,
  { replies, missed }: Replies<Dependencies>,
  { permissions }: Caller,
): Steps<Cuts> {
  const told = [...replies.values()];
  const regionOfNode = regionsOfNodes(view, fleet, farNodes(told.flatMap(({ hosts }) => hosts)));
  const nodeName = (node: string): string => (permissions.allows('node', node, 'read') ? node : hidden);
  const keyName = (key: string): string =>
    key === '' || permissions.allows('key', key, 'read') ? key : hidden;

  const hosts = told.flatMap(({ region, hosts: all }) =>
    all.map(({ node, why }) => ({
      place: why === 'far' ? farFrom(region) : (regionOfNode(node) ?? region),
      item: { Node: nodeName(node), Attached: region, Why: why },
    })),
  );
  const regions = fleet.members('lan').flatMap(({ state, facts }) => (state === 'left' ? [] : facts.region));
  const places = [...new Set([...regions, ...hosts.map(({ place }) => place)])].toSorted();
  if (places.length < 2) return { Regions: [], Missed: [] };

  const ownerRegion = ownerRegions(fleet);
  const watchers = Map.groupBy(
    told.flatMap(({ watched = [] }) => watched),
    ({ prefix }) => prefix,
  );
  const locks = new Tally<CutCost['Locks']['First'][number]>();
  const standbys = new Tally<Required<CutCost>['Standbys']['First'][number]>();
  yield* forEach(heldLocks(view), ({ key, node = '' }) => {
    const [holder, needs] = [regionOfNode(node), ownerRegion(key)];
    if (needs === undefined) return;
    const shownNode = (): string => (permissions.allows('session', node, 'read') ? nodeName(node) : hidden);
    if (holder !== undefined && holder !== needs)
      locks.add(holder, () => ({ Key: keyName(key), Node: shownNode(), Needs: needs }));
    // A holder watches its own lock, which is listed as lost.
    for (const place of new Set(watchers.get(usagePrefix(key))?.map((each) => each.place)))
      if (place !== needs && place !== holder)
        standbys.add(place, () => ({ Key: keyName(key), Needs: needs }));
  });
  const sessionRegion = sessionRegions(fleet);
  const sessions = new Tally<CutCost['Sessions']['First'][number]>();
  const countSession = (row: Row): void => {
    const { node, paired } = sessionValue(row);
    const [place, needs] = [regionOfNode(node), sessionRegion(row)];
    if (paired === true || place === undefined || needs === undefined || place === needs) return;
    sessions.add(place, () => ({
      Node: permissions.allows('session', node, 'read') ? nodeName(node) : hidden,
      Keys: view
        .indexedKeys(Kind.kv, { ix: row.key, key: '' }, listedMax)
        .flatMap(({ ix, key }) => (ix === row.key ? keyName(key) : [])),
      Needs: needs,
    }));
  };
  yield* inSnapshot(view, (snapshot) => forEach(snapshot.live(Kind.session), countSession));
  const sums = new Map<string, Dependencies['prefixes'][number]>();
  for (const each of told.flatMap(({ prefixes }) => prefixes)) {
    const id = `${each.place} ${each.prefix}`;
    sums.set(id, { ...each, requests: each.requests + (sums.get(id)?.requests ?? 0) });
  }
  const prefixes = [...sums.values()]
    .toSorted((a, b) => b.requests - a.requests)
    .map(({ place, prefix, needs, requests }) => ({
      place,
      item: { Prefix: keyName(prefix), Requests: requests, Needs: needs },
    }));

  const root = fleet.zones().find(({ prefix }) => prefix === '')?.region ?? '';
  const catalog = fleet.zones().find(({ prefix }) => prefix === externalNodes)?.region ?? root;
  const external = externalNodeNames(view).map((node) => ({ Node: nodeName(node), Needs: catalog }));
  const addressesToAdd = (place: string): readonly string[] => {
    const said = told.flatMap(({ region, hasHomeSeed }) => (region === place ? (hasHomeSeed ?? []) : []));
    if (said.length === 0 || said.includes(true)) return [];
    return fleet
      .members('lan')
      .filter(({ state, facts }) => state !== 'left' && facts.region === place)
      .map(({ facts }) => (permissions.allows('node', facts.name, 'read') ? facts.endpoint.address : hidden))
      .toSorted();
  };
  const costOf = (place: string): CutCost => ({
    Region: place,
    HasGateways: regions.includes(place),
    RootZoneIn: root,
    Hosts: listed(hosts, place),
    Locks: locks.at(place),
    Sessions: sessions.at(place),
    Prefixes: listed(prefixes, place),
    Standbys: standbys.at(place),
    ExternalNodes: firstOf(catalog === '' || catalog === place ? [] : external),
    NewHostsLack: addressesToAdd(place),
  });
  return { Regions: places.map(costOf), Missed: missed };
}

const hidden = '<hidden>';

/** Counts items by place, and makes only the first ones of each. */
class Tally<T> {
  readonly #places = new Map<string, { Count: number; First: T[] }>();

  add(place: string, make: () => T): void {
    const tally = this.#places.get(place) ?? { Count: 0, First: [] };
    this.#places.set(place, tally);
    if (tally.Count++ < listedMax) tally.First.push(make());
  }

  at(place: string): Listed<T> {
    return this.#places.get(place) ?? firstOf([]);
  }
}

function listed<T>(all: readonly { readonly place: string; readonly item: T }[], place: string): Listed<T> {
  return firstOf(all.filter((each) => each.place === place).map(({ item }) => item));
}

function firstOf<T>(items: readonly T[]): Listed<T> {
  return { Count: items.length, First: items.slice(0, listedMax) };
}

function ownerRegions(fleet: Fleet): (key: string) => string | undefined {
  const zones = fleet.zones();
  return (key) => zoneOfKey(zones, key)?.region || undefined;
}

function sessionRegions(fleet: Fleet): (session: Row) => string | undefined {
  const regions = new Map([
    ...fleet.members('lan').map(({ facts }) => [facts.id, facts.region] as const),
    ...fleet.groups.list().map(({ id, region }) => [id, region] as const),
  ]);
  return (row) =>
    regions.get(sessionValue(row).groupId ?? '') ?? (fleet.writer(row.origin)?.region || undefined);
}
