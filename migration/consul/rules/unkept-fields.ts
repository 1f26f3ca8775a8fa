import { isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';

// A newer Consul may have fields that the gateways do not know. These functions find them, so that none vanishes unseen.

/** What two clusters never share, and what says only where an entry is. */
const ownFields: ReadonlySet<string> = new Set([
  'CreateIndex',
  'ModifyIndex',
  'Hash',
  'Datacenter',
  'Namespace',
  'Partition',
]);

/** The fields of an entry at Consul that have a value, and another one or none at the gateways: `Proxy.MutualTLSMode`. */
export function unkeptFields(atConsul: JsonObject, atGateways: JsonObject): readonly string[] {
  const names = Object.keys(atConsul).filter((name) => !ownFields.has(name));
  return [...new Set(names.flatMap((name) => unkept(name, atConsul[name] ?? null, atGateways[name])))];
}

function unkept(path: string, value: JsonValue, kept: JsonValue | undefined): readonly string[] {
  if (isEmpty(value)) return [];
  if (Array.isArray(value) && Array.isArray(kept))
    return value.flatMap((item: JsonValue, at) => unkept(path, item, (kept as readonly JsonValue[])[at]));
  if (isJsonObject(value) && isJsonObject(kept))
    return Object.entries(value).flatMap(([name, item]) => unkept(`${path}.${name}`, item, kept[name]));
  return value === kept ? [] : [path];
}

/** The fields of an entry that have a value, and are not among the known ones. */
export function unknownFields(entry: JsonObject, known: readonly string[]): readonly string[] {
  return unkeptFields(entry, {}).filter((name) => !known.includes(name));
}

/** As Go's zero values. */
function isEmpty(value: JsonValue): boolean {
  if (Array.isArray(value)) return value.length === 0;
  return isJsonObject(value) ? Object.values(value).every(isEmpty) : !value;
}
