import { isJsonObject, type JsonValue } from './go-json.ts';

/** The names that a JSON value may have, at each level. Types are checked later, by the code that reads the fields. */
export type Shape =
  | {
      readonly kind: 'struct';
      /** By name in lower case. Undefined: the value may contain any names, as a map of strings does. */
      readonly fields: ReadonlyMap<string, Shape | undefined>;
      readonly allowsOthers: boolean;
    }
  | { readonly kind: 'list' | 'map'; readonly of: Shape };

/** `names` are separated by spaces. `nested` has the further fields, whose values have a shape of their own. */
export function struct(
  names: string,
  nested: Readonly<Record<string, Shape>> = {},
): Shape & { kind: 'struct' } {
  const fields = new Map<string, Shape | undefined>();
  for (const name of names.match(/\S+/g) ?? []) fields.set(name.toLowerCase(), undefined);
  for (const [name, shape] of Object.entries(nested)) fields.set(name.toLowerCase(), shape);
  return { kind: 'struct', fields, allowsOthers: false };
}

export function listOf(of: Shape): Shape {
  return { kind: 'list', of };
}

export function mapOf(of: Shape): Shape {
  return { kind: 'map', of };
}

/** The first name that the shape does not have. Names match without case, as in Go. */
export function unknownField(value: JsonValue, shape: Shape): string | undefined {
  if (shape.kind === 'list') return Array.isArray(value) ? firstUnknown(value, shape.of) : undefined;
  if (!isJsonObject(value)) return undefined;
  if (shape.kind !== 'struct') return firstUnknown(Object.values(value), shape.of);
  for (const name of Object.keys(value)) {
    const known = name.toLowerCase();
    if (!shape.allowsOthers && !shape.fields.has(known)) return name;
    const nested = shape.fields.get(known);
    const found = nested && unknownField(value[name] ?? null, nested);
    if (found !== undefined) return found;
  }
  return undefined;
}

function firstUnknown(values: readonly JsonValue[], shape: Shape): string | undefined {
  for (const value of values) {
    const found = unknownField(value, shape);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** What a route's body may contain, and how Consul words a refusal. */
export interface BodyForm {
  readonly shape: Shape;
  /** The first words of each error about the body. */
  readonly failed: string;
  /** The error about a field `Namespace` adds that it belongs to Consul Enterprise. */
  readonly explainsNamespace?: true;
  /** The request deletes more if a field is missing, so a field must not get lost by being repeated. */
  readonly deletes?: true;
}

/** Consul's error text if a body has an unknown field. */
export function unknownFieldProblem(value: JsonValue, form: BodyForm): string | undefined {
  const name = unknownField(value, form.shape);
  if (name === undefined) return undefined;
  const hint =
    form.explainsNamespace && name === 'Namespace' ? ' - Namespaces are a Consul Enterprise feature' : '';
  return `${form.failed}: json: unknown field ${JSON.stringify(name)}${hint}`;
}
