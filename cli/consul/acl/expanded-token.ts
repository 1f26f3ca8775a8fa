import { rulesText, syntheticPolicies } from '../../../compat/acl/synthetic-policies.ts';
import type { Grants } from '../../../compat/acl/token-record.ts';
import { variableOf } from './json.ts';
import { datacentersText, group, type Link, type Permissions } from './links.ts';
import type { Policy } from './policy.ts';

/** What `?expanded` adds to a token. */
export interface Expansion {
  readonly ExpandedPolicies?: readonly Policy[] | null;
  readonly ExpandedRoles?: readonly (Permissions & Link & { readonly Description: string })[] | null;
  readonly AgentACLDefaultPolicy?: string;
  readonly AgentACLDownPolicy?: string;
  readonly ResolvedByAgent?: string;
}

/** All rules behind a token, for `acl token read -expanded`. */
export function expandedLines(token: Permissions & Expansion): readonly string[] {
  return [
    ...linkLines(token, token),
    '=== End of Authorizer Layer 0: Token ===',
    '=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===',
    'Description: Settings of the agent that responded; those of other agents may differ',
    `Resolved By Agent: ${JSON.stringify(token.ResolvedByAgent ?? '')}`,
    '',
    `Default Policy: ${token.AgentACLDefaultPolicy ?? ''}`,
    '\tDescription: Applies where no rule above matches (acl.default_policy)',
    '',
    `Down Policy: ${token.AgentACLDownPolicy ?? ''}`,
    '\tDescription: Applies while the token cannot be looked up (acl.down_policy)',
    '',
  ];
}

function linkLines(permissions: Permissions, expansion: Expansion): readonly string[] {
  const policies = (permissions.Policies ?? []).flatMap(
    ({ ID }) => expansion.ExpandedPolicies?.find((each) => each.ID === ID) ?? [],
  );
  const roles = (permissions.Roles ?? []).flatMap(
    ({ ID }) => expansion.ExpandedRoles?.find((each) => each.ID === ID) ?? [],
  );
  const sections = {
    Policies: policies.flatMap(({ Name, ID, Description, Rules = '' }) => [
      `Policy Name: ${Name}`,
      `\tID: ${ID}`,
      ...ruleLines(Description, Rules),
    ]),
    'Service Identities': (permissions.ServiceIdentities ?? []).flatMap(
      ({ ServiceName: name, Datacenters }) => [
        `Name: ${name} (${datacentersText(Datacenters)})`,
        ...syntheticLines({ serviceIdentities: [{ name, datacenters: [] }] }),
      ],
    ),
    'Node Identities': (permissions.NodeIdentities ?? []).flatMap(
      ({ NodeName: name, Datacenter: datacenter }) => [
        `Name: ${name} (Datacenter: ${datacenter})`,
        ...syntheticLines({ nodeIdentities: [{ name, datacenter }] }),
      ],
    ),
    'Templated Policies': (permissions.TemplatedPolicies ?? []).flatMap(
      ({ TemplateName: template, TemplateVariables, Datacenters }) => {
        const name = variableOf(TemplateVariables);
        return [
          template,
          ...(name === '' ? [] : [`\tName: ${name}`]),
          `\t${datacentersText(Datacenters)}`,
          ...syntheticLines({ templatedPolicies: [{ template, name, datacenters: [] }] }),
        ];
      },
    ),
    Roles: roles.flatMap((role) => [
      `Role Name: ${role.Name}`,
      ...[`ID: ${role.ID}`, `Description: ${role.Description}`, ...linkLines(role, expansion)].map(
        (line) => line && `\t${line}`,
      ),
    ]),
  };
  return Object.entries(sections).flatMap(([title, lines]) => group(title, lines, '\t'));
}

function syntheticLines(grants: Partial<Grants>): readonly string[] {
  const none = { policies: [], serviceIdentities: [], nodeIdentities: [], templatedPolicies: [] };
  return syntheticPolicies([{ ...none, ...grants }]).flatMap(({ description, rules }) =>
    ruleLines(description, rulesText(rules)),
  );
}

function ruleLines(description: string, rules: string): readonly string[] {
  return [`\tDescription: ${description}`, '\tRules:', ...rules.split('\n').map((line) => `\t\t${line}`), ''];
}
