/** Separates the parts of a catalog key (`node`, then service or check id); cannot occur in a name. */
export const keySeparator = '\u0001';

/** Registers of the catalog are keyed by lower-case names, because Consul compares those without case. */
export function catalogKey(...parts: readonly string[]): string {
  return parts.map((part) => part.toLowerCase()).join(keySeparator);
}
