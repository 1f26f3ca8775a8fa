import { err, ok, type Result } from '../../kernel/result.ts';
import { canonicalSessionId, uuidProblem } from '../sessions/id.ts';
import type { ReadView } from '../store.ts';
import { findAcl, getAcl, type AclGrants } from './values.ts';

/** A policy or role as clients name it: by its id or, where that is '', by its name. */
export interface AclLink {
  readonly id: string;
  readonly name: string;
}

export type AclGrantsInput = Omit<AclGrants, 'policies'> & { readonly policies: readonly AclLink[] };

/** Ids in place of links, each once. */
export function resolveGrants(view: ReadView, order: AclGrantsInput): Result<AclGrants, string> {
  const policies = resolve(view, 'policy', order.policies);
  if (!policies.ok) return policies;
  const { serviceIdentities, nodeIdentities, templatedPolicies } = order;
  return ok({ policies: policies.value, serviceIdentities, nodeIdentities, templatedPolicies });
}

export function resolveRoles(view: ReadView, links: readonly AclLink[]): Result<readonly string[], string> {
  return resolve(view, 'role', links);
}

function resolve(
  view: ReadView,
  table: 'policy' | 'role',
  links: readonly AclLink[],
): Result<readonly string[], string> {
  const ids = new Set<string>();
  for (const { id, name } of links) {
    const problem = id === '' ? undefined : uuidProblem(id);
    if (problem !== undefined) {
      const lookup = `failed acl ${table} lookup: index error: ${problem}`;
      return err(`Error looking up ${table} for id ${JSON.stringify(id)}: ${lookup}`);
    }
    const found =
      id === '' ? findAcl(view, table, name)?.value.id : getAcl(view, table, id) && canonicalSessionId(id);
    if (found === undefined) {
      const what = id === '' ? `name ${JSON.stringify(name)}` : `ID ${JSON.stringify(id)}`;
      return err(`No such ACL ${table} with ${what}`);
    }
    ids.add(found);
  }
  return ok([...ids]);
}
