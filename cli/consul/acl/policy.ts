import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, listFlag, textFlag } from '../../../compat/client/flags.ts';
import { jsonOf, type Api } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { fullId, policies, tokens } from './ids.ts';
import { asStruct } from './json.ts';
import { fieldLines, metaFields, type Indexes } from './text.ts';

export interface Policy extends Indexes {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  readonly Datacenters?: readonly string[] | null;
  readonly Rules?: string;
  readonly Hash: string;
}

interface Named {
  readonly id?: string;
  readonly name?: string;
}

interface Written {
  readonly description?: string;
  readonly fromToken?: string;
  readonly meta?: boolean;
  readonly rules?: string;
  readonly tokenSecret?: boolean;
  readonly validDatacenter?: readonly string[];
}

const metaFlag = () => boolFlag('meta', 'Show the hash and the indexes too.');
const namedFlags = () => [
  textFlag('id', 'id', 'The policy, by its id or the beginning of it.'),
  textFlag('name', 'name', 'The policy, by its name.'),
];
const writtenFlags = () => [
  textFlag('description', 'text', 'What it is for.'),
  metaFlag(),
  textFlag('rules', 'rules', 'Its rules; @file reads them from a file, - from stdin.'),
  listFlag('valid-datacenter', 'name', 'A datacenter where it is valid. Default: everywhere.'),
];

export function addPolicy(acl: Command): void {
  const policy = addGroup(acl, 'policy', 'Manage policies');
  addConsulCommand<Written & Named>(policy, 'create', {
    summary: 'Create a policy',
    description: 'Creates a policy.',
    asks: 'datacenter',
    flags: [
      textFlag('name', 'name', 'Its name.'),
      ...writtenFlags(),
      textFlag('from-token', 'id', 'Take the rules of this legacy token, and translate them.'),
      boolFlag('token-secret', 'The id in -from-token is the secret of the token.'),
    ],
    after:
      'Example:\n  $ grapevine acl policy create -name=app -rules=\'key_prefix "app/" { policy = "read" }\'',
    run: async ({ flags, api: open }) => {
      if ((flags.name ?? '') === '') throw new Misuse("Missing required '-name' flag");
      if (flags.fromToken !== undefined && flags.rules !== undefined) {
        throw new Misuse('Cannot specify both -rules and -from-token');
      }
      const api = open();
      const rules = await during(
        'Error loading rules',
        flags.fromToken === undefined
          ? Promise.resolve(flags.rules ?? '').then((text) => readDataSource(text).toString())
          : rulesOfToken(api, flags.fromToken, flags.tokenSecret === true),
      );
      const created = await during(
        'Failed to create new policy',
        api.json<Policy>('PUT', '/v1/acl/policy', {
          body: {
            Name: flags.name,
            Description: flags.description ?? '',
            Datacenters: flags.validDatacenter,
            Rules: rules,
          },
        }),
      );
      return { text: shownPolicy(created, flags.meta), json: asStruct('policy', created) };
    },
  });
  addConsulCommand<{ readonly meta?: boolean }>(policy, 'list', {
    summary: 'List all policies',
    description: 'Lists all policies.',
    asks: 'datacenter',
    flags: [metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the policy list',
        api().json<readonly Policy[]>('GET', policies.path),
      );
      const text = all
        .flatMap((each) => [
          `${each.Name}:`,
          ...fieldLines(
            [
              ['ID', each.ID],
              ['Description', each.Description],
              ['Datacenters', (each.Datacenters ?? []).join(', ')],
              ...(flags.meta === true ? metaFields(each) : []),
            ],
            14,
            '   ',
          ),
        ])
        .join('\n');
      return { text: `${text}\n`, json: asStruct('listedPolicy', all) };
    },
  });
  addConsulCommand<Named & { readonly meta?: boolean }>(policy, 'read', {
    summary: 'Show a policy',
    description: 'Shows a policy with its rules.',
    asks: 'datacenter',
    flags: [...namedFlags(), metaFlag()],
    run: async ({ flags, api: open }) => {
      const found = await readPolicy(open, flags);
      return { text: shownPolicy(found, flags.meta), json: asStruct('policy', found) };
    },
  });
  addConsulCommand<Named & Written & { readonly noMerge?: boolean }>(policy, 'update', {
    summary: 'Change a policy',
    description:
      'Changes what the flags give. With -no-merge everything else is emptied. With -id, -name renames it.',
    asks: 'datacenter',
    flags: [...namedFlags(), ...writtenFlags(), boolFlag('no-merge', 'Empty what the flags do not give.')],
    run: async ({ flags, api: open }) => {
      const rules =
        flags.rules === undefined
          ? undefined
          : readDataSource(flags.rules, 'Error loading rules: ').toString();
      const id = await idOf(open, flags);
      const api = open();
      const before = await during(
        `Error reading policy ${JSON.stringify(id)}`,
        api.json<Policy>('GET', `/v1/acl/policy/${id}`),
      );
      const keep = flags.noMerge !== true;
      const changed = await during(
        `Error updating policy ${JSON.stringify(id)}`,
        api.json<Policy>('PUT', `/v1/acl/policy/${id}`, {
          body: {
            ID: id,
            Name: flags.name ?? before.Name,
            Description: flags.description ?? (keep ? before.Description : ''),
            Datacenters: flags.validDatacenter ?? (keep ? before.Datacenters : undefined),
            Rules: rules ?? (keep ? before.Rules : ''),
          },
        }),
      );
      return { text: shownPolicy(changed, flags.meta), json: asStruct('policy', changed) };
    },
  });
  addConsulCommand<Named>(policy, 'delete', {
    summary: 'Delete a policy',
    description: 'Deletes a policy. Tokens that have it lose its permissions.',
    asks: 'datacenter',
    flags: namedFlags(),
    run: async ({ flags, api: open }) => {
      const id = await idOf(open, flags);
      await during(
        `Error deleting policy ${JSON.stringify(id)}`,
        open().done('DELETE', `/v1/acl/policy/${id}`),
      );
      return { text: `Policy ${JSON.stringify(id)} deleted successfully`, json: { ID: id } };
    },
  });
}

async function idOf(open: () => Api, { id = '', name = '' }: Named): Promise<string> {
  if (id === '' && name === '') throw new Misuse('Must specify either the -id or -name parameters');
  return during(
    'Error determining policy ID',
    id === '' ? idOfName(open(), name) : fullId(open(), policies, id),
  );
}

/** Names are compared without case. */
async function idOfName(api: Api, name: string): Promise<string> {
  const { status, body } = await api.ask('GET', `/v1/acl/policy/name/${encodeURI(name)}`);
  if (status === 200) return jsonOf<Policy>(body).ID;
  if (status === 404) throw new CommandFailure(`No such policy with name: ${name}`);
  throw new CommandFailure(
    `Failed to find policy with name ${name}: Unexpected response code: ${status} (${body.toString()})`,
  );
}

async function readPolicy(open: () => Api, flags: Named): Promise<Policy> {
  const id = await idOf(open, flags);
  return during(`Error reading policy "id:${id}"`, open().json<Policy>('GET', `/v1/acl/policy/${id}`));
}

/** The rules of a legacy token, in the present language. */
export async function rulesOfToken(api: Api, id: string, isSecret: boolean): Promise<string> {
  const accessor = isSecret
    ? (await api.withToken(id).json<{ readonly AccessorID: string }>('GET', '/v1/acl/token/self')).AccessorID
    : await fullId(api, tokens, id);
  return (await api.done('GET', `/v1/acl/rules/translate/${accessor}`)).toString();
}

export function shownPolicy(policy: Policy, meta = false): string {
  const fields = fieldLines(
    [
      ['ID', policy.ID],
      ['Name', policy.Name],
      ['Description', policy.Description],
      ['Datacenters', (policy.Datacenters ?? []).join(', ')],
      ...(meta ? metaFields(policy) : []),
    ],
    14,
  );
  return [...fields, 'Rules:', policy.Rules ?? ''].join('\n');
}
