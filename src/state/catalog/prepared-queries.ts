import { Kind } from '../kinds.ts';
import { refused, type Refusal } from '../refusal.ts';
import { canonicalSessionId, uuidProblem } from '../sessions/id.ts';
import { isSessionDead } from '../sessions/health.ts';
import type { ReadView, Row } from '../store.ts';
import { decodeValue, encodeValue, type PreparedQueryValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';

/** Creates a prepared query, or replaces all of one. */
export interface PreparedQueryPut {
  readonly kind: 'prepared-query-put';
  readonly query: PreparedQueryValue;
  readonly isNew: boolean;
}

export interface PreparedQueryDelete {
  readonly kind: 'prepared-query-delete';
  readonly id: string;
}

export type PreparedQueryCommand = PreparedQueryPut | PreparedQueryDelete;

export type PreparedQueryOutcome = { readonly kind: 'catalog' } | Refusal;

export function preparedQueryValue(row: Row): PreparedQueryValue {
  return decodeValue<PreparedQueryValue>(row.value as Uint8Array);
}

export function getPreparedQuery(view: ReadView, id: string): Row | undefined {
  const row = view.get(Kind.preparedQuery, canonicalSessionId(id));
  return row?.value ? row : undefined;
}

/** Live prepared queries, ordered by id. */
export function allPreparedQueries(view: ReadView): readonly Row[] {
  return [...view.live(Kind.preparedQuery)];
}

/** One gateway of a datacenter decides all prepared queries, so their names stay unique. */
export function applyPreparedQueryCommand(
  scope: WriteScope,
  command: PreparedQueryCommand,
): PreparedQueryOutcome {
  const id = command.kind === 'prepared-query-put' ? command.query.id : command.id;
  const existing = getPreparedQuery(scope.view, id);
  if (existing === undefined && !(command.kind === 'prepared-query-put' && command.isNew)) {
    return refused(`Cannot modify non-existent prepared query: '${id}'`);
  }
  if (command.kind === 'prepared-query-delete') {
    scope.delete(Kind.preparedQuery, canonicalSessionId(id));
    return { kind: 'catalog' };
  }
  const { query } = command;
  const problem = nameProblem(scope.view, query) ?? sessionProblem(scope, query.session);
  if (problem !== undefined) return refused(problem);
  const ix = query.session === '' ? null : canonicalSessionId(query.session);
  scope.put(Kind.preparedQuery, canonicalSessionId(id), encodeValue(query), ix);
  return { kind: 'catalog' };
}

function nameProblem(view: ReadView, { id, name, template }: PreparedQueryValue): string | undefined {
  const wanted = name.toLowerCase();
  const isTaken = allPreparedQueries(view)
    .map(preparedQueryValue)
    .some((other) => {
      if (other.id === id || other.name.toLowerCase() !== wanted) return false;
      return name !== '' || (template.type !== '' && other.template.type !== '');
    });
  if (isTaken) {
    return name === ''
      ? 'a query template with an empty name already exists'
      : `name '${name}' aliases an existing query name`;
  }
  // A query is looked up by its id or its name, so a name must not hide another query.
  const isId = uuidProblem(name) === undefined && getPreparedQuery(view, name) !== undefined;
  return isId ? `name '${name}' aliases an existing query ID` : undefined;
}

function sessionProblem(scope: WriteScope, id: string): string | undefined {
  if (id === '') return undefined;
  const problem = uuidProblem(id);
  if (problem !== undefined) return `invalid session ${JSON.stringify(id)}`;
  const row = scope.view.get(Kind.session, canonicalSessionId(id));
  return row?.value && !isSessionDead(scope, row) ? undefined : `invalid session ${JSON.stringify(id)}`;
}

/** Deletes the prepared queries that end with a session, where this gateway decides them. */
export function deletePreparedQueriesOf(scope: WriteScope, session: string): void {
  for (const row of [...scope.view.byIndex(Kind.preparedQuery, session)]) {
    if (row.value !== null && scope.mayWrite(row.kind, row.key)) scope.delete(row.kind, row.key);
  }
}
