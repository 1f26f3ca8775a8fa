import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, pairsFlag, textFlag } from '../../../compat/client/flags.ts';
import { jsonOf, type Api } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { fullId, rules } from './ids.ts';
import { asStruct, variableOf, type Variables } from './json.ts';
import { fieldLines, metaFields, type Field, type Indexes } from './text.ts';

interface BindingRule extends Indexes {
  readonly ID: string;
  readonly Description: string;
  readonly AuthMethod: string;
  readonly Selector: string;
  readonly BindType: string;
  readonly BindName: string;
  readonly BindVars?: Variables | null;
}

interface RuleFlags {
  readonly bindName?: string;
  readonly bindType?: string;
  readonly bindVars?: Readonly<Record<string, string>>;
  readonly description?: string;
  readonly id?: string;
  readonly meta?: boolean;
  readonly method?: string;
  readonly noMerge?: boolean;
  readonly selector?: string;
}

const metaFlag = () => boolFlag('meta', 'Show the indexes too.');
const idFlag = () => textFlag('id', 'id', 'The rule, by its id or the beginning of it.');
const settingFlags = () => [
  textFlag(
    'bind-name',
    'name',
    'Name of what the token gets; it may hold parts of the identity, as in web-${value.team}.',
  ),
  textFlag('bind-type', 'type', 'What the token gets: service, node, role, policy or templated-policy.'),
  pairsFlag('bind-vars', 'A variable of the templated policy, such as name=${value.team}.'),
  textFlag('description', 'text', 'What it is for.'),
  metaFlag(),
  textFlag('selector', 'expression', 'Which identities it is for. Default: all.'),
];

export function addBindingRule(acl: Command): void {
  const rule = addGroup(acl, 'binding-rule', 'Manage which permissions an identity gets');
  addConsulCommand<RuleFlags>(rule, 'create', {
    summary: 'Create a binding rule',
    description: 'Creates a rule that says which permissions a token of an auth method has.',
    asks: 'datacenter',
    flags: [textFlag('method', 'name', 'The auth method.'), ...settingFlags()],
    run: async ({ flags, api }) => {
      const { method = '', bindType = 'service', bindName = '' } = flags;
      if (method === '') throw new Misuse("Missing required '-method' flag");
      if (bindType === '') throw new Misuse("Missing required '-bind-type' flag");
      if (bindName === '') throw new Misuse("Missing required '-bind-name' flag");
      const created = await during(
        'Failed to create new binding rule',
        api().json<BindingRule>('PUT', '/v1/acl/binding-rule', {
          body: {
            AuthMethod: method,
            BindType: bindType,
            BindName: bindName,
            BindVars: bindVarsOf(flags, bindType),
            Description: flags.description ?? '',
            Selector: flags.selector ?? '',
          },
        }),
      );
      return { text: shownRule(created, flags.meta), json: asStruct('rule', created) };
    },
  });
  addConsulCommand<RuleFlags>(rule, 'list', {
    summary: 'List binding rules',
    description: 'Lists all binding rules, or those of one auth method.',
    asks: 'datacenter',
    flags: [textFlag('method', 'name', 'Only the rules of this auth method.'), metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the binding rule list',
        api().json<readonly BindingRule[]>('GET', rules.path, { query: { authmethod: flags.method } }),
      );
      const text = all
        .flatMap((each) => [`${each.ID}:`, ...fieldLines(fieldsOf(each, flags.meta, 6), 14, '   ')])
        .join('\n');
      return { text: all.length === 0 ? undefined : `${text}\n`, json: asStruct('rule', all) };
    },
  });
  addConsulCommand<RuleFlags>(rule, 'read', {
    summary: 'Show a binding rule',
    description: 'Shows a binding rule.',
    asks: 'datacenter',
    flags: [idFlag(), metaFlag()],
    run: async ({ flags, api: open }) => {
      const found = await readRule(open, flags.id, 'Must specify the -id parameter.');
      return { text: shownRule(found, flags.meta), json: asStruct('rule', found) };
    },
  });
  addConsulCommand<RuleFlags>(rule, 'update', {
    summary: 'Change a binding rule',
    description: 'Changes what the flags give. With -no-merge everything else is emptied.',
    asks: 'datacenter',
    flags: [idFlag(), ...settingFlags(), boolFlag('no-merge', 'Empty what the flags do not give.')],
    run: async ({ flags, api: open }) => {
      const before = await readRule(
        open,
        flags.id,
        'Cannot update a binding rule without specifying the -id parameter',
      );
      const empty = { Description: '', Selector: '', BindType: 'service', BindName: '', BindVars: null };
      const kept = flags.noMerge === true ? empty : before;
      const [BindType, BindName] = [flags.bindType || kept.BindType, flags.bindName || kept.BindName];
      if (BindName === '') throw new Misuse("Missing required '-bind-name' flag");
      const BindVars =
        bindVarsOf(flags, BindType) ?? (BindType === 'templated-policy' ? kept.BindVars : undefined);
      const changed = await during(
        `Error updating binding rule ${JSON.stringify(before.ID)}`,
        open().json<BindingRule>('PUT', `/v1/acl/binding-rule/${before.ID}`, {
          body: {
            ID: before.ID,
            AuthMethod: before.AuthMethod,
            Description: flags.description || kept.Description,
            Selector: flags.selector ?? kept.Selector,
            BindType,
            BindName,
            BindVars,
          },
        }),
      );
      return { text: shownRule(changed, flags.meta), json: asStruct('rule', changed) };
    },
  });
  addConsulCommand<RuleFlags>(rule, 'delete', {
    summary: 'Delete a binding rule',
    description: 'Deletes a binding rule. Tokens keep the permissions that they got by it.',
    asks: 'datacenter',
    flags: [idFlag()],
    run: async ({ flags, api: open }) => {
      const id = await idOf(open, flags.id, 'Must specify the -id parameter');
      await during(
        `Error deleting binding rule ${JSON.stringify(id)}`,
        open().done('DELETE', `/v1/acl/binding-rule/${id}`),
      );
      return { text: `Binding rule ${JSON.stringify(id)} deleted successfully`, json: { ID: id } };
    },
  });
}

function bindVarsOf({ bindVars }: RuleFlags, bindType: string): Variables | undefined {
  if (bindVars === undefined) return undefined;
  if (bindType !== 'templated-policy')
    throw new Misuse('Cannot specify -bind-vars when -bind-type is not templated-policy');
  const unknown = Object.keys(bindVars).find((name) => name.toLowerCase() !== 'name');
  if (unknown !== undefined)
    throw new Misuse(`-bind-vars: templates have no variable "${unknown}", only "name"`);
  return { Name: Object.values(bindVars).at(-1) ?? '' };
}

async function idOf(open: () => Api, id = '', missing = ''): Promise<string> {
  if (id === '') throw new Misuse(missing);
  return during('Error determining binding rule ID', fullId(open(), rules, id));
}

async function readRule(open: () => Api, given: string | undefined, missing: string): Promise<BindingRule> {
  const id = await idOf(open, given, missing);
  const what = `Error reading binding rule ${JSON.stringify(id)}`;
  const { status, body } = await during(what, open().ask('GET', `/v1/acl/binding-rule/${id}`));
  if (status === 404) throw new CommandFailure(`Binding rule not found with ID ${JSON.stringify(id)}`);
  if (status !== 200)
    throw new CommandFailure(`${what}: Unexpected response code: ${status} (${body.toString()})`);
  return jsonOf<BindingRule>(body);
}

function fieldsOf(rule: BindingRule, meta = false, variableIndent = 5): readonly Field[] {
  const variable = variableOf(rule.BindVars);
  return [
    ['AuthMethod', rule.AuthMethod],
    ['Description', rule.Description],
    ['BindType', rule.BindType],
    ['BindName', rule.BindName],
    ...(variable === '' ? [] : [['BindVars', `\n${' '.repeat(variableIndent)}- Name: ${variable}`] as const]),
    ['Selector', rule.Selector],
    ...(meta ? metaFields(rule) : []),
  ];
}

function shownRule(rule: BindingRule, meta = false): string {
  return `${fieldLines([['ID', rule.ID], ...fieldsOf(rule, meta)], 14).join('\n')}\n`;
}
