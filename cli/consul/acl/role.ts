import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../../compat/client/flags.ts';
import type { Api } from '../../../compat/client/api.ts';
import { jsonOf } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { fullId, idOfName, roles } from './ids.ts';
import { asStruct } from './json.ts';
import {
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
import { fieldLines, metaFields, type Indexes } from './text.ts';

interface Role extends Indexes, Permissions {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  readonly Hash: string;
}

interface RoleFlags {
  readonly id?: string;
  readonly name?: string;
  readonly description?: string;
  readonly meta?: boolean;
  readonly noMerge?: boolean;
}

const metaFlag = () => boolFlag('meta', 'Show the hash and the indexes too.');
const idFlag = () => textFlag('id', 'id', 'The role, by its id or the beginning of it.');
const nameFlag = () => textFlag('name', 'name', 'Its name.');
const descriptionFlag = () => textFlag('description', 'text', 'What it is for.');

export function addRole(acl: Command): void {
  const role = addGroup(acl, 'role', 'Manage roles');
  addConsulCommand<RoleFlags & PermissionsFlags>(role, 'create', {
    summary: 'Create a role',
    description: 'Creates a role: permissions that tokens can have together.',
    asks: 'datacenter',
    flags: [nameFlag(), descriptionFlag(), metaFlag(), ...permissionsFlags(false)],
    run: async ({ flags, api }) => {
      if ((flags.name ?? '') === '') throw new Misuse("Missing required '-name' flag");
      const permissions = await readNewPermissions(
        api,
        flags,
        'Cannot create a role without specifying -policy-name, -policy-id, -service-identity, -node-identity, -templated-policy-file or -templated-policy at least once',
      );
      const created = await during(
        'Failed to create new role',
        api().json<Role>('PUT', '/v1/acl/role', {
          body: { Name: flags.name, Description: flags.description ?? '', ...permissions },
        }),
      );
      return { text: shownRole(created, flags.meta), json: asStruct('role', created) };
    },
  });
  addConsulCommand<RoleFlags>(role, 'list', {
    summary: 'List all roles',
    description: 'Lists all roles.',
    asks: 'datacenter',
    flags: [metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the role list',
        api().json<readonly Role[]>('GET', roles.path),
      );
      const text = all
        .flatMap((each) => [
          `${each.Name}:`,
          ...fieldLines(
            [
              ['ID', each.ID],
              ['Description', each.Description],
              ...(flags.meta === true ? metaFields(each) : []),
            ],
            14,
            '   ',
          ),
          ...permissionsLines(each, '   '),
        ])
        .join('\n');
      return { text: all.length === 0 ? undefined : `${text}\n`, json: asStruct('role', all) };
    },
  });
  addConsulCommand<RoleFlags>(role, 'read', {
    summary: 'Show a role',
    description: 'Shows a role.',
    asks: 'datacenter',
    flags: [idFlag(), nameFlag(), metaFlag()],
    run: async ({ flags: { id = '', name = '', meta }, api }) => {
      if (id === '' && name === '') throw new Misuse('Must specify either the -id or -name parameters');
      const found = id === '' ? await readByName(api(), name) : await readById(api(), id);
      return { text: shownRole(found, meta), json: asStruct('role', found) };
    },
  });
  addConsulCommand<RoleFlags & PermissionsFlags>(role, 'update', {
    summary: 'Change a role',
    description:
      'Changes what the flags give, and adds permissions. With -no-merge everything else is emptied.',
    asks: 'datacenter',
    flags: [
      idFlag(),
      nameFlag(),
      descriptionFlag(),
      metaFlag(),
      boolFlag('no-merge', 'Empty what the flags do not give.'),
      ...permissionsFlags(false),
      ...templateUpdateFlags(),
    ],
    run: async ({ flags, api: open }) => {
      if ((flags.id ?? '') === '') {
        throw new Misuse('Cannot update a role without specifying the -id parameter');
      }
      const api = open();
      const before = await readById(api, flags.id ?? '');
      const kept: Partial<Role> = flags.noMerge === true ? {} : before;
      const permissions = updatedPermissions(kept, [
        { permissions: await readPermissions(open, flags), appends: () => true },
        ...(await readChanges(open, flags)),
      ]);
      const changed = await during(
        `Error updating role ${JSON.stringify(before.ID)}`,
        api.json<Role>('PUT', `/v1/acl/role/${before.ID}`, {
          body: {
            ID: before.ID,
            Name: flags.name || before.Name,
            Description: flags.description || (kept.Description ?? ''),
            ...permissions,
          },
        }),
      );
      return { text: shownRole(changed, flags.meta), json: asStruct('role', changed) };
    },
  });
  addConsulCommand<RoleFlags>(role, 'delete', {
    summary: 'Delete a role',
    description: 'Deletes a role. Tokens that have it lose its permissions.',
    asks: 'datacenter',
    flags: [idFlag(), nameFlag()],
    run: async ({ flags: { id = '', name = '' }, api: open }) => {
      if (id === '' && name === '') throw new Misuse('Must specify the -id or -name parameters');
      const api = open();
      const whole = await during(
        'Error determining role ID',
        id === '' ? idOfName(api, roles, name) : fullId(api, roles, id),
      );
      await during(
        `Error deleting role ${JSON.stringify(whole)}`,
        api.done('DELETE', `/v1/acl/role/${whole}`),
      );
      return { text: `Role ${JSON.stringify(whole)} deleted successfully`, json: { ID: whole } };
    },
  });
}

async function readById(api: Api, beginning: string): Promise<Role> {
  const id = await during('Error determining role ID', fullId(api, roles, beginning));
  return read(api, `/v1/acl/role/${id}`, `ID ${JSON.stringify(id)}`);
}

function readByName(api: Api, name: string): Promise<Role> {
  return read(api, `/v1/acl/role/name/${encodeURIComponent(name)}`, `name ${JSON.stringify(name)}`);
}

async function read(api: Api, path: string, named: string): Promise<Role> {
  const { status, body } = await during(`Error reading role with ${named}`, api.ask('GET', path));
  if (status === 404) throw new CommandFailure(`Role not found with ${named}`);
  if (status !== 200) {
    throw new CommandFailure(
      `Error reading role with ${named}: Unexpected response code: ${status} (${body.toString()})`,
    );
  }
  return jsonOf<Role>(body);
}

function shownRole(role: Role, meta = false): string {
  const fields = fieldLines(
    [
      ['ID', role.ID],
      ['Name', role.Name],
      ['Description', role.Description],
      ...(meta ? metaFields(role) : []),
    ],
    14,
  );
  return `${[...fields, ...permissionsLines(role)].join('\n')}\n`;
}
