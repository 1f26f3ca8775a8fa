// `-format=json` prints the structs of Consul's Go client, which differ from the API's responses in order and in empty fields.

type Row = Readonly<Record<string, unknown>>;

/** The fields of a struct in order. `name?` is left out when empty; the others are null then. */
const links = 'ServiceIdentities? NodeIdentities? TemplatedPolicies?';
const token = `CreateIndex ModifyIndex AccessorID SecretID Name? Description Policies? Roles? ${links} Local AuthMethod? ExpirationTime? CreateTime Hash Rules?`;
const method = 'MaxTokenTTL? Name Type DisplayName? Description? TokenLocality? TokenNameFormat?';
const structs = {
  token,
  bootstrapToken: `${token} ID?`,
  expandedToken: `ExpandedPolicies ExpandedRoles NamespaceDefaultPolicyIDs NamespaceDefaultRoleIDs AgentACLDefaultPolicy AgentACLDownPolicy ResolvedByAgent ${token}`,
  policy: 'ID Name Description Rules Datacenters Hash CreateIndex ModifyIndex',
  listedPolicy: 'ID Name Description Datacenters Hash CreateIndex ModifyIndex',
  role: `ID Name Description Policies? ${links} Hash CreateIndex ModifyIndex`,
  method: `${method} Config CreateIndex ModifyIndex`,
  listedMethod: `${method} CreateIndex ModifyIndex`,
  rule: 'ID Description AuthMethod Selector BindType BindName BindVars? CreateIndex ModifyIndex',
  templatedPolicy: 'TemplateName TemplateVariables? Datacenters?',
} as const;

const nested: Readonly<Record<string, (value: object) => unknown>> = {
  ExpandedPolicies: (value) => asStruct('policy', value),
  ExpandedRoles: (value) => asStruct('role', value),
  TemplatedPolicies: (value) => asStruct('templatedPolicy', value),
  TemplateVariables: (value) => ({ Name: variableOf(value) }),
  BindVars: (value) => ({ Name: variableOf(value) }),
};

/** A response, or each of a list, as Consul's command prints it. */
export function asStruct(struct: keyof typeof structs, response: object): unknown {
  if (Array.isArray(response)) return response.map((each: object) => asStruct(struct, each));
  const fields = structs[struct].split(' ').flatMap((field) => {
    const name = field.replace('?', '');
    const value = (response as Row)[name] ?? null;
    if (name !== field && (value === null || value === '')) return [];
    return [[name, value === null ? null : (nested[name]?.(value) ?? value)]];
  });
  return Object.fromEntries(fields);
}

/** The variable of a template. A response spells it `name`, and a request `Name`. */
export interface Variables {
  readonly name?: string;
  readonly Name?: string;
}

export function variableOf(variables: Variables | null | undefined): string {
  return variables?.name ?? variables?.Name ?? '';
}
