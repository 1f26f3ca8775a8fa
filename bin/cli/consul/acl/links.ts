import type { Option } from 'commander';
import { Misuse, during } from '../../shared/failure.ts';
import { listFlag, textFlag } from '../../shared/flags.ts';
import type { Api } from '../api.ts';
import { fullId, policies, roles, type Kind } from './ids.ts';

/** A policy or role that a token or role has, by id, by name or both. */
export interface Link {
  readonly ID?: string;
  readonly Name?: string;
}

export interface ServiceIdentity {
  readonly ServiceName: string;
  readonly Datacenters?: readonly string[] | null;
}

export interface NodeIdentity {
  readonly NodeName: string;
  readonly Datacenter: string;
}

export interface TemplatedPolicy {
  readonly TemplateName: string;
  readonly TemplateVariables?: { readonly Name: string } | null;
  readonly Datacenters?: readonly string[] | null;
}

/** What a token or a role may do. */
export interface Rights {
  readonly Policies?: readonly Link[] | null;
  readonly Roles?: readonly Link[] | null;
  readonly ServiceIdentities?: readonly ServiceIdentity[] | null;
  readonly NodeIdentities?: readonly NodeIdentity[] | null;
  /** Consul before 1.17 refuses requests that have this field, so it is left out where there are none. */
  readonly TemplatedPolicies?: readonly TemplatedPolicy[] | null;
}

/** All that a token or a role may do. */
export type WholeRights = Required<Omit<Rights, 'TemplatedPolicies'>> & Pick<Rights, 'TemplatedPolicies'>;

export interface RightsFlags {
  readonly nodeIdentity?: readonly string[];
  readonly policyId?: readonly string[];
  readonly policyName?: readonly string[];
  readonly roleId?: readonly string[];
  readonly roleName?: readonly string[];
  readonly serviceIdentity?: readonly string[];
  readonly templatedPolicy?: string;
  readonly var?: readonly string[];
}

export function rightsFlags(withRoles: boolean): readonly Option[] {
  return [
    listFlag('node-identity', 'node:datacenter', 'May do what an agent of this node needs.'),
    listFlag('policy-id', 'id', 'A policy, by its id or the beginning of it.'),
    listFlag('policy-name', 'name', 'A policy.'),
    ...(withRoles
      ? [
          listFlag('role-id', 'id', 'A role, by its id or the beginning of it.'),
          listFlag('role-name', 'name', 'A role.'),
        ]
      : []),
    listFlag('service-identity', 'service[:datacenter,…]', 'May do what an instance of this service needs.'),
    textFlag('templated-policy', 'name', 'A policy that Consul has ready, such as builtin/dns.'),
    listFlag('var', 'name:value', 'What that policy is for, such as name:web.'),
  ];
}

export function hasRights(flags: RightsFlags): boolean {
  return [
    flags.nodeIdentity,
    flags.policyId,
    flags.policyName,
    flags.roleId,
    flags.roleName,
    flags.serviceIdentity,
    flags.templatedPolicy,
  ].some((given) => given !== undefined);
}

/** Wrong identities are found before anything is asked. */
export async function readRights(open: () => Api, flags: RightsFlags): Promise<WholeRights> {
  const ServiceIdentities = (flags.serviceIdentity ?? []).map(serviceIdentity);
  const NodeIdentities = (flags.nodeIdentity ?? []).map(nodeIdentity);
  const templated = templatedPolicies(flags);
  return {
    Policies: await links(open, policies, flags.policyName, flags.policyId),
    Roles: await links(open, roles, flags.roleName, flags.roleId),
    ServiceIdentities,
    NodeIdentities,
    ...(templated.length === 0 ? {} : { TemplatedPolicies: templated }),
  };
}

async function links(
  open: () => Api,
  kind: Kind,
  names: readonly string[] = [],
  ids: readonly string[] = [],
): Promise<readonly Link[]> {
  const found: Link[] = names.map((Name) => ({ Name }));
  for (const id of ids) {
    found.push({ ID: await during(`Error resolving ${kind.noun} ID `, fullId(open(), kind, id)) });
  }
  return found;
}

function serviceIdentity(text: string): ServiceIdentity {
  const [ServiceName = '', datacenters, more] = text.split(':');
  if (ServiceName === '' || more !== undefined) {
    throw new Misuse(`Malformed -service-identity argument: ${JSON.stringify(text)}`);
  }
  return datacenters === undefined ? { ServiceName } : { ServiceName, Datacenters: datacenters.split(',') };
}

function nodeIdentity(text: string): NodeIdentity {
  const [NodeName = '', Datacenter, more] = text.split(':');
  if (NodeName === '' || Datacenter === undefined || more !== undefined) {
    throw new Misuse(`Malformed -node-identity argument: ${JSON.stringify(text)}`);
  }
  return { NodeName, Datacenter };
}

function templatedPolicies({ templatedPolicy, var: given = [] }: RightsFlags): readonly TemplatedPolicy[] {
  if (templatedPolicy === undefined) {
    if (given.length > 0) throw new Misuse('Cannot specify variables without specifying -templated-policy');
    return [];
  }
  const names = given.map((text) => {
    const [name = '', value, more] = text.split(':');
    if (name.toLowerCase() === 'name' && value !== undefined && more === undefined) return value;
    throw new Misuse(
      `Malformed -var argument: ${JSON.stringify(text)}. It is name:value, and the name is "name"`,
    );
  });
  const [Name] = names;
  return [{ TemplateName: templatedPolicy, ...(Name === undefined ? {} : { TemplateVariables: { Name } }) }];
}

/** The rights of both; those that are in both once. */
export function mergedRights(one: Rights, other: Rights): WholeRights {
  const merge = <T>(
    a: readonly T[] | null | undefined,
    b: readonly T[] | null | undefined,
    key: (item: T) => string,
  ) => {
    const first = a ?? [];
    const known = new Set(first.map(key));
    return [...first, ...(b ?? []).filter((item) => !known.has(key(item)))];
  };
  const templated = merge(one.TemplatedPolicies, other.TemplatedPolicies, JSON.stringify);
  const linkKey = ({ ID, Name }: Link): string => Name ?? ID ?? '';
  return {
    Policies: merge(one.Policies, other.Policies, linkKey),
    Roles: merge(one.Roles, other.Roles, linkKey),
    ServiceIdentities: merge(one.ServiceIdentities, other.ServiceIdentities, JSON.stringify),
    NodeIdentities: merge(one.NodeIdentities, other.NodeIdentities, JSON.stringify),
    ...(templated.length === 0 ? {} : { TemplatedPolicies: templated }),
  };
}

export function rightsLines(rights: Rights, indent = ''): readonly string[] {
  const group = (title: string, items: readonly string[]): readonly string[] =>
    items.length === 0 ? [] : [`${indent}${title}:`, ...items.map((item) => `${indent}   ${item}`)];
  const link = ({ ID, Name }: Link): string => `${ID} - ${Name}`;
  return [
    ...group('Policies', (rights.Policies ?? []).map(link)),
    ...group('Roles', (rights.Roles ?? []).map(link)),
    ...group(
      'Service Identities',
      (rights.ServiceIdentities ?? []).map(
        ({ ServiceName, Datacenters }) =>
          `${ServiceName} (Datacenters: ${(Datacenters ?? []).join(', ') || 'all'})`,
      ),
    ),
    ...group(
      'Node Identities',
      (rights.NodeIdentities ?? []).map(
        ({ NodeName, Datacenter }) => `${NodeName} (Datacenter: ${Datacenter})`,
      ),
    ),
    ...group(
      'Templated Policies',
      (rights.TemplatedPolicies ?? []).flatMap(({ TemplateName, TemplateVariables, Datacenters }) => [
        TemplateName,
        ...(TemplateVariables?.Name ? [`   Name: ${TemplateVariables.Name}`] : []),
        `   Datacenters: ${(Datacenters ?? []).join(', ') || 'all'}`,
      ]),
    ),
  ];
}
