import * as z from 'zod/mini';

// The types of values in Consul's configuration, as zod schemas. The decoder, error messages and TypeScript types
// are all derived from them.

/** Descriptions of the allowed values, by schema. */
const descriptions = new WeakMap<object, string>();
/** Schemas of keys that have an effect in Consul but not in Grapevine. They are accepted, and logged once. */
const ignoredSchemas = new WeakSet<object>();
/** Other spellings of a key that Consul accepts (`scriptargs` for `args`), by the schema of the object. */
const aliasesOf = new WeakMap<object, Readonly<Record<string, string>>>();

function described<S extends object>(schema: S, words: string): S {
  descriptions.set(schema, words);
  return schema;
}

export const text = (words = 'a string') => described(z.string(), words);
export const flag = () => described(z.boolean(), 'true or false');
export const int = (words = 'a whole number') => described(z.int(), words);
/** A Go uint: the decoder refuses a negative number. */
export const uint = (words = 'a whole number, 0 or more') => described(z.int().check(z.nonnegative()), words);
export const decimal = () => described(z.number(), 'a number');
export const duration = () => text('a duration such as "10s", "5m" or "1h30m"');
export const port = () => int('a port number from 1 to 65535; -1 turns it off');
export const texts = () => described(z.array(z.string()), 'a list of strings');
/** A string or a list of strings. */
export const textOrTexts = (words: string) => described(z.union([z.string(), z.array(z.string())]), words);
export const textMap = () =>
  described(z.record(z.string(), z.string()), 'an object whose values are strings');
export const opaque = () => z.any();
export const opaqueMap = () => described(z.record(z.string(), z.any()), 'an object');
export const opaqueMaps = () => described(z.array(z.record(z.string(), z.any())), 'a list of objects');

/** An object with known, optional keys. */
export function block<Shape extends z.core.$ZodShape>(
  shape: Shape,
  aliases?: Readonly<Record<string, string>>,
) {
  const schema = z.partial(z.strictObject(shape));
  if (aliases !== undefined) aliasesOf.set(schema, aliases);
  return schema;
}

export function listOf<S extends z.core.SomeType>(element: S) {
  return described(z.array(element), 'a list of objects');
}

/** Marks a key or a block as accepted without effect. */
export function ignored<S extends object>(schema: S): S {
  ignoredSchemas.add(schema);
  return schema;
}

/** A block whose keys all have no effect. */
export function ignoredBlock<Shape extends z.core.$ZodShape>(shape: Shape) {
  return ignored(block(shape));
}

export function isIgnored(schema: object): boolean {
  return ignoredSchemas.has(unwrapOptional(schema));
}

export function descriptionOf(schema: object): string | undefined {
  return descriptions.get(unwrapOptional(schema));
}

export function aliasesFor(schema: object): Readonly<Record<string, string>> {
  return aliasesOf.get(unwrapOptional(schema)) ?? {};
}

/** The structure of a schema, for the decoder. */
export type SchemaShape =
  | { readonly kind: 'object'; readonly fields: Readonly<Record<string, object>> }
  | { readonly kind: 'list'; readonly element: object }
  | { readonly kind: 'map'; readonly value: object }
  | { readonly kind: 'leaf'; readonly type: string };

export function shapeOf(schema: object): SchemaShape {
  const def = defOf(unwrapOptional(schema));
  switch (def.type) {
    case 'object':
      return { kind: 'object', fields: def.shape };
    case 'array':
      return { kind: 'list', element: def.element };
    case 'record':
      return { kind: 'map', value: def.valueType };
    default:
      return { kind: 'leaf', type: def.type };
  }
}

function unwrapOptional(schema: object): object {
  const def = defOf(schema);
  return def.type === 'optional' ? unwrapOptional(def.innerType) : schema;
}

/** The definition of a schema, which zod documents for library authors. */
function defOf(schema: object): z.core.$ZodTypes['_zod']['def'] {
  return (schema as { readonly def: z.core.$ZodTypes['_zod']['def'] }).def;
}
