import { isJsonObject, type JsonObject, type JsonValue } from '../wire/go-json.ts';

/** An instance of another datacenter with the addresses that it has outside of it (`translate_wan_addrs`). */
export function withWanAddresses(instance: JsonObject): JsonObject {
  const translated: Record<string, JsonValue> = { ...instance };
  for (const part of ['Node', 'Service']) {
    const value = instance[part];
    if (isJsonObject(value)) translated[part] = withWanAddress(value);
  }
  return translated;
}

/** A node or service with its tagged address `wan`, if it has one. `prefix` stands before the names of its fields. */
export function withWanAddress(entry: JsonObject, prefix: '' | 'Service' = ''): JsonObject {
  const tagged = entry[`${prefix}TaggedAddresses`];
  const wan = isJsonObject(tagged) ? tagged['wan'] : undefined;
  const { Address = '', Port = 0 } = isJsonObject(wan) ? wan : { Address: wan ?? '' };
  return {
    ...entry,
    ...(Address === '' ? {} : { [`${prefix}Address`]: Address }),
    ...(Port === 0 ? {} : { [`${prefix}Port`]: Port }),
  };
}
