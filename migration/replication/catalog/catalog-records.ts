import { decodeRecord } from '../../../compat/routes/grapevine/mirror-decode.ts';
import type { NodeNames } from '../../consul/rules/gateway-names.ts';
import { GoFields, type JsonObject } from '../../../compat/wire/go-json.ts';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { mirrorDigest } from '../../consul/rules/digest.ts';
import { byKey } from '../rules/catalog-decision.ts';
import type { Stored } from '../rules/stored.ts';
import type { CatalogReading } from './both-catalogs.ts';
import { catalogKinds, type ByKind, type CatalogPlan } from '../rules/catalog-plan.ts';

export interface CatalogRecords {
  readonly records: readonly MirrorRecord[];
  /** The records whose entries are new to this replica, or had another content. */
  readonly copied: ReadonlySet<MirrorRecord>;
}

/** The records that carry out a plan. `onRefused` is called for an entry that cannot be copied. */
export function* catalogRecords(
  plan: ByKind<CatalogPlan>,
  readings: ByKind<CatalogReading>,
  stored: ByKind<readonly Stored[]>,
  gatewayNodes: NodeNames,
  onRefused: (kind: CatalogKind, key: string, why: string) => void,
): Steps<CatalogRecords> {
  const records: MirrorRecord[] = [];
  const copied = new Set<MirrorRecord>();
  const context = { gatewayNodes, valueBytesMax: 0, digest: mirrorDigest };
  const add = (kind: CatalogKind, key: string, fields: JsonObject): MirrorRecord | undefined => {
    const record = decodeRecord(kind, new GoFields({ Key: key, ...fields }, 'MirrorRecord'), context);
    if (record.ok) records.push(record.value);
    else onRefused(kind, key, record.error);
    return record.ok ? record.value : undefined;
  };
  // Checks go before services, and services before nodes: no reader sees a check without its service.
  for (const kind of catalogKinds.toReversed()) {
    yield* forEach(plan[kind].deletes, ({ key, stamp }) => add(kind, key, { Stamp: stamp, Deleted: true }));
  }
  for (const kind of catalogKinds) {
    const { upserts } = plan[kind].difference;
    if (upserts.length === 0) continue;
    const entries = yield* byKey(readings[kind].entries);
    const storedByKey = yield* byKey(stored[kind]);
    yield* forEach(upserts, (key) => {
      const entry = entries.get(key);
      if (entry === undefined) return;
      const { stamp, created, value, digest } = entry;
      const record = add(kind, key, { Stamp: stamp, Created: created, Value: value });
      const known = storedByKey.get(key);
      const isSame = known !== undefined && !known.deleted && known.digest === digest;
      if (record !== undefined && !isSame) copied.add(record);
    });
  }
  return { records, copied };
}
