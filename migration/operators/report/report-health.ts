import { attachedNodes } from '../../../src/state/catalog/attached-nodes.ts';
import {
  checkValue,
  getNode,
  livePartsOfNode,
  nodeValue,
  serviceValue,
} from '../../../src/state/catalog/catalog.ts';
import { findCheck } from '../../../src/state/catalog/find-check.ts';
import { nonPassingChecks } from '../../../src/state/catalog/reads.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import type { CheckValue } from '../../../src/state/values.ts';
import { locksBelow } from '../../locks/held-locks.ts';
import { firstSegment } from '../../report/rules/redactor.ts';
import { healthRowsMax, type Health } from '../../report/subjects/health-model.ts';
import { keySeparator } from '../../../src/state/catalog/key.ts';

export interface Naming {
  readonly idOf: (type: string, identity: string) => string;
  /** Whether the report may show this name in clear. */
  readonly mayRead: (resource: 'node' | 'service' | 'key', name: string) => boolean;
}

interface FailingCheck extends CheckValue {
  /** The indexes of gateways are times in microseconds. */
  readonly sinceUs: number;
}

const servicesMax = 20;
/** A larger catalog would stall the gateway that lists it. */
const entriesMax = 20_000;

type Named = Health['failedHosts'][number]['host'];

/** The failed hosts and critical instances in this gateway's copy of the catalog, and who holds locks. `atConsul`: the nodes of Consul's sessions. */
export function healthOf(
  view: ReadView,
  { idOf, mayRead }: Naming,
  atConsul?: ReadonlyMap<string, string>,
): Health {
  const hostId = (node: string): string => idOf('host', node.toLowerCase());
  const hostOf = (name: string) => ({ id: hostId(name), ...(mayRead('node', name) && { name }) });
  const serviceOf = (name: string) => ({
    id: idOf('service', name.toLowerCase()),
    ...(mayRead('service', name) && { name }),
  });
  const hosts: (Failure & { readonly services: readonly Row[] })[] = [];
  const [instances, warnings]: [FailedInstance[], FailedInstance[]] = [[], []];
  /** By the name of a service, in lower case: how many of its instances do not pass. */
  const down = new Map<string, number>();
  for (const [node, checks] of Map.groupBy(failingChecks(view), (check) => check.node.toLowerCase())) {
    if (getNode(view, node) === undefined) continue;
    const services = [...livePartsOfNode(view, Kind.service, node)];
    const failed = checks.find(({ checkId, status }) => checkId === 'serfHealth' && status === 'critical');
    if (failed)
      hosts.push({
        ...failureOf(
          [failed],
          checks.filter(({ serviceId }) => serviceId === ''),
        ),
        services,
      });
    for (const row of services) {
      const id = serviceValue(row).id.toLowerCase();
      const own = checks.filter(({ serviceId }) => serviceId === '' || serviceId.toLowerCase() === id);
      if (own.length > 0) down.set(row.ix ?? '', (down.get(row.ix ?? '') ?? 0) + 1);
      if (own.length === 0 || failed) continue;
      const critical = own.filter(({ status }) => status === 'critical');
      const hasCriticalCheck = critical.some(({ serviceId }) => serviceId !== '');
      if (critical.length > 0) instances.push({ ...failureOf(critical, own), row, hasCriticalCheck });
      else warnings.push({ ...failureOf(own, own), row, hasCriticalCheck });
    }
  }
  const sizes = new Map(
    [...down.keys()].map((name) => [name, [...view.liveByIndex(Kind.service, name)].length]),
  );
  const shown = ({ node, sinceUs, isInMaintenance }: Failure) => ({
    host: hostOf(node),
    since: timeOf(sinceUs),
    isInMaintenance,
  });
  const shownInstance = ({ row, hasCriticalCheck, ...each }: FailedInstance) => {
    const of = sizes.get(row.ix ?? '') ?? 0;
    return {
      ...shown(each),
      id: idOf('instance', row.key),
      service: serviceOf(serviceValue(row).service),
      registeredAt: timeOf(row.createIndex),
      hasCriticalCheck,
      passing: Math.max(0, of - (down.get(row.ix ?? '') ?? 0)),
      of,
    };
  };
  return {
    failedHosts: latest(hosts).map((each) => ({
      ...shown(each),
      services: [...new Set(each.services.map((row) => serviceValue(row).service))]
        .slice(0, servicesMax)
        .map(serviceOf),
    })),
    criticalInstances: latest(instances).map(shownInstance),
    warningInstances: latest(warnings).map(shownInstance),
    hosts: servicesByHost(view, hostOf, serviceOf),
    locks: locksBelow(view, '')
      .slice(0, healthRowsMax)
      .flatMap(({ key, session }) => {
        const row = getSession(view, session);
        const node = row ? sessionValue(row).sourceNode || sessionValue(row).node : atConsul?.get(session);
        if (node === undefined) return [];
        return { host: hostId(node), key: mayRead('key', key) ? key : `${firstSegment(key)}…` };
      }),
    omitted: [hosts, instances, warnings].reduce(
      (sum, { length }) => sum + Math.max(0, length - healthRowsMax),
      0,
    ),
  };
}

function servicesByHost(
  view: ReadView,
  hostOf: (name: string) => Named,
  serviceOf: (name: string) => Named,
): Health['hosts'] {
  const [nodes, instances]: [Row[], Row[]] = [[], []];
  for (const row of view.live(Kind.node)) if (nodes.push(row) > entriesMax) return undefined;
  for (const row of view.live(Kind.service)) if (instances.push(row) > entriesMax) return undefined;
  const oneOfEach = new Map(instances.map((row) => [row.ix, row]));
  const services = new Map([...oneOfEach].map(([name, row]) => [name, serviceOf(serviceValue(row).service)]));
  const byNode = Map.groupBy(instances, ({ key }) => key.split(keySeparator, 1)[0]);
  const swaps = new Map([...attachedNodes(view)].map(({ node, health }) => [node.node, timeOf(health.born)]));
  return nodes.map((row) => {
    const { node } = nodeValue(row);
    const own = new Set(byNode.get(row.key)?.flatMap(({ ix }) => services.get(ix) ?? []));
    return { host: hostOf(node), services: [...own], swappedAt: swaps.get(node) };
  });
}

/** When the newest light agent first attached. */
export function lastSwapOf(view: ReadView): string | undefined {
  let bornUs = 0;
  for (const { health } of attachedNodes(view)) bornUs = Math.max(bornUs, health.born);
  return bornUs === 0 ? undefined : timeOf(bornUs);
}

interface Failure {
  readonly node: string;
  readonly sinceUs: number;
  readonly isInMaintenance: boolean;
}

type FailedInstance = Failure & { readonly row: Row; readonly hasCriticalCheck: boolean };

function failureOf(causes: readonly FailingCheck[], all: readonly FailingCheck[]): Failure {
  return {
    node: causes[0]?.node ?? '',
    sinceUs: Math.min(...causes.map(({ sinceUs }) => sinceUs)),
    isInMaintenance: all.some(({ checkId }) => /^_(node|service)_maintenance/.test(checkId)),
  };
}

/** Membership overrules the registered serfHealth of a gateway, and of the hosts of a failed gateway. */
function* failingChecks(view: ReadView): Iterable<FailingCheck> {
  for (const row of [...nonPassingChecks(view), ...view.live(Kind.memberHealth)]) {
    const check = checkValue(row);
    if (check.status !== 'passing' && findCheck(view, check.node, check.checkId)?.status === check.status)
      yield { ...check, sinceUs: row.modifyIndex };
  }
}

function latest<T extends Failure>(all: readonly T[]): readonly T[] {
  return all.toSorted((a, b) => b.sinceUs - a.sinceUs).slice(0, healthRowsMax);
}

function timeOf(us: number): string {
  return new Date(us / 1000).toISOString();
}
