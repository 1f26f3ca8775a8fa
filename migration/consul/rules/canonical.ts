import {
  GoFields,
  isJsonObject,
  renderJson,
  type JsonObject,
  type JsonValue,
} from '../../../compat/wire/go-json.ts';

/**
 * A catalog entry in canonical form has the fields that clients can see, without zero values, its names sorted. Two entries are
 * equal when their canonical texts are. Not in it: indexes, which differ between two clusters; Datacenter, Namespace and
 * Partition; and what a check repeats of its node.
 */
export type CatalogKind = 'node' | 'service' | 'check';

/** What is copied of a Consul: keys, and the entries of its catalog. */
export type MirrorKind = 'kv' | CatalogKind;

const fields: Readonly<Record<CatalogKind, readonly string[]>> = {
  node: ['ID', 'Node', 'Address', 'TaggedAddresses', 'Meta'],
  service: [
    'ID',
    'Kind',
    'Service',
    'Tags',
    'Meta',
    'Port',
    'Address',
    'SocketPath',
    'TaggedAddresses',
    'Weights',
    'EnableTagOverride',
    'Proxy',
    'Connect',
    'Locality',
    'Ports',
  ],
  check: [
    'CheckID',
    'Name',
    'Status',
    'Notes',
    'Output',
    'ServiceID',
    'ServiceName',
    'ServiceTags',
    'Type',
    'Definition',
  ],
};

/**
 * Fields that are copied, but left out of digests and comparisons. Copies in the data of old releases lack them, and another digest under
 * the same index would look like a restored Consul.
 */
const uncompared: Readonly<Record<CatalogKind, readonly string[]>> = {
  node: ['Locality'],
  service: ['AI'],
  check: ['Interval', 'Timeout', 'ExposedPort'],
};

/** The part of a canonical value by which two sides are compared. */
export function comparedPart(kind: CatalogKind, value: JsonObject): JsonObject {
  return Object.fromEntries(Object.entries(value).filter(([name]) => !uncompared[kind].includes(name)));
}

/** Maps whose values are the user's own: an empty string in them is not the same as no entry. */
const userMaps: ReadonlySet<string> = new Set(['Meta', 'TaggedAddresses']);

/** Some of Consul's lists repeat the default of a service's named ports as its `Port`. Consul does not store that. */
export function withoutDefaultPort(entry: JsonObject): JsonObject {
  return Array.isArray(entry['Ports']) && entry['Ports'].length > 0 ? { ...entry, Port: 0 } : entry;
}

export function canonicalCatalogValue(kind: CatalogKind, entry: JsonObject): JsonObject {
  const source = new GoFields(withoutDefaultPort(entry), kind);
  const chosen: Record<string, JsonValue> = {};
  for (const name of [...fields[kind], ...uncompared[kind]]) {
    const value = source.raw(name);
    if (value === undefined) continue;
    const kept = userMaps.has(name) ? sortedMap(value) : withoutZeros(value);
    if (kept !== undefined) chosen[name] = kept;
  }
  return chosen;
}

/** JSON with the names of every object sorted, so that equal values have equal texts. */
export function canonicalText(value: JsonValue): string {
  return renderJson(sortNames(value));
}

/** The names of the fields in which two canonical values differ, sorted. */
export function differingFields(a: JsonObject, b: JsonObject): readonly string[] {
  const names = [...new Set([...Object.keys(a), ...Object.keys(b)])].toSorted();
  return names.filter((name) => canonicalText(a[name] ?? null) !== canonicalText(b[name] ?? null));
}

function sortedMap(value: JsonValue): JsonValue | undefined {
  return isJsonObject(value) && Object.keys(value).length > 0 ? sortNames(value) : undefined;
}

function withoutZeros(value: JsonValue): JsonValue | undefined {
  if (value === null || value === '' || value === 0 || value === false) return undefined;
  if (Array.isArray(value)) return value.length === 0 ? undefined : value;
  if (!isJsonObject(value)) return value;
  const kept: Record<string, JsonValue> = {};
  for (const name of Object.keys(value).toSorted()) {
    const field = withoutZeros(value[name] ?? null);
    if (field !== undefined) kept[name] = field;
  }
  return Object.keys(kept).length === 0 ? undefined : kept;
}

function sortNames(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map(sortNames);
  if (!isJsonObject(value)) return value;
  const sorted: Record<string, JsonValue> = {};
  for (const name of Object.keys(value).toSorted()) sorted[name] = sortNames(value[name] ?? null);
  return sorted;
}
