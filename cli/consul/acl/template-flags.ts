import type { Option } from 'commander';
import { isBody, parsePolicySyntax } from '../../../compat/acl/policy-syntax.ts';
import type { HclBody } from '../../../compat/config/hcl.ts';
import { CommandFailure, Misuse } from '../../../compat/client/failure.ts';
import { listFlag, textFlag } from '../../../compat/client/flags.ts';
import { readDataSource } from '../data-source.ts';
import type { Variables } from './json.ts';

export interface TemplatedPolicy {
  readonly TemplateName: string;
  readonly TemplateVariables?: Variables | null;
  readonly Datacenters?: readonly string[] | null;
}

/** `-templated-policy` and `-templated-policy-file`, after a prefix such as `append-`. */
export function templateFlags(prefix: string, effect: string): readonly Option[] {
  return [
    textFlag(`${prefix}templated-policy`, 'name', `${effect} a built-in template, such as builtin/dns.`),
    textFlag(
      `${prefix}templated-policy-file`,
      'path',
      `${effect} the templated policies of a file in HCL or JSON.`,
    ),
  ];
}

export function variableFlag(): Option {
  return listFlag('var', 'name:value', 'A variable of the template, such as name:web.');
}

/** Undefined: neither a template nor a file is named. */
export function readTemplatedPolicies(
  template = '',
  file = '',
  variables: readonly string[] = [],
): readonly TemplatedPolicy[] | undefined {
  if (template === '' && file === '') return undefined;
  const Name = variables.map(valueOfVariable).at(-1);
  const named = { TemplateName: template, ...(Name === undefined ? {} : { TemplateVariables: { Name } }) };
  return [...(template === '' ? [] : [named]), ...(file === '' ? [] : readFile(file))];
}

function valueOfVariable(text: string): string {
  const [name = '', value, more] = text.split(':');
  if (name.toLowerCase() === 'name' && value !== undefined && more === undefined) return value;
  throw new Misuse(
    `Malformed -var argument: ${JSON.stringify(text)}. It is name:value, and the name is "name"`,
  );
}

function readFile(path: string): readonly TemplatedPolicy[] {
  const parsed = parsePolicySyntax(readDataSource(`@${path}`).toString());
  if (!parsed.ok) throw new CommandFailure(`Failed to parse ${path}: ${parsed.error}`);
  const found = linksIn(parsed.value.body, []);
  if (found.length > 0) return found;
  throw new CommandFailure(
    `${path} has no block such as: TemplatedPolicy "builtin/service" { Name = "web" }`,
  );
}

/** The blocks `TemplatedPolicy "template" {…}`, whose two keys may also be nested. `outer`: the keys around `body`. */
function linksIn(body: HclBody, outer: readonly string[]): readonly TemplatedPolicy[] {
  return body.items.flatMap(({ keys, value }) => {
    const path = [...outer, ...keys.map(({ text }) => text)];
    const [block, TemplateName] = path;
    if (block !== 'TemplatedPolicy') return [];
    return [value]
      .flat()
      .filter(isBody)
      .flatMap((inner) => {
        if (TemplateName === undefined) return linksIn(inner, path);
        const Name = inner.items.findLast((item) => item.keys[0]?.text.toLowerCase() === 'name')?.value;
        return { TemplateName, ...(typeof Name === 'string' ? { TemplateVariables: { Name } } : {}) };
      });
  });
}
