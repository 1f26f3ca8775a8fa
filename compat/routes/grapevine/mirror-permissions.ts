import { getService, serviceValue } from '../../../src/state/catalog/catalog.ts';
import { keySeparator } from '../../../src/state/catalog/key.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { MirrorRecord } from '../../../src/state/migration/mirror.ts';
import { migrationSource, phaseRules, PhaseTable } from '../../../src/state/migration/rules.ts';
import type { ReadView } from '../../../src/state/store.ts';
import {
  decodeValue,
  type CheckValue,
  type NodeValue,
  type ServiceValue,
} from '../../../src/state/values.ts';
import { isUnrestricted, type Caller } from '../../acl/access-control.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { lacks, lacksWrite, servicesOf, type Written } from '../../acl/permissions.ts';

/** A batch requires `write` on each key, and on the node and the services of each catalog entry that it writes or replaces. */
export function lacksForRecords(
  caller: Caller,
  view: ReadView,
  records: readonly MirrorRecord[],
): Reply | undefined {
  if (isUnrestricted(caller)) return undefined;
  for (const record of records) {
    const refusal =
      record.kind === Kind.kv
        ? lacks(caller, 'key', 'write', record.key)
        : lacksWrite(caller, writtenBy(view, record));
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

function writtenBy(view: ReadView, { kind, key, value, name }: MirrorRecord): readonly Written[] {
  const values = [value, view.get(kind, key)?.value].filter((each) => each instanceof Uint8Array);
  const deleted: readonly Written[] =
    value === null ? [['node', (name ?? key).split(kind === Kind.node ? keySeparator : '/')[0] ?? '']] : [];
  return deleted.concat(
    values.flatMap((bytes): readonly Written[] => {
      const node: Written = ['node', decodeValue<NodeValue>(bytes).node];
      if (kind === Kind.service) return [node, ...servicesOf(decodeValue<ServiceValue>(bytes))];
      if (kind !== Kind.check) return [node];
      const { serviceId, serviceName } = decodeValue<CheckValue>(bytes);
      if (serviceId === '') return [node];
      const service = getService(view, node[1], serviceId);
      return [node, ['service', serviceName], ...(service ? servicesOf(serviceValue(service)) : [])];
    }),
  );
}

/**
 * A live migration accepts records only from its own replication. A record from outside with a high index would hide all later
 * writes in Consul.
 */
export function liveMigrationRefusal(
  view: ReadView,
  source: string,
  records: readonly MirrorRecord[],
): Reply | undefined {
  const phases = new PhaseTable(phaseRules(view));
  const isCovered = ({ kind, key }: MirrorRecord): boolean =>
    ((kind === Kind.kv ? phases.ofKey(key) : phases.catalog)?.phase ?? 'final') !== 'final';
  const isOwnSource =
    migrationSource(view)?.id === source && phases.rules.some(({ phase }) => phase !== 'final');
  if (!isOwnSource && !records.some(isCovered)) return undefined;
  return failure(
    409,
    'a live migration covers this data, and accepts no records from "grapevine migrate copy". Use "grapevine migrate run", which copies by itself',
  );
}
