import { GoFields, isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import { decodePorts, defaultOf } from '../../../compat/wire/service-ports.ts';

/** The field that a Consul of an older version refused, by its response. */
export function unknownField(status: number, text: string): string | undefined {
  return status === 400 ? /json: unknown field "([^"]+)"/.exec(text)?.[1] : undefined;
}

/** A registration without a field that Consul does not know. A service with several ports keeps its default one. */
export function withoutField(value: JsonObject, field: string): JsonObject {
  const kept: Record<string, JsonValue> = {};
  for (const [name, item] of Object.entries(value)) {
    if (name === field) continue;
    // A nested object may have a field of the same name that Consul does know.
    const without = (each: JsonValue): JsonValue =>
      isJsonObject(each) && !(field in value) ? withoutField(each, field) : each;
    kept[name] = Array.isArray(item) ? item.map(without) : without(item);
  }
  if (field === 'Ports' && field in value) kept['Port'] = defaultOf(decodePorts(new GoFields(value, '')));
  return kept;
}

/**
 * A service or check without the empty fields that responses of a current Consul have. An older one would refuse each of them in
 * turn.
 */
export function withoutEmptyNewFields(entry: JsonObject): JsonObject {
  const kept = Object.entries(entry).flatMap(([name, value]): (readonly [string, JsonValue])[] => {
    if (name === 'Proxy' && isJsonObject(value)) return [[name, withoutEmptyNewFields(value)]];
    const isEmpty = value === '' || value === 0;
    return isEmpty && ['PeerName', 'Mode', 'ExposedPort'].includes(name) ? [] : [[name, value]];
  });
  return Object.fromEntries(kept);
}
