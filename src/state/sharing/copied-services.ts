import type { Steps } from '../../kernel/steps.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { catalogKey, keySeparator } from '../catalog/key.ts';
import type { IndexMax, InstanceWithChecks } from '../catalog/reads.ts';
import { Kind } from '../kinds.ts';
import type { Projection, RowView, ScannedRow, Snapshot } from '../store.ts';
import { topic, type Dependencies } from '../topics.ts';
import { decodeValue, type CheckValue, type NodeValue, type ServiceValue } from '../values.ts';

/** An instance in another datacenter, with all that health queries and DNS need. Its checks have no output. */
export interface SharedInstance {
  readonly node: NodeValue;
  readonly service: ServiceValue;
  readonly checks: readonly CheckValue[];
}

/** Its key in the feed. The register has the home's name before it. */
export function instanceKey({ service, node, id }: ServiceValue): string {
  return catalogKey(service, node, id);
}

export function copiedServicesPrefix(home: string): string {
  return home + keySeparator;
}

/** The copied instances of a service, ordered by node and id. Node, service and checks all show the index of the one register. */
export function* copiedInstances(
  view: RowView,
  dependencies: Dependencies,
  index: IndexMax,
  home: string,
  service: string,
): Steps<readonly InstanceWithChecks[]> {
  const name = copiedServicesPrefix(home) + service.toLowerCase();
  dependencies.add(topic.copiedService(name));
  const instances: InstanceWithChecks[] = [];
  let isEmpty = true;
  for (const row of view.range(Kind.copiedService, name + keySeparator, prefixEnd(name + keySeparator))) {
    yield;
    isEmpty = false;
    index.add(row);
    if (row.value === null) continue;
    const { node, service: value, checks } = decodeValue<SharedInstance>(row.value);
    const found = checks.map((check) => ({ row, value: check }));
    instances.push({ row, value, node: { row, value: node }, checks: found });
  }
  if (isEmpty) index.raise(Math.max(1, view.tableIndex(Kind.copiedService)));
  return instances;
}

/** What the list of services needs of a copied instance. */
export interface CopiedSummary extends Pick<ServiceValue, 'node' | 'service' | 'tags'> {
  readonly key: string;
}

const copiedSummaries: Projection<CopiedSummary, ScannedRow> = {
  name: 'copied-summaries',
  kind: Kind.copiedService,
  rows: (view) => view.scan(Kind.copiedService),
  map: ({ key, value }) => {
    if (value === null) return undefined;
    const { node, service, tags } = decodeValue<SharedInstance>(value).service;
    return { key, node, service, tags };
  },
};

/** All copied instances of a home, ordered by service, node and id. */
export function* copiedSummariesOf(view: Snapshot, home: string): Steps<readonly CopiedSummary[]> {
  const prefix = copiedServicesPrefix(home);
  const summaries: CopiedSummary[] = [];
  for (const summary of (yield* view.project(copiedSummaries)).values(prefix)) {
    if (!summary.key.startsWith(prefix)) break;
    summaries.push(summary);
    yield;
  }
  return summaries;
}
