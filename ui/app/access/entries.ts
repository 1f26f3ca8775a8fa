// Tokens, policies and roles, and how the fields of a form change them.

export const aclKinds = ['tokens', 'policies', 'roles'] as const;
export type AclKind = (typeof aclKinds)[number];

/** The name of one entry, which is also its path below `/v1/acl/`. */
export const singular = { tokens: 'token', policies: 'policy', roles: 'role' } as const;

export interface AclLink {
  readonly ID: string;
  readonly Name: string;
}

/** A token, policy or role. It may have more fields, which an update must send back. */
export interface AclEntry {
  readonly ID?: string;
  readonly AccessorID?: string;
  readonly SecretID?: string;
  readonly Name?: string;
  readonly Description?: string;
  readonly Rules?: string;
  readonly Datacenters?: readonly string[] | null;
  readonly Policies?: readonly AclLink[] | null;
  readonly Roles?: readonly AclLink[] | null;
  readonly ServiceIdentities?: readonly Identity<'ServiceName'>[] | null;
  readonly NodeIdentities?: readonly Identity<'NodeName'>[] | null;
  readonly TemplatedPolicies?: readonly { readonly TemplateName: string }[] | null;
  readonly ModifyIndex?: number;
  readonly Local?: boolean;
  readonly ExpirationTTL?: string;
  readonly ExpirationTime?: string | null;
}

type Identity<Name extends string> = Readonly<Record<Name, string>> & {
  readonly Datacenter?: string;
  readonly Datacenters?: readonly string[] | null;
};

export function idOf({ AccessorID, ID }: AclEntry): string {
  return AccessorID ?? ID ?? '';
}

/** How a question names an entry. */
export function labelOf(entry: AclEntry): string {
  if (entry.AccessorID === undefined) return entry.Name ?? '';
  return entry.Description ? `${entry.Description} (${entry.AccessorID})` : entry.AccessorID;
}

/** The fields of the form in which two entries differ. The order of a list does not count. */
export function differingFields(a: AclEntry, b: AclEntry): readonly string[] {
  const contentOf = (entry: AclEntry): Readonly<Record<string, readonly string[]>> => ({
    name: [entry.Name ?? ''],
    description: [entry.Description ?? ''],
    rules: [entry.Rules ?? ''],
    datacenters: entry.Datacenters ?? [],
    policies: (entry.Policies ?? []).map(({ ID }) => ID),
    roles: (entry.Roles ?? []).map(({ ID }) => ID),
    'service identities': identitiesText(entry).services.split(' '),
    'node identities': identitiesText(entry).nodes.split(' '),
  });
  const [first, second] = [contentOf(a), contentOf(b)];
  return Object.keys(first).filter(
    (name) => first[name]?.toSorted().join() !== second[name]?.toSorted().join(),
  );
}

/** All that gives a token or role its permissions, by name. */
export function grantsOf(entry: AclEntry): readonly string[] {
  return [
    ...(entry.Policies ?? []).map(({ Name }) => Name),
    ...(entry.Roles ?? []).map(({ Name }) => `role ${Name}`),
    ...(entry.ServiceIdentities ?? []).map(({ ServiceName }) => `service ${ServiceName}`),
    ...(entry.NodeIdentities ?? []).map(({ NodeName }) => `node ${NodeName}`),
    ...(entry.TemplatedPolicies ?? []).map(({ TemplateName }) => TemplateName),
  ];
}

// Identities are written as in Consul's command line: `web`, `db:dc1,dc2`, `host-1:dc1`.

export function identitiesText({ ServiceIdentities, NodeIdentities }: AclEntry): {
  services: string;
  nodes: string;
} {
  const text = (name: string, where: readonly string[]): string =>
    where.length === 0 ? name : `${name}:${where.join(',')}`;
  return {
    services: (ServiceIdentities ?? [])
      .map((each) => text(each.ServiceName, each.Datacenters ?? []))
      .join(' '),
    nodes: (NodeIdentities ?? []).map((each) => text(each.NodeName, [each.Datacenter ?? ''])).join(' '),
  };
}

/** The entry with what a form says of it. A field that the form lacks stays as it is. */
export function edited(entry: AclEntry, form: FormData): AclEntry {
  const texts = (name: string): string[] => form.getAll(name).filter((value) => typeof value === 'string');
  const field = <T>(name: string, read: (text: string) => T) => {
    const [text] = texts(name);
    return text === undefined ? {} : { [name]: read(text) };
  };
  // Each list of links has an empty hidden field, so that a list without a ticked box is part of the form.
  const links = (name: string) => field(name, () => texts(name).flatMap((ID) => (ID === '' ? [] : [{ ID }])));
  const identities = (text: string) => words(text, /\s+/).map((each) => each.split(':'));
  return {
    ...entry,
    ...field('Name', (text) => text.trim()),
    ...field('Description', String),
    ...field('Rules', (text) => text.replaceAll('\r\n', '\n')),
    ...field('Datacenters', (text) => words(text, /[\s,]+/)),
    ...links('Policies'),
    ...links('Roles'),
    ...field('ServiceIdentities', (text) =>
      identities(text).map(([ServiceName, where = '']) => ({ ServiceName, Datacenters: words(where, /,/) })),
    ),
    ...field('NodeIdentities', (text) =>
      identities(text).map(([NodeName, Datacenter]) => ({ NodeName, Datacenter })),
    ),
    ...field('Local', () => true),
    ...field('ExpirationTTL', (text) => text.trim() || undefined),
  };
}

function words(text: string, separator: RegExp): readonly string[] {
  return text.split(separator).filter((word) => word !== '');
}

/** The anonymous token and the built-in policies cannot be deleted, and the rules of those policies are fixed. */
export function isBuiltIn(entry: AclEntry): boolean {
  return idOf(entry).startsWith('00000000-0000-0000-0000-0000000000');
}
