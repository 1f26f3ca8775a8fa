/** A text in two forms. `redacted` has `<hidden>` in place of all names and quoted errors, so that any operator may read it. */
export interface Naming {
  readonly detail: string;
  readonly redacted: string;
}

export const hidden = '<hidden>';

/** Marks the part of a text that is a name, a list of names or an error. */
export type Mark = (names: string) => string;

/** For example: ``naming((mark) => `${mark(node)} still reports to Consul`)``. */
export function naming(textOf: (mark: Mark) => string): Naming {
  return { detail: textOf((names) => names), redacted: textOf(() => hidden) };
}

/** The text of a gate that names nodes or services. */
export function namingCatalog(textOf: (mark: Mark) => string): Naming & { readonly namesCatalog: true } {
  return { ...naming(textOf), namesCatalog: true };
}

export function nameless(detail: string): Naming {
  return { detail, redacted: detail };
}
