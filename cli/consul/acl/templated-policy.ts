import type { Command } from 'commander';
import { Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { asStruct, variableOf } from './json.ts';
import { shownPolicy, type Policy } from './policy.ts';
import { readTemplatedPolicies, variableFlag } from './template-flags.ts';
import { fieldLines } from './text.ts';

interface Template {
  readonly TemplateName: string;
  readonly Schema: string;
  readonly Template: string;
  readonly Description: string;
}

interface TemplateFlags {
  readonly file?: string;
  readonly meta?: boolean;
  readonly name?: string;
  readonly var?: readonly string[];
}

const nameFlag = () => textFlag('name', 'name', 'The template, such as builtin/service.');

export function addTemplatedPolicy(acl: Command): void {
  const group = addGroup(acl, 'templated-policy', 'Show the built-in policy templates');
  addConsulCommand<object>(group, 'list', {
    summary: 'List all templates',
    description: 'Lists the names of all templates.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const all = await during(
        'Failed to retrieve the templated policies list',
        api().json<Readonly<Record<string, Template>>>('GET', '/v1/acl/templated-policies'),
      );
      return { text: `${Object.keys(all).toSorted().join('\n')}\n`, json: all };
    },
  });
  addConsulCommand<TemplateFlags>(group, 'read', {
    summary: 'Show a template',
    description: 'Shows a template and its variables.',
    asks: 'datacenter',
    flags: [nameFlag(), boolFlag('meta', 'Show its schema and its rules too.')],
    run: async ({ flags: { name = '', meta }, api }) => {
      if (name === '') throw new Misuse('Must specify the -name parameter');
      const found = await during(
        `Error reading templated policy ${JSON.stringify(name)}`,
        api().json<Template>('GET', `/v1/acl/templated-policy/name/${encodeURI(name)}`),
      );
      return { text: shownTemplate(found, meta), json: found };
    },
  });
  addConsulCommand<TemplateFlags>(group, 'preview', {
    summary: 'Show the policy that a template stands for',
    description: 'Shows the policy that a template stands for with the given variables.',
    asks: 'datacenter',
    flags: [
      nameFlag(),
      textFlag('file', 'path', 'A file in HCL or JSON with one templated policy.'),
      variableFlag(),
    ],
    run: async ({ flags, api }) => {
      if (!flags.name && !flags.file)
        throw new Misuse('Cannot preview a templated policy without specifying -name or -file');
      const [only, ...more] = readTemplatedPolicies(flags.name, flags.file, flags.var) ?? [];
      if (only === undefined || more.length > 0)
        throw new Misuse('Can only preview a single templated policy at a time.');
      const policy = await during(
        'Failed to generate the templated policy preview',
        api().json<Policy>('POST', `/v1/acl/templated-policy/preview/${encodeURI(only.TemplateName)}`, {
          body: { Name: variableOf(only.TemplateVariables) },
        }),
      );
      return { text: shownPolicy(policy), json: asStruct('policy', policy) };
    },
  });
}

/** What the variable of a template names, and an example. */
const variables: Readonly<Record<string, readonly [meaning: string, example: string]>> = {
  'builtin/service': ['The name of the service', 'api'],
  'builtin/node': ['The node name', 'node-1'],
  'builtin/api-gateway': ['The api gateway service name', 'api-gateway'],
};

function shownTemplate(
  { TemplateName, Description, Schema, Template: rules }: Template,
  meta = false,
): string {
  const [meaning, example] = variables[TemplateName] ?? ['The name', 'web'];
  const usage = `\tconsul acl token create -templated-policy ${TemplateName}`;
  const lines = [
    ...fieldLines(
      [
        ['Name', TemplateName],
        ['Description', Description],
      ],
      17,
    ),
    ...(Schema === ''
      ? ['Input variables: None', 'Example usage:', usage]
      : [
          'Input variables:',
          `\tName: String - Required - ${meaning}.`,
          'Example usage:',
          `${usage} -var name:${example}`,
        ]),
    ...(meta && Schema !== '' ? ['Schema:', Schema, ''] : []),
    ...(meta ? ['Raw Template:', rules] : []),
  ];
  return `${lines.join('\n')}\n`;
}
