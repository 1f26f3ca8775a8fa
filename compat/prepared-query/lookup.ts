import { Kind } from '../../src/state/kinds.ts';
import {
  allPreparedQueries,
  getPreparedQuery,
  preparedQueryValue,
} from '../../src/state/catalog/prepared-queries.ts';
import { uuidProblem } from '../../src/state/sessions/id.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import type { PreparedQueryValue } from '../../src/state/values.ts';
import { err, type Result } from '../../src/kernel/result.ts';
import { compileTemplate, isTemplate, type Template } from './template.ts';

export type Lookup =
  /** `query`: a template is rendered for the name. */
  | { readonly kind: 'found'; readonly query: PreparedQueryValue; readonly row: Row }
  | { readonly kind: 'unknown' }
  | { readonly kind: 'failed'; readonly message: string };

/** A query by its name, ready to be rendered. */
interface Named {
  readonly row: Row;
  readonly query: PreparedQueryValue;
  /** A template is compiled when it is first used, so that a change of one query does not compile them all. */
  template?: Result<Template, string>;
}

interface Names {
  /** The index of the table when this was read. */
  readonly index: number;
  /** By lower-case name. */
  readonly exact: ReadonlyMap<string, Named>;
  /** Templates by lower-case name, the longest first. */
  readonly prefixes: readonly (readonly [string, Named])[];
}

/** The names of a replica are read again only after a query has changed. */
const namesOf = new WeakMap<ReadView, Names>();

/** Finds a query by its id, by its name, or as the template with the longest name that the given one begins with. */
export function lookUp(view: ReadView, idOrName: string): Lookup {
  const row = uuidProblem(idOrName) === undefined ? getPreparedQuery(view, idOrName) : undefined;
  if (row !== undefined) {
    const query = preparedQueryValue(row);
    if (!isTemplate(query)) return { kind: 'found', query, row };
    const message = 'prepared query templates can only be resolved up by name, not by ID';
    return { kind: 'failed', message };
  }
  const names = currentNames(view);
  const name = idOrName.toLowerCase();
  const found = names.exact.get(name) ?? names.prefixes.find(([prefix]) => name.startsWith(prefix))?.[1];
  if (found === undefined) return { kind: 'unknown' };
  if (!isTemplate(found.query)) return { kind: 'found', query: found.query, row: found.row };
  found.template ??= compileTemplate(found.query);
  const rendered = found.template.ok ? found.template.value.render(idOrName) : err(found.template.error);
  return rendered.ok
    ? { kind: 'found', query: rendered.value, row: found.row }
    : { kind: 'failed', message: rendered.error };
}

function currentNames(view: ReadView): Names {
  const index = view.tableIndex(Kind.preparedQuery);
  const existing = namesOf.get(view);
  if (existing?.index === index) return existing;
  const exact = new Map<string, Named>();
  const prefixes: (readonly [string, Named])[] = [];
  for (const row of allPreparedQueries(view)) {
    const query = preparedQueryValue(row);
    const name = query.name.toLowerCase();
    const named = { row, query };
    if (name !== '') exact.set(name, named);
    if (isTemplate(query)) prefixes.push([name, named]);
  }
  const names = { index, exact, prefixes: prefixes.toSorted(([a], [b]) => b.length - a.length) };
  namesOf.set(view, names);
  return names;
}
