import type { Steps } from '../../kernel/steps.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import type { NodePart, Projected, Projection, Row, RowView, ScannedRow, Snapshot } from '../store.ts';
import { decodeValue, type ServiceValue } from '../values.ts';
import { checkValue, livePartsOfNode, nodeFloorKey, serviceValue } from './catalog.ts';
import { catalogKey } from './key.ts';

// What large reads of the catalog keep in memory, so that after a change they read only the changed rows: see `Snapshot.project`.

/** What lists of all services need of an instance. */
export interface InstanceSummary extends Pick<ServiceValue, 'node' | 'service' | 'tags' | 'extra'> {
  readonly key: string;
  readonly externalSource: string | undefined;
}

export const instanceSummaries: Projection<InstanceSummary, ScannedRow> = {
  name: 'instance-summaries',
  kind: Kind.service,
  rows: (view) => view.scanLive(Kind.service),
  map: (row) => {
    if (row.value === null) return undefined;
    const { node, service, tags, extra, meta } = serviceValue(row);
    return { key: row.key, node, service, tags, extra, externalSource: meta?.['external-source'] };
  },
};

export interface CheckSummary {
  readonly key: string;
  /** The key of its instance, or of its node. */
  readonly owner: string;
  readonly status: string;
}

export function checkSummaries(
  kind: typeof Kind.check | typeof Kind.memberHealth,
): Projection<CheckSummary, ScannedRow> {
  return {
    name: `check-summaries/${kind}`,
    kind,
    rows: (view) => view.scanLive(kind),
    map: (row) => {
      if (row.value === null) return undefined;
      const { node, serviceId, status } = checkValue(row);
      return {
        key: row.key,
        owner: serviceId === '' ? catalogKey(node) : catalogKey(node, serviceId),
        status,
      };
    },
  };
}

type DecodedRow = Row & { readonly decoded?: object };

function decoded(row: Row): DecodedRow {
  return row.value === null ? row : { ...row, decoded: decodeValue(row.value) };
}

/** A live row of a projection is the same object until it is written. */
export function isProjected(row: DecodedRow): boolean {
  return row.decoded !== undefined;
}

/** The value of a live row. That of a projected row is decoded already. */
export function valueOf<T extends object>(row: DecodedRow, decode: (row: Row) => T): T {
  return (row.decoded as T | undefined) ?? decode(row);
}

/** Tombstones included. */
export function allRows(kind: Kind): Projection<Row> {
  return { name: `all/${kind}`, kind, rows: (view) => view.range(kind, '', undefined), map: decoded };
}

/** The live instances or checks of a service, whose name is in lower case. */
export function rowsOfService(kind: NodePart, service: string): Projection<Row> {
  return {
    name: `service/${kind}/${service}`,
    kind,
    rows: (view) => view.liveByIndex(kind, service),
    map: (row) => (row.ix === service && row.value !== null ? decoded(row) : undefined),
  };
}

/** The checks that belong to no service, tombstones included. */
const nodeChecks: Projection<Row> = {
  name: 'node-checks',
  kind: Kind.check,
  rows: (view) => view.liveRange(Kind.check, '', undefined),
  map: (row) => (row.ix === null ? decoded(row) : undefined),
};

/** The rows on a node that decide the health of a service. `checks` is ordered by key, and may have those of other services. */
export type HealthRows = (node: string) => {
  readonly checks: Iterable<Row>;
  readonly member: Row | undefined;
  readonly floor: Row | undefined;
};

export function storedHealth(view: RowView): HealthRows {
  return (node) => ({
    checks: livePartsOfNode(view, Kind.check, node),
    member: view.get(Kind.memberHealth, catalogKey(node, 'serfHealth')),
    floor: view.get(Kind.indexFloor, nodeFloorKey(node)),
  });
}

export function* projectedHealth(view: Snapshot, service: string): Steps<HealthRows> {
  const ofNodes = yield* view.project(nodeChecks);
  const ofService = yield* view.project(rowsOfService(Kind.check, service));
  const members = yield* view.project(allRows(Kind.memberHealth));
  const floors = yield* view.project(allRows(Kind.indexFloor));
  return (node) => {
    const prefix = catalogKey(node, '');
    return {
      checks: [...below(ofNodes, prefix), ...below(ofService, prefix)].toSorted((a, b) =>
        compareUtf8(a.key, b.key),
      ),
      member: members.get(catalogKey(node, 'serfHealth')),
      floor: floors.get(nodeFloorKey(node)),
    };
  };
}

function* below(rows: Projected<Row>, prefix: string): Iterable<Row> {
  for (const row of rows.values(prefix)) {
    if (!row.key.startsWith(prefix)) return;
    yield row;
  }
}
