// Reads fields of JSON that a gateway of another version may have made. A field of an unexpected type counts as missing.

export type Fields = Readonly<Record<string, unknown>>;

export function fields(value: unknown): Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Fields) : {};
}

/** As `fields`, for JSON that has a declared type. The compiler checks the names, and the values stay unchecked. */
export function fieldsOf<T>(value: unknown): { readonly [Name in keyof NonNullable<T>]?: unknown } {
  return fields(value);
}

export function list(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

export function text(value: unknown): string | null {
  return typeof value === 'string' && value !== '' ? value : null;
}

export function texts(value: unknown): readonly string[] {
  return list(value).filter((each) => typeof each === 'string');
}

export function number(value: unknown): number | null {
  return typeof value === 'number' && Number.isFinite(value) ? value : null;
}
