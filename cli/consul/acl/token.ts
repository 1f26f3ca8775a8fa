import type { Command } from 'commander';
import { nsPerMs, formatGoDuration } from '../../../compat/wire/go-duration.ts';
import { Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, durationFlag, textFlag } from '../../../compat/client/flags.ts';
import type { Api } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { expandedLines, type Expansion } from './expanded-token.ts';
import { fullId, tokens } from './ids.ts';
import { asStruct } from './json.ts';
import {
  linkFlags,
  readChanges,
  readNewPermissions,
  readPermissions,
  permissionsFlags,
  permissionsLines,
  templateUpdateFlags,
  updatedPermissions,
  type Permissions,
  type PermissionsFlags,
} from './links.ts';
import { fieldLines, metaFields, shownTime, type Field, type Indexes } from './text.ts';

interface Token extends Indexes, Permissions {
  readonly AccessorID: string;
  readonly SecretID?: string;
  readonly Description: string;
  readonly Local: boolean;
  readonly AuthMethod?: string;
  readonly CreateTime: string;
  readonly ExpirationTime?: string | null;
  readonly Hash: string;
  readonly Rules?: string;
}

interface TokenFlags {
  readonly accessorId?: string;
  readonly id?: string;
  readonly description?: string;
  readonly meta?: boolean;
}

const metaFlag = () => boolFlag('meta', 'Show the hash and the indexes too.');
/** Consul calls it `-accessor-id` since 1.12, and takes both. */
const idFlags = () => [
  textFlag('accessor-id', 'id', 'The token, by its accessor id or the beginning of it.'),
  textFlag('id', 'id', 'The same.'),
];
const descriptionFlag = () => textFlag('description', 'text', 'What it is for.');

export function addToken(acl: Command): void {
  const token = addGroup(acl, 'token', 'Manage tokens');
  addConsulCommand<TokenFlags & PermissionsFlags & CreateFlags>(token, 'create', {
    summary: 'Create a token',
    description: 'Creates a token with the given permissions, and shows its secret.',
    asks: 'datacenter',
    flags: [
      textFlag('accessor', 'id', 'Its accessor id. Default: a random one.'),
      descriptionFlag(),
      durationFlag('expires-ttl', 'How long it is valid.'),
      boolFlag('local', 'Valid in this datacenter only.'),
      metaFlag(),
      ...permissionsFlags(true),
      textFlag('secret', 'id', 'Its secret. Default: a random one.'),
    ],
    run: async ({ flags, api }) => {
      const permissions = await readNewPermissions(
        api,
        flags,
        'Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, -service-identity, -node-identity, -templated-policy, or -templated-policy-file at least once',
      );
      const created = await during(
        'Failed to create new token',
        api().json<Token>('PUT', '/v1/acl/token', {
          body: {
            AccessorID: flags.accessor,
            SecretID: flags.secret,
            Description: flags.description ?? '',
            Local: flags.local === true,
            ...(flags.expiresTtl === undefined
              ? {}
              : { ExpirationTTL: formatGoDuration(flags.expiresTtl * nsPerMs) }),
            ...permissions,
          },
        }),
      );
      return { text: shownToken(created, flags.meta), json: asStruct('token', created) };
    },
  });
  addConsulCommand<TokenFlags>(token, 'list', {
    summary: 'List all tokens',
    description: 'Lists all tokens. Their secrets are shown to a token with acl:write.',
    asks: 'datacenter',
    flags: [metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the token list',
        api().json<readonly Token[]>('GET', tokens.path),
      );
      const text = all.map((each) => shownToken(each, flags.meta)).join('\n');
      return { text: all.length === 0 ? undefined : text, json: asStruct('token', all) };
    },
  });
  addConsulCommand<TokenFlags & { readonly self?: boolean; readonly expanded?: boolean }>(token, 'read', {
    summary: 'Show a token',
    description: 'Shows a token, or the one that is sent with the request.',
    asks: 'datacenter',
    flags: [
      ...idFlags(),
      boolFlag('expanded', 'Show the rules of its policies, identities and roles.'),
      metaFlag(),
      boolFlag('self', 'The token that is sent with the request.'),
    ],
    run: async ({ flags, api: open }) => {
      const missing = 'Must specify the -accessor-id parameter';
      if (flags.expanded === true) {
        if (flags.self === true)
          throw new Misuse(
            'Cannot use both -expanded and -self. Instead, use -expanded and -accessor-id=<accessor id>.',
          );
        const whole = await readToken(open, idIn(flags), missing, { expanded: 'true' });
        return {
          text: shownToken(whole, flags.meta, expandedLines(whole)),
          json: asStruct('expandedToken', whole),
        };
      }
      const found =
        flags.self === true
          ? await during('Error reading token', open().json<Token>('GET', '/v1/acl/token/self'))
          : await readToken(open, idIn(flags), missing);
      return { text: shownToken(found, flags.meta), json: asStruct('token', found) };
    },
  });
  addConsulCommand<TokenFlags>(token, 'clone', {
    summary: 'Create a token with the permissions of another',
    description: 'Creates a token with the permissions of another one.',
    asks: 'datacenter',
    flags: [...idFlags(), descriptionFlag()],
    run: async ({ flags, api: open }) => {
      const id = await accessorOf(
        open,
        idIn(flags),
        'Cannot update a token without specifying the -accessor-id parameter',
      );
      const created = await during(
        'Error cloning token',
        open().json<Token>('PUT', `/v1/acl/token/${id}/clone`, {
          body: { Description: flags.description ?? '' },
        }),
      );
      return { text: shownToken(created), json: asStruct('token', created) };
    },
  });
  addConsulCommand<TokenFlags & PermissionsFlags & UpdateFlags>(token, 'update', {
    summary: 'Change a token',
    description:
      'Changes what the flags name, and keeps the rest. -policy-name replaces all its policies, -append-policy-name adds\n' +
      'one; the same holds for roles and identities.',
    asks: 'datacenter',
    flags: [
      ...idFlags(),
      descriptionFlag(),
      boolFlag('merge-node-identities', 'Keep its node identities.'),
      boolFlag('merge-policies', 'Keep its policies.'),
      boolFlag('merge-roles', 'Keep its roles.'),
      boolFlag('merge-service-identities', 'Keep its service identities.'),
      metaFlag(),
      ...permissionsFlags(true),
      ...linkFlags('append-', 'Add', true),
      ...templateUpdateFlags(),
      boolFlag('upgrade-legacy', 'Give a legacy token these permissions in place of its rules.'),
    ],
    run: async ({ flags, api: open }) => {
      const before = await readToken(
        open,
        idIn(flags),
        'Cannot update a token without specifying the -accessor-id parameter',
      );
      if (flags.upgradeLegacy === true && (before.Rules ?? '') === '') {
        throw new Misuse("Can't use -upgrade-legacy on a non-legacy token");
      }
      const merges: Partial<Record<keyof Permissions, boolean | undefined>> = {
        Policies: flags.mergePolicies,
        Roles: flags.mergeRoles,
        ServiceIdentities: flags.mergeServiceIdentities,
        NodeIdentities: flags.mergeNodeIdentities,
      };
      const permissions = updatedPermissions(before, [
        { permissions: await readPermissions(open, flags), appends: (kind) => merges[kind] === true },
        ...(await readChanges(open, flags)),
      ]);
      const changed = await during(
        `Failed to update token ${before.AccessorID}`,
        open().json<Token>('PUT', `/v1/acl/token/${before.AccessorID}`, {
          body: {
            ...before,
            ...permissions,
            Rules: flags.upgradeLegacy === true ? undefined : before.Rules,
            Description: flags.description || before.Description,
          },
        }),
      );
      return { text: shownToken(changed, flags.meta), json: asStruct('token', changed) };
    },
  });
  addConsulCommand<TokenFlags>(token, 'delete', {
    summary: 'Delete a token',
    description: 'Deletes a token. Nobody can use it from then on.',
    asks: 'datacenter',
    flags: [...idFlags()],
    run: async ({ flags, api: open }) => {
      const id = await accessorOf(open, idIn(flags), 'Must specify the -accessor-id parameter');
      await during(
        `Error deleting token ${JSON.stringify(id)}`,
        open().done('DELETE', `/v1/acl/token/${id}`),
      );
      return { text: `Token ${JSON.stringify(id)} deleted successfully`, json: { AccessorID: id } };
    },
  });
}

function idIn({ accessorId, id }: TokenFlags): string | undefined {
  return accessorId ?? id;
}

interface CreateFlags {
  readonly accessor?: string;
  /** In milliseconds. */
  readonly expiresTtl?: number;
  readonly local?: boolean;
  readonly secret?: string;
}

interface UpdateFlags {
  readonly mergeNodeIdentities?: boolean;
  readonly mergePolicies?: boolean;
  readonly mergeRoles?: boolean;
  readonly mergeServiceIdentities?: boolean;
  readonly upgradeLegacy?: boolean;
}

async function accessorOf(open: () => Api, id = '', missing = ''): Promise<string> {
  if (id === '') throw new Misuse(missing);
  return during('Error determining token ID', fullId(open(), tokens, id));
}

async function readToken(
  open: () => Api,
  id: string | undefined,
  missing: string,
  query: Readonly<Record<string, string>> = {},
): Promise<Token & Expansion> {
  const accessor = await accessorOf(open, id, missing);
  return during(
    `Error reading token ${JSON.stringify(accessor)}`,
    open().json<Token & Expansion>('GET', `/v1/acl/token/${accessor}`, { query }),
  );
}

export function shownToken(token: Token, meta = false, links = permissionsLines(token)): string {
  const fields: readonly Field[] = [
    ['AccessorID', token.AccessorID],
    ['SecretID', token.SecretID ?? ''],
    ['Description', token.Description],
    ['Local', String(token.Local)],
    ...((token.AuthMethod ?? '') === ''
      ? []
      : [['Auth Method', `${token.AuthMethod} (Namespace: )`] as const]),
    ['Create Time', shownTime(token.CreateTime)],
    ...(token.ExpirationTime ? [['Expiration Time', shownTime(token.ExpirationTime)] as const] : []),
    ...(meta ? metaFields(token) : []),
  ];
  const rules = (token.Rules ?? '') === '' ? [] : ['Rules:', token.Rules ?? ''];
  return `${[...fieldLines(fields, 18), ...links, ...rules].join('\n')}\n`;
}
