import type { Command } from 'commander';
import { nsPerMs, formatGoDuration } from '../../../../compat/wire/go-duration.ts';
import { Misuse, during } from '../../shared/failure.ts';
import { boolFlag, durationFlag, textFlag } from '../../shared/flags.ts';
import type { Api } from '../api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { fullId, tokens } from './ids.ts';
import {
  hasRights,
  mergedRights,
  readRights,
  rightsFlags,
  rightsLines,
  type Rights,
  type RightsFlags,
} from './links.ts';
import { fieldLines, metaFields, shownTime, type Field, type Indexes } from './text.ts';

interface Token extends Indexes, Rights {
  readonly AccessorID: string;
  readonly SecretID?: string;
  readonly Description: string;
  readonly Local: boolean;
  readonly AuthMethod?: string;
  readonly CreateTime: string;
  readonly ExpirationTime?: string | null;
  readonly Hash: string;
  readonly Legacy?: boolean;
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
  addConsulCommand<TokenFlags & RightsFlags & CreateFlags>(token, 'create', {
    summary: 'Create a token',
    description: 'Creates a token with the given rights, and shows its secret.',
    asks: 'datacenter',
    flags: [
      textFlag('accessor', 'id', 'Its accessor id. Default: a random one.'),
      descriptionFlag(),
      durationFlag('expires-ttl', 'How long it is valid.'),
      boolFlag('local', 'Valid in this datacenter only.'),
      metaFlag(),
      ...rightsFlags(true),
      textFlag('secret', 'id', 'Its secret. Default: a random one.'),
    ],
    run: async ({ flags, api }) => {
      if (!hasRights(flags)) {
        throw new Misuse(
          'Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, -service-identity, or -node-identity at least once',
        );
      }
      const rights = await readRights(api, flags);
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
            ...rights,
          },
        }),
      );
      return { text: shownToken(created, flags.meta), json: created };
    },
  });
  addConsulCommand<TokenFlags>(token, 'list', {
    summary: 'List all tokens',
    description: 'Lists all tokens without their secrets.',
    asks: 'datacenter',
    flags: [metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the token list',
        api().json<readonly Token[]>('GET', tokens.path),
      );
      const text = all
        .map((each) => shownToken({ ...each, Legacy: each.Legacy ?? false }, flags.meta, true))
        .join('\n');
      return { text: all.length === 0 ? undefined : text, json: all };
    },
  });
  addConsulCommand<TokenFlags & { readonly self?: boolean }>(token, 'read', {
    summary: 'Show a token',
    description: 'Shows a token, or the one that is sent with the request.',
    asks: 'datacenter',
    flags: [...idFlags(), metaFlag(), boolFlag('self', 'The token that is sent with the request.')],
    run: async ({ flags, api: open }) => {
      const found =
        flags.self === true
          ? await during('Error reading token', open().json<Token>('GET', '/v1/acl/token/self'))
          : await readToken(open, idIn(flags), 'Must specify the -id parameter');
      return { text: shownToken(found, flags.meta), json: found };
    },
  });
  addConsulCommand<TokenFlags>(token, 'clone', {
    summary: 'Create a token with the rights of another',
    description: 'Creates a token with the rights of another one.',
    asks: 'datacenter',
    flags: [...idFlags(), descriptionFlag()],
    run: async ({ flags, api: open }) => {
      const id = await accessorOf(
        open,
        idIn(flags),
        'Cannot update a token without specifying the -id parameter',
      );
      const created = await during(
        'Error cloning token',
        open().json<Token>('PUT', `/v1/acl/token/${id}/clone`, {
          body: { Description: flags.description ?? '' },
        }),
      );
      return { text: shownToken(created), json: created };
    },
  });
  addConsulCommand<TokenFlags & RightsFlags & UpdateFlags>(token, 'update', {
    summary: 'Change a token',
    description:
      'Gives a token these rights in place of its own. With the -merge flags it keeps its own as well.',
    asks: 'datacenter',
    flags: [
      ...idFlags(),
      descriptionFlag(),
      boolFlag('merge-node-identities', 'Keep its node identities.'),
      boolFlag('merge-policies', 'Keep its policies.'),
      boolFlag('merge-roles', 'Keep its roles.'),
      boolFlag('merge-service-identities', 'Keep its service identities.'),
      metaFlag(),
      ...rightsFlags(true),
      boolFlag('upgrade-legacy', 'Give a legacy token these rights in place of its rules.'),
    ],
    run: async ({ flags, api: open }) => {
      const before = await readToken(
        open,
        idIn(flags),
        'Cannot update a token without specifying the -id parameter',
      );
      if (flags.upgradeLegacy === true && (before.Rules ?? '') === '') {
        throw new Misuse("Can't use -upgrade-legacy on a non-legacy token");
      }
      const given = await readRights(open, flags);
      const kept = mergedRights(before, given);
      const { Rules, TemplatedPolicies: _, ...others } = before;
      const changed = await during(
        `Failed to update token ${before.AccessorID}`,
        open().json<Token>('PUT', `/v1/acl/token/${before.AccessorID}`, {
          body: {
            ...others,
            ...given,
            ...(flags.upgradeLegacy === true ? {} : { Rules }),
            Description: flags.description ?? before.Description,
            Policies: (flags.mergePolicies === true ? kept : given).Policies,
            Roles: (flags.mergeRoles === true ? kept : given).Roles,
            ServiceIdentities: (flags.mergeServiceIdentities === true ? kept : given).ServiceIdentities,
            NodeIdentities: (flags.mergeNodeIdentities === true ? kept : given).NodeIdentities,
          },
        }),
      );
      return { text: shownToken(changed, flags.meta), json: changed };
    },
  });
  addConsulCommand<TokenFlags>(token, 'delete', {
    summary: 'Delete a token',
    description: 'Deletes a token. Nobody can use it from then on.',
    asks: 'datacenter',
    flags: [...idFlags()],
    run: async ({ flags, api: open }) => {
      const id = await accessorOf(open, idIn(flags), 'Must specify the -id parameter');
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

async function readToken(open: () => Api, id: string | undefined, missing: string): Promise<Token> {
  const accessor = await accessorOf(open, id, missing);
  return during(
    `Error reading token ${JSON.stringify(accessor)}`,
    open().json<Token>('GET', `/v1/acl/token/${accessor}`),
  );
}

export function shownToken(token: Token, meta = false, inList = false): string {
  const fields: readonly Field[] = [
    ['AccessorID', token.AccessorID],
    ...(inList ? [] : [['SecretID', token.SecretID ?? ''] as const]),
    ['Description', token.Description],
    ['Local', String(token.Local)],
    ...((token.AuthMethod ?? '') === '' ? [] : [['Auth Method', token.AuthMethod ?? ''] as const]),
    ['Create Time', shownTime(token.CreateTime)],
    ...(token.ExpirationTime ? [['Expiration Time', shownTime(token.ExpirationTime)] as const] : []),
    ...(inList ? [['Legacy', String(token.Legacy)] as const] : []),
    ...(meta ? metaFields(token) : []),
  ];
  const rules = (token.Rules ?? '') === '' ? [] : ['Rules:', token.Rules ?? ''];
  return `${[...fieldLines(fields, 18), ...rightsLines(token), ...rules].join('\n')}\n`;
}
