import type { Steps } from '../../src/kernel/steps.ts';
import { collected, each } from '../wire/stepped-answer.ts';
import { isMaintenanceId } from '../agent/local-entries.ts';
import { IndexMax, instancesOf, withChecks } from '../../src/state/catalog/reads.ts';
import { getNode, nodeValue, serviceValue } from '../../src/state/catalog/catalog.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, RowView, ScannedRow, Snapshot } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { CheckValue, NodeValue, ServiceValue } from '../../src/state/values.ts';
import type { CheckedInstance } from '../prepared-query/instances.ts';
import type { RegionDistance } from '../fleet/region-distances.ts';
import { isUnrestricted, type Caller } from '../acl/access-control.ts';
import { ipText, parseIp, type IpBytes } from './addresses.ts';
import type { TopicMemo } from '../watch/topic-memo.ts';

/** An instance of a service that is healthy enough for answers. */
export interface Endpoint {
  readonly node: NodeValue;
  readonly service: ServiceValue;
  /** The weight in its SRV record, which depends on its checks. */
  readonly weight: number;
}

/** The catalog of one datacenter, as DNS needs it. */
export interface DnsCatalog {
  /**
   * Instances without a critical check, or with `onlyPassing` those whose checks all pass. The name is in lower
   * case. If some of them have the `tag`, the others may be left out.
   */
  instances(service: string, onlyPassing: boolean, tag?: string): readonly Endpoint[];
  /** For the nodes of a service's instances. Left out where regions are not known. */
  readonly distances?: (service: string) => RegionDistance | undefined;
  node(name: string): NodeValue | undefined;
  /** The names of the nodes that end in a dot and this name, which is in lower case. */
  nodesBelow(name: string): readonly string[];
  /** The names of the nodes with this address. */
  nodesAt(ip: IpBytes): readonly string[];
  /** The instances with this address. */
  servicesAt(ip: IpBytes): readonly InstanceNames[];
}

type InstanceNames = Pick<ServiceValue, 'service' | 'node'>;

/** What one question waits for: see `QuestionReads`. */
interface Reads {
  readonly wants: boolean;
  result<T>(key: string, work: () => T | Promise<T>): T | undefined;
}

/** This gateway's catalog, for one question. What takes many steps to read is missing until `reads` has it. */
export function dnsCatalog(view: ReadView, memo: TopicMemo, reads: Reads): DnsCatalog {
  const group = <T>(memoKey: string, read: ReadGroups<T>, key: string): readonly T[] =>
    reads.result(memoKey, () => memo.get(memoKey, read))?.get(key) ?? [];
  return {
    instances: (service, onlyPassing) => {
      const key = `${onlyPassing ? 'passing' : 'usable'}:${service}`;
      const read = (frozen: RowView, dependencies: Dependencies): Steps<readonly Endpoint[]> =>
        readInstances(frozen, dependencies, service, onlyPassing);
      return reads.result(key, () => memo.get(key, read)) ?? [];
    },
    node: (name) => {
      const row = getNode(view, name);
      return row === undefined ? undefined : nodeValue(row);
    },
    nodesBelow: (name) => group('node-dots', nodesByDots, 'dots').filter((node) => isBelow(node, name)),
    nodesAt: (ip) => group('node-addresses', nodesByAddress, ipText(ip)),
    // While the nodes are being read, one of them may still have the address.
    servicesAt: (ip) => (reads.wants ? [] : group('service-addresses', servicesByAddress, ipText(ip))),
  };
}

/** The part of a catalog that a caller may read. An instance requires permission on its service and on its node. */
export function visibleCatalog(catalog: DnsCatalog, caller: Caller): DnsCatalog {
  if (isUnrestricted(caller)) return catalog;
  const { permissions } = caller;
  const sees = (resource: 'node' | 'service', name: string): boolean =>
    permissions.allows(resource, name, 'read');
  return {
    instances: (service, onlyPassing) =>
      catalog
        .instances(service, onlyPassing)
        .filter((found) => sees('service', found.service.service) && sees('node', found.node.node)),
    node: (name) => {
      const node = catalog.node(name);
      return node !== undefined && sees('node', node.node) ? node : undefined;
    },
    nodesBelow: (name) => catalog.nodesBelow(name).filter((node) => sees('node', node)),
    nodesAt: (ip) => catalog.nodesAt(ip).filter((node) => sees('node', node)),
    servicesAt: (ip) =>
      catalog.servicesAt(ip).filter(({ service, node }) => sees('service', service) && sees('node', node)),
  };
}

/** The instances of the nearest region that has any, and those without a known region. */
export function inNearestRegion(
  endpoints: readonly Endpoint[],
  distanceOf: RegionDistance,
): readonly Endpoint[] {
  const distances = endpoints.map(({ node }) => distanceOf(node.node));
  const nearest = distances.reduce<number>(
    (least, distance) => Math.min(least, distance ?? Infinity),
    Infinity,
  );
  return endpoints.filter((_, i) => (distances[i] ?? nearest) === nearest);
}

export function isBelow(node: string, name: string): boolean {
  return node.toLowerCase().endsWith(`.${name}`);
}

function* readInstances(
  view: RowView,
  dependencies: Dependencies,
  service: string,
  onlyPassing: boolean,
): Steps<readonly Endpoint[]> {
  const index = new IndexMax();
  const instances = yield* withChecks(view, index, yield* instancesOf(view, dependencies, index, service));
  const endpoints = each(instances, ({ value, node, checks: found }) => {
    const checks = found.map((check) => check.value);
    return isUsable(checks, onlyPassing)
      ? endpointOf({ node: node.value, service: value, checks })
      : undefined;
  });
  return yield* collected(endpoints);
}

export function endpointOf({ node, service, checks }: Omit<CheckedInstance, 'json'>): Endpoint {
  return { node, service, weight: weightOf(service, checks) };
}

/** Whether an instance with these checks may be in an answer. */
export function isUsable(checks: readonly CheckValue[], onlyPassing: boolean): boolean {
  return !checks.some(({ status }) => (onlyPassing ? status !== 'passing' : status === 'critical'));
}

/** The weight for the worst status. An unknown status counts as 1, whatever the service's weights are. */
function weightOf(service: ServiceValue, checks: readonly CheckValue[]): number {
  if (checks.some((check) => isMaintenanceId(check.checkId))) return 0;
  const statuses = new Set(checks.map((check) => check.status));
  for (const status of statuses) if (status !== 'passing' && status !== 'warning') return 1;
  return statuses.has('warning') ? service.weights.warning : service.weights.passing;
}

type Groups<T> = Steps<ReadonlyMap<string, readonly T[]>>;
type ReadGroups<T> = (view: Snapshot, dependencies: Dependencies) => Groups<T>;

function nodesByDots(view: Snapshot, dependencies: Dependencies): Groups<string> {
  dependencies.add(topic.nodes);
  return grouped(view, 'node-dots', Kind.node, (row) => [
    row.key.includes('.') ? 'dots' : undefined,
    nodeValue(row).node,
  ]);
}

function nodesByAddress(view: Snapshot, dependencies: Dependencies): Groups<string> {
  dependencies.add(topic.nodes);
  return grouped(view, 'node-addresses', Kind.node, (row) => {
    const { address, node } = nodeValue(row);
    return [canonicalIp(address), node];
  });
}

function servicesByAddress(view: Snapshot, dependencies: Dependencies): Groups<InstanceNames> {
  dependencies.add(topic.services);
  return grouped(view, 'service-addresses', Kind.service, (row) => {
    const { address, service, node } = serviceValue(row);
    return [canonicalIp(address), { service, node }];
  });
}

/** Groups rows by the key that `entryOf` finds. Rows without a key are left out. */
function* grouped<T>(
  view: Snapshot,
  name: string,
  kind: Kind,
  entryOf: (row: ScannedRow) => readonly [string | undefined, T],
): Groups<T> {
  const groups = new Map<string, T[]>();
  const map = (row: ScannedRow): readonly [string, T] | undefined => {
    if (row.value === null) return undefined;
    const [key, entry] = entryOf(row);
    return key === undefined ? undefined : [key, entry];
  };
  const entries = yield* view.project({ name: `dns/${name}`, kind, rows: () => view.scanLive(kind), map });
  for (const [key, entry] of entries.values()) {
    yield;
    const existing = groups.get(key);
    if (existing === undefined) groups.set(key, [entry]);
    else existing.push(entry);
  }
  return groups;
}

function canonicalIp(address: string): string | undefined {
  const ip = parseIp(address);
  return ip && ipText(ip);
}
