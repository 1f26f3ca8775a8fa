import { policyWarning } from '../../compat/acl/rules.ts';
import { templates } from '../../compat/acl/templates.ts';
import type { Requester } from '../consul/http/connection.ts';
import { listOf, readEach, readList, textOf, type Lists } from './acl-lists.ts';

/** The policies and templates of Consul that may not mean at a gateway what their authors intended, one line each. */
export function aclWarnings({
  Policies,
  Roles,
  Tokens,
}: Pick<Lists, 'Policies' | 'Roles' | 'Tokens'>): readonly string[] {
  const linked = [...Roles, ...Tokens].flatMap((each) => listOf(each['TemplatedPolicies']));
  const unknown = new Set(
    linked.map((link) => textOf(link, 'TemplateName')).filter((name) => !templates.has(name)),
  );
  return [
    ...Policies.flatMap(
      (each) => policyWarning({ name: textOf(each, 'Name'), rules: textOf(each, 'Rules') })?.text ?? [],
    ),
    ...[...unknown].map(
      (name) =>
        `templated policy "${name}" is unknown to the gateways and grants nothing there. Replace it by a policy`,
    ),
  ];
}

/** Needs `acl:read`. */
export async function readAclWarnings(source: Requester): Promise<readonly string[]> {
  return aclWarnings({
    Policies: await readEach(source, '/v1/acl/policies', 'ID', '/v1/acl/policy/'),
    Roles: await readList(source, '/v1/acl/roles'),
    Tokens: await readList(source, '/v1/acl/tokens'),
  });
}
