import { isIgnored, shapeOf, descriptionOf } from './schema-kinds.ts';

/** A key of the configuration, for the documentation. */
export interface ConfigKey {
  /** With dots, as `ports.http`. */
  readonly name: string;
  /** Whether it is accepted without effect. */
  readonly ignored: boolean;
  /** A description of its values. */
  readonly kind: string;
}

/** Keys whose fields the documentation describes separately. */
const definitions = ['service', 'services', 'check', 'checks', 'grapevine.zones', 'grapevine.quotas'];

/** All keys of a schema. A block without effect is listed as one key. */
export function keysOf(schema: object, prefix = '', ignoredAbove = false): readonly ConfigKey[] {
  const shape = shapeOf(schema);
  if (shape.kind !== 'object') return [];
  return Object.entries(shape.fields).flatMap(([field, inner]) => {
    const name = prefix + field;
    const ignored = ignoredAbove || isIgnored(inner);
    const nested = definitions.includes(name) ? [] : keysOf(inner, `${name}.`, ignored);
    if (nested.length === 0 || (ignored && !ignoredAbove)) {
      return [{ name, ignored, kind: descriptionOf(inner) ?? 'an object' }];
    }
    return nested;
  });
}
