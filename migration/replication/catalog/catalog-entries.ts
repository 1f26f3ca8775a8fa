// Entries of Consul's catalog and rows of this replica, in the forms in which they are compared and stored.

import { decodeRecord } from '../../../compat/routes/grapevine/mirror-decode.ts';
import { rowDigest } from '../../../compat/routes/grapevine/mirror-digest.ts';
import { GoFields, isJsonObject } from '../../../compat/wire/go-json.ts';
import type { Version } from '../../../src/crdt/version.ts';
import type { Result } from '../../../src/kernel/result.ts';
import { catalogKey, keySeparator } from '../../../src/state/catalog/key.ts';
import { sourceTimelineOf } from '../../../src/state/catalog/own-node-version.ts';
import { Kind, ownNodeTerm } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import type { ReadView, Row, RowView } from '../../../src/state/store.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import type { NodeReading, ReadMeta } from '../../consul/read/consul-reader.ts';
import { stringOf } from '../../consul/read/decode.ts';
import { canonicalCatalogValue, type CatalogKind } from '../../consul/rules/canonical.ts';
import { isSessionCheck, stampOf } from '../../consul/rules/check-stamp.ts';
import { mirrorDigest } from '../../consul/rules/digest.ts';
import { gatewayNodeMeta } from '../../consul/rules/gateway-names.ts';
import { shownName } from '../../consul/rules/uncopied-keys.ts';
import type { CatalogItem } from '../reader/replication-reader.ts';
import type { Listed, Stored } from '../rules/stored.ts';

export const kindNumbers = { node: Kind.node, service: Kind.service, check: Kind.check } as const;

function kindOf({ kind }: Pick<Row, 'kind'>): CatalogKind {
  return kind === Kind.node ? 'node' : kind === Kind.service ? 'service' : 'check';
}

/** Names an entry on both sides, by its kind and the key of its register: `node web-1`. Names of nodes may have slashes. */
export type EntryName = string;

export function nameOfRow(row: Pick<Row, 'kind' | 'key'>): EntryName {
  return `${kindOf(row)} ${row.key}`;
}

export function nameOfItem({ kind, node, id }: Pick<CatalogItem, 'kind' | 'node' | 'id'>): EntryName {
  return nameOfRow({
    kind: kindNumbers[kind],
    key: kind === 'node' ? catalogKey(node) : catalogKey(node, id),
  });
}

export function nodeOfName(name: EntryName): string {
  return name.slice(name.indexOf(' ') + 1).split(keySeparator, 1)[0] ?? '';
}

export function nodeOfRow({ key }: Pick<Row, 'key'>): string {
  return key.split(keySeparator, 1)[0] ?? '';
}

export function rowNamed(view: RowView, name: EntryName): Row | undefined {
  const cut = name.indexOf(' ');
  return view.get(kindNumbers[name.slice(0, cut) as CatalogKind], name.slice(cut + 1));
}

/** The service that an instance or a check belongs to. Empty for a node and its own checks. */
export function serviceOfItem({ kind, raw }: CatalogItem): string {
  return kind === 'node' ? '' : stringOf(raw, kind === 'service' ? 'Service' : 'ServiceName');
}

/** The entry without which a check cannot be stored: its instance, or its node. */
export function parentOf({ node, raw }: CatalogItem): EntryName {
  const id = stringOf(raw, 'ServiceID');
  return nameOfItem({ kind: id === '' ? 'node' : 'service', node, id });
}

/** Whether a gateway registered the node at Consul to show the fleet's services there. */
export function isExported({ raw }: CatalogItem): boolean {
  const meta = raw['Meta'];
  return isJsonObject(meta) && Object.hasOwn(meta, gatewayNodeMeta);
}

/**
 * The version of a row, as it is compared with Consul's entry. A gateway's own node has a term above those of all zones. If the
 * gateway leaves and a Consul agent takes its name, Consul owns the node again.
 */
export function storedVersion(row: Row, term: number): Version {
  if (row.term !== ownNodeTerm) return row;
  const timeline = sourceTimelineOf(row);
  return timeline === undefined
    ? { term: term - 1, timeline: 0, stamp: 0 }
    : { term, timeline, stamp: row.stamp };
}

export function storedOf(row: Row, catalogTerm: number): Stored {
  const { term, timeline, stamp } = storedVersion(row, catalogTerm);
  const deleted = row.value === null;
  const digest = deleted ? '' : rowDigest(kindOf(row), row, mirrorDigest);
  return { key: nameOfRow(row), term, timeline, stamp, deleted, digest, storedAt: 0 };
}

/** The item with its version in place of its `ModifyIndex` (check-stamp.ts). */
export function versioned(
  item: CatalogItem,
  meta: ReadMeta,
  storedRow: (name: EntryName) => Row | undefined,
  { term, timeline }: Omit<Version, 'stamp'>,
): CatalogItem {
  if (!isSessionCheck(item)) return item;
  const row = storedRow(nameOfItem(item));
  const stored = row && storedOf(row, term);
  const copy = stored?.term === term && stored.timeline === timeline ? stored : undefined;
  return { ...item, modifyIndex: stampOf(item, meta, copy) };
}

/** The same for the checks of a node. */
export function withVersions(
  view: ReadView,
  timeline: number,
  node: string,
  found: NodeReading,
): NodeReading {
  if (!found.checks.values().some(isSessionCheck)) return found;
  const now = { term: new Zones(readGrants(view)).lentTerm(Kind.node, '') ?? 0, timeline };
  const storedRow = (name: EntryName): Row | undefined => rowNamed(view, name);
  const checks = [...found.checks].map(
    ([id, entry]) =>
      [id, versioned({ ...entry, kind: 'check', node, id }, found.checksMeta, storedRow, now)] as const,
  );
  return { ...found, checks: new Map(checks) };
}

export function listedOf(item: CatalogItem): Listed {
  return {
    key: nameOfItem(item),
    stamp: item.modifyIndex,
    digest: mirrorDigest.catalog(item.kind, item.raw),
  };
}

const recordContext = { gatewayNodes: new Set<string>(), valueBytesMax: 0, digest: mirrorDigest };

/** The error names the entry, and says why it cannot be copied. */
export function recordOf({
  kind,
  node,
  id,
  raw,
  createIndex,
  modifyIndex,
}: CatalogItem): Result<MirrorRecord, string> {
  const Key = kind === 'node' ? node : `${node}/${id}`;
  const fields = { Key, Stamp: modifyIndex, Created: createIndex, Value: canonicalCatalogValue(kind, raw) };
  const record = decodeRecord(kind, new GoFields(fields, 'MirrorRecord'), { ...recordContext, node });
  return record.ok
    ? record
    : { ok: false, error: `${kind} ${JSON.stringify(shownName(Key))} (${record.error})` };
}

/** The tombstone of a row that Consul did not have at `index`. */
export function absenceOf(row: Row, index: number): MirrorRecord {
  return { kind: kindNumbers[kindOf(row)], key: row.key, stamp: index, born: 0, value: null, ix: null };
}
