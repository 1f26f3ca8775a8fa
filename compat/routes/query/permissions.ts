import type { PreparedQueryValue } from '../../../src/state/values.ts';
import type { Caller } from '../../acl/access-control.ts';
import { hiddenToken } from '../../prepared-query/definition.ts';
import { isTemplate } from '../../prepared-query/template.ts';
import type { Reply } from '../../wire/http.ts';
import { lacks, type Visible } from '../../acl/permissions.ts';

/** Whether permissions on names apply. A query with neither a name nor a template is known by its id alone. */
function isNamed(query: PreparedQueryValue): boolean {
  return query.name !== '' || isTemplate(query);
}

/** The refusal of a caller who may not read or write a query; undefined: it may. */
export function queryRefusal(
  caller: Caller,
  query: PreparedQueryValue | undefined,
  access: 'read' | 'write',
): Reply | undefined {
  return query !== undefined && isNamed(query) ? lacks(caller, 'query', access, query.name) : undefined;
}

/** Whether a list shows a query to its caller. */
export function isListed(visible: Visible, { permissions }: Caller, query: PreparedQueryValue): boolean {
  return isNamed(query) ? visible.sees('query', query.name) : permissions.allowsPlain('acl', 'write');
}

/** The query as a caller may see it: only who may change tokens sees one. */
export function shownTo({ permissions }: Caller, query: PreparedQueryValue): PreparedQueryValue {
  return query.token === '' || permissions.allowsPlain('acl', 'write')
    ? query
    : { ...query, token: hiddenToken };
}
