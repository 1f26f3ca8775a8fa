import type { Option } from 'commander';
import { Misuse, during } from '../../../compat/client/failure.ts';
import { listFlag } from '../../../compat/client/flags.ts';
import type { Api } from '../../../compat/client/api.ts';
import { fullId, policies, roles, type Kind } from './ids.ts';
import { variableOf } from './json.ts';
import {
  readTemplatedPolicies,
  templateFlags,
  variableFlag,
  type TemplatedPolicy,
} from './template-flags.ts';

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

/** What a token or a role links to. When it is read from a command line, a field is undefined for a kind that no flag names. */
export interface Permissions {
  readonly Policies?: readonly Link[] | null | undefined;
  readonly Roles?: readonly Link[] | null | undefined;
  readonly ServiceIdentities?: readonly ServiceIdentity[] | null | undefined;
  readonly NodeIdentities?: readonly NodeIdentity[] | null | undefined;
  /** Consul before 1.17 refuses requests that have this field, so it is left out where there are none. */
  readonly TemplatedPolicies?: readonly TemplatedPolicy[] | null | undefined;
}

interface LinkFlags {
  readonly nodeIdentity?: readonly string[];
  readonly policyId?: readonly string[];
  readonly policyName?: readonly string[];
  readonly roleId?: readonly string[];
  readonly roleName?: readonly string[];
  readonly serviceIdentity?: readonly string[];
  readonly templatedPolicy?: string;
  readonly templatedPolicyFile?: string;
}

/** An `update` has the same flags again after `-append-`, and those for templates after `-replace-`. */
type Prefix = '' | 'append' | 'replace';

export type PermissionsFlags = LinkFlags & { readonly var?: readonly string[] } & {
  readonly [Name in keyof LinkFlags as `${Exclude<Prefix, ''>}${Capitalize<Name>}`]: LinkFlags[Name];
};

export function permissionsFlags(withRoles: boolean): readonly Option[] {
  return [...linkFlags('', 'Link', withRoles), ...templateFlags('', 'Link'), variableFlag()];
}

export function linkFlags(prefix: string, effect: string, withRoles: boolean): readonly Option[] {
  return [
    listFlag(`${prefix}node-identity`, 'node:datacenter', `${effect} what an agent of this node needs.`),
    listFlag(
      `${prefix}service-identity`,
      'service[:datacenter,…]',
      `${effect} what an instance of this service needs.`,
    ),
    ...(withRoles ? ['policy', 'role'] : ['policy']).flatMap((noun) => [
      listFlag(`${prefix}${noun}-id`, 'id', `${effect} a ${noun}, by its id or the beginning of it.`),
      listFlag(`${prefix}${noun}-name`, 'name', `${effect} a ${noun}.`),
    ]),
  ];
}

export function templateUpdateFlags(): readonly Option[] {
  return [
    ...templateFlags('append-', 'Add'),
    ...templateFlags('replace-', 'Replace its templated policies by'),
  ];
}

function hasPermissions(permissions: Permissions): boolean {
  return Object.values(permissions).some((given) => given !== undefined);
}

/** What the flags with this prefix name. Malformed identities are found before anything is asked. */
export async function readPermissions(
  open: () => Api,
  flags: PermissionsFlags,
  prefix: Prefix = '',
): Promise<Permissions> {
  const flag = <Name extends keyof LinkFlags>(name: Name): LinkFlags[Name] =>
    flags[(prefix === '' ? name : prefix + name.replace(/^./, (first) => first.toUpperCase())) as Name];
  if (
    flags.var !== undefined &&
    !(flags.templatedPolicy ?? flags.appendTemplatedPolicy ?? flags.replaceTemplatedPolicy)
  ) {
    throw new Misuse('Cannot specify variables without specifying -templated-policy');
  }
  return {
    ServiceIdentities: flag('serviceIdentity')?.map(serviceIdentity),
    NodeIdentities: flag('nodeIdentity')?.map(nodeIdentity),
    TemplatedPolicies: readTemplatedPolicies(flag('templatedPolicy'), flag('templatedPolicyFile'), flags.var),
    Policies: await links(open, policies, flag('policyName'), flag('policyId')),
    Roles: await links(open, roles, flag('roleName'), flag('roleId')),
  };
}

/** As `readPermissions`, for a new token or role. `missing` is the refusal if no flag links anything. */
export async function readNewPermissions(
  open: () => Api,
  flags: PermissionsFlags,
  missing: string,
): Promise<Permissions> {
  if (flags.templatedPolicy && flags.templatedPolicyFile) {
    throw new Misuse('Cannot combine the use of templated-policy flag with templated-policy-file.');
  }
  const permissions = await readPermissions(open, flags);
  if (!hasPermissions(permissions)) throw new Misuse(missing);
  return permissions;
}

async function links(
  open: () => Api,
  kind: Kind,
  names: readonly string[] = [],
  ids: readonly string[] = [],
): Promise<readonly Link[] | undefined> {
  const found: Link[] = names.map((Name) => ({ Name }));
  for (const id of ids) {
    found.push({ ID: await during(`Error resolving ${kind.noun} ID `, fullId(open(), kind, id)) });
  }
  return found.length === 0 ? undefined : found;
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

/** One group of flags of an `update`: what it names, and whether that is added to the present links of a kind. */
export interface Change {
  readonly permissions: Permissions;
  readonly appends: (kind: keyof Permissions) => boolean;
}

/** The links after an update. A kind that no flag names stays as it is. */
export function updatedPermissions(before: Permissions, changes: readonly Change[]): Permissions {
  const updated = <Field extends keyof Permissions>(
    kind: Field,
    keyOf: (item: NonNullable<Permissions[Field]>[number]) => string,
  ): Permissions[Field] => {
    const [change, ...more] = changes.filter(({ permissions }) => permissions[kind] !== undefined);
    if (more.length > 0) {
      throw new Misuse(
        `Cannot combine flags that replace and flags that append ${kind}: use one or the other`,
      );
    }
    if (change === undefined) return before[kind];
    const all = [...(change.appends(kind) ? (before[kind] ?? []) : []), ...(change.permissions[kind] ?? [])];
    // An item with the key of a present one takes its place.
    return [...new Map(all.map((item) => [keyOf(item), item])).values()] as unknown as Permissions[Field];
  };
  const linkKey = ({ ID, Name }: Link): string => ID ?? `name ${Name}`;
  return {
    Policies: updated('Policies', linkKey),
    Roles: updated('Roles', linkKey),
    ServiceIdentities: updated('ServiceIdentities', ({ ServiceName }) => ServiceName),
    NodeIdentities: updated('NodeIdentities', ({ NodeName, Datacenter }) => `${NodeName} ${Datacenter}`),
    TemplatedPolicies: updated(
      'TemplatedPolicies',
      (each) => `${each.TemplateName} ${variableOf(each.TemplateVariables)}`,
    ),
  };
}

/** What the flags with `-append-` and `-replace-` change. */
export async function readChanges(open: () => Api, flags: PermissionsFlags): Promise<readonly Change[]> {
  return [
    { permissions: await readPermissions(open, flags, 'append'), appends: () => true },
    { permissions: await readPermissions(open, flags, 'replace'), appends: () => false },
  ];
}

/** A title with indented lines below it; nothing without lines. */
export function group(title: string, lines: readonly string[], indent = '   '): readonly string[] {
  return lines.length === 0 ? [] : [`${title}:`, ...lines.map((line) => line && indent + line)];
}

export function datacentersText(datacenters: readonly string[] | null | undefined): string {
  return `Datacenters: ${(datacenters ?? []).join(', ') || 'all'}`;
}

export function permissionsLines(permissions: Permissions, indent = ''): readonly string[] {
  const link = ({ ID, Name }: Link): string => `${ID} - ${Name}`;
  const sections = {
    Policies: permissions.Policies?.map(link),
    Roles: permissions.Roles?.map(link),
    'Service Identities': permissions.ServiceIdentities?.map(
      ({ ServiceName, Datacenters }) => `${ServiceName} (${datacentersText(Datacenters)})`,
    ),
    'Node Identities': permissions.NodeIdentities?.map(
      ({ NodeName, Datacenter }) => `${NodeName} (Datacenter: ${Datacenter})`,
    ),
    'Templated Policies': permissions.TemplatedPolicies?.flatMap(
      ({ TemplateName, TemplateVariables, Datacenters }) => [
        TemplateName,
        ...(variableOf(TemplateVariables) === '' ? [] : [`   Name: ${variableOf(TemplateVariables)}`]),
        `   ${datacentersText(Datacenters)}`,
      ],
    ),
  };
  return Object.entries(sections)
    .flatMap(([title, lines = []]) => group(title, lines))
    .map((line) => indent + line);
}
