import { rowDigest } from '../../../compat/routes/grapevine/mirror-digest.ts';
import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import type { Version } from '../../../src/crdt/version.ts';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { Kind, ownNodeTerm } from '../../../src/state/kinds.ts';
import { mirrorName } from '../../../src/state/migration/mirror.ts';
import { sourceTimelineOf } from '../../../src/state/catalog/own-node-version.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import type { ReadMeta } from '../../consul/read/consul-reader.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { mirrorDigest } from '../../consul/rules/digest.ts';
import { gatewayNodeMeta } from '../../consul/rules/gateway-names.ts';
import { isNodeNameMirrored } from '../../consul/rules/key-rules.ts';
import { absenceIndex } from '../rules/catalog-decision.ts';
import type { Stored } from '../rules/stored.ts';
import type { TailReader } from '../reader/tail-reader.ts';
import { entriesOf, type CatalogEntry } from './catalog-entries.ts';
import type { Instances } from './instances.ts';
import { byKind, type ByKind } from '../rules/catalog-plan.ts';

const task = 'replicating the catalog';

/** As `byKind`, for work in steps. */
export async function byKindInSteps<T>(
  of: (kind: CatalogKind) => Steps<T>,
  signal?: AbortSignal,
): Promise<ByKind<T>> {
  const node = await scheduler.run(task, of('node'), signal);
  const service = await scheduler.run(task, of('service'), signal);
  return { node, service, check: await scheduler.run(task, of('check'), signal) };
}

export const kindNumbers = { node: Kind.node, service: Kind.service, check: Kind.check } as const;

/** All entries of one kind. */
export interface CatalogReading {
  readonly entries: readonly CatalogEntry[];
  /**
   * The index at which the entries that are missing from this reading are absent or hidden. Null: Consul's response was
   * incomplete.
   */
  readonly index: number | null;
  readonly meta: ReadMeta;
}

/** Reads Consul's catalog without the nodes that are not copied. `oddNodes` are left out because of their names. */
export async function readCatalog(
  reader: TailReader,
  instances: Instances,
  isCopied: (node: string) => boolean,
  signal: AbortSignal,
): Promise<ByKind<CatalogReading> & { readonly oddNodes: readonly string[] }> {
  const services = await instances.read(signal);
  const checks = await reader.checks({ signal });
  const nodes = await reader.nodes({ signal });
  const oddNodes: string[] = [];
  function* copied(): Steps<ByKind<readonly CatalogEntry[]>> {
    const entries = byKind((): CatalogEntry[] => []);
    // The nodes were read last. An entry without its node was just registered or removed, and is seen the next time.
    const known = new Set<string>();
    yield* entriesOf('node', nodes.items, (entry) => {
      if (isOfGateway(entry.value)) return;
      if (!isNodeNameMirrored(entry.node)) oddNodes.push(entry.node);
      if (!isCopied(entry.node)) return;
      known.add(entry.node);
      entries.node.push(entry);
    });
    yield* forEach(services.entries, (entry) => {
      if (known.has(entry.node)) entries.service.push(entry);
    });
    yield* entriesOf('check', checks.items, (entry) => {
      if (known.has(entry.node) && entry.value['ServiceName'] !== 'consul') entries.check.push(entry);
    });
    return entries;
  }
  const entries = await scheduler.run(task, copied(), signal);
  const metas = { node: nodes.meta, service: services.meta, check: checks.meta };
  const readings = byKind((kind) => ({
    entries: entries[kind],
    meta: metas[kind],
    index: absenceIndex(metas[kind]),
  }));
  return { ...readings, oddNodes };
}

/** What this replica has of the nodes that are copied. `term`: what `SourceTermOf` says of the catalog. */
export function storedCatalog(
  view: ReadView,
  term: number,
  isCopied: (node: string) => boolean,
  signal: AbortSignal,
): Promise<ByKind<readonly Stored[]>> {
  return byKindInSteps(function* (kind) {
    const stored: Stored[] = [];
    yield* forEach(rowsInPages(view, kindNumbers[kind]), (row) => {
      const key = mirrorName(row);
      const node = kind === 'node' ? key : key.slice(0, key.indexOf('/'));
      if (!isCopied(node)) return;
      const { timeline, stamp, term: storedTerm } = storedVersion(row, term);
      const deleted = row.value === null;
      const digest = deleted ? '' : rowDigest(kind, row, mirrorDigest);
      stored.push({ key, term: storedTerm, timeline, stamp, deleted, digest, storedAt: 0 });
    });
    return stored;
  }, signal);
}

/**
 * The version of a row, as it is compared with Consul's entry. A gateway's own node has a term above those of all zones. If the
 * gateway leaves and a Consul agent takes its name, Consul owns the node again.
 */
function storedVersion(row: Row, term: number): Version {
  if (row.term !== ownNodeTerm) return row;
  const timeline = sourceTimelineOf(row);
  return timeline === undefined
    ? { term: term - 1, timeline: 0, stamp: 0 }
    : { term, timeline, stamp: row.stamp };
}

/** Whether a gateway registered the node at Consul to show its own services there. */
function isOfGateway(node: JsonObject): boolean {
  const meta = node['Meta'];
  return isJsonObject(meta) && Object.hasOwn(meta, gatewayNodeMeta);
}
