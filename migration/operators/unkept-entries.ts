import { renderDefinition } from '../../compat/prepared-query/definition.ts';
import { renderEntry } from '../../compat/routes/grapevine/mirror-digest.ts';
import { plural } from '../../compat/text/format.ts';
import { isJsonObject, parseJson, type JsonObject } from '../../compat/wire/go-json.ts';
import { decodeValue } from '../../src/state/values.ts';
import type { CatalogListName, ConsulReader, ListedEntry } from '../consul/read/consul-reader.ts';
import { stringOf } from '../consul/read/decode.ts';
import { withoutDefaultPort, type CatalogKind } from '../consul/rules/canonical.ts';
import { isNodeNameMirrored, isPathSafe } from '../consul/rules/key-rules.ts';
import { decodeSourceQuery, nameOfQuery } from '../consul/rules/prepared-query.ts';
import { unkeptFields, unknownFields } from '../consul/rules/unkept-fields.ts';
import { naming, type Naming } from '../ports/naming.ts';
import { someAtOnce } from '../ports/some-at-once.ts';
import { recordOf } from '../replication/catalog/catalog-entries.ts';

/** Something that the gateways will lack, and the name of an entry that has it. */
interface Loss {
  readonly kind: string;
  readonly why: string;
  readonly name: string;
}

const namesShown = 5;
const listsAtOnce = 4;
const sessionFields = [
  'ID',
  'Name',
  'Node',
  'LockDelay',
  'Behavior',
  'TTL',
  'Checks',
  'NodeChecks',
  'ServiceChecks',
];
const notInUrls = 'cannot be copied, because no URL can have such a name. Rename or deregister';

/**
 * What Consul holds and the gateways would refuse, drop or respell, in a line for each cause. Each entry goes through the code that
 * copies and shows it, so this also finds the fields of versions that did not exist yet.
 */
export async function unkeptLines(
  reader: ConsulReader,
  { sessions, queries }: Readonly<Record<'sessions' | 'queries', readonly JsonObject[]>>,
): Promise<readonly Naming[]> {
  const services = (await reader.serviceNames()).names.filter((name) => name !== 'consul');
  const lists: readonly CatalogListName[] = [
    { kind: 'node' },
    { kind: 'check' },
    ...services.filter(isPathSafe).map((name) => ({ kind: 'service', name }) as const),
  ];
  const found: (readonly Loss[])[] = [
    services.filter((name) => !isPathSafe(name)).map((name) => ({ kind: 'service', why: notInUrls, name })),
    // A session's ID would let its reader renew or destroy it.
    sessions.flatMap((each) =>
      fieldLosses('session', stringOf(each, 'Node'), unknownFields(each, sessionFields)),
    ),
    queries.flatMap(queryLosses),
  ];
  const read = async (list: CatalogListName): Promise<unknown> =>
    found.push((await reader.catalogList(list, (entry) => entryLosses(list.kind, entry))).entries.flat());
  await someAtOnce(lists, read, listsAtOnce);
  return [...Map.groupBy(found.flat(), ({ kind, why }) => `${kind} ${why}`).values()]
    .map(lineOf)
    .toSorted((a, b) => (a.detail < b.detail ? -1 : 1));
}

function entryLosses(kind: CatalogKind, { node, id, raw }: ListedEntry): readonly Loss[] {
  if (!isNodeNameMirrored(node)) return kind === 'node' ? [{ kind, why: notInUrls, name: node }] : [];
  const name = kind === 'node' ? node : `${id} on ${node}`;
  const record = recordOf({ kind, node, id, raw, createIndex: 1, modifyIndex: 1 });
  if (!record.ok || record.value.value === null)
    return [
      { kind, why: 'cannot be copied, because of its ID or a field. Register again, or deregister', name },
    ];
  const shown = objectOf(renderEntry(kind, decodeValue(record.value.value)));
  return fieldLosses(kind, name, unkeptFields(withoutDefaultPort(raw), shown));
}

/** The plan has a remark for a query that cannot be copied at all. */
function queryLosses(raw: JsonObject): readonly Loss[] {
  const query = decodeSourceQuery(raw);
  if (!query.ok) return [];
  const { value } = query.value;
  const shown = objectOf(renderDefinition(value, { createIndex: 0, modifyIndex: 0 }));
  return fieldLosses(
    'prepared query',
    nameOfQuery({ id: value.id.slice(0, 8), name: value.name }),
    unkeptFields(raw, shown),
  );
}

function fieldLosses(kind: string, name: string, fields: readonly string[]): readonly Loss[] {
  return fields.map((field) => ({
    kind,
    name,
    why: `will lose the field ${field}, which the gateways do not keep. Check who reads`,
  }));
}

function lineOf(losses: readonly Loss[]): Naming {
  const { kind = '', why = '' } = losses[0] ?? {};
  const names = losses.slice(0, namesShown).map(({ name }) => JSON.stringify(name));
  const more = losses.length > namesShown ? ` and ${losses.length - namesShown} more` : '';
  return naming(
    (mark) =>
      `${plural(losses.length, kind, kind.endsWith('query') ? 'prepared queries' : undefined)} ${why} ${names.map(mark).join(', ')}${more}`,
  );
}

function objectOf(text: string): JsonObject {
  const parsed = parseJson(text);
  return parsed.ok && isJsonObject(parsed.value) ? parsed.value : {};
}
