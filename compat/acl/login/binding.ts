import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { AclAuthMethod, AclBindingRule } from '../../../src/state/acl/values.ts';
import { compileFilter } from '../../filter/filter.ts';
import { parseInterpolated } from '../../prepared-query/interpolation.ts';
import { isIdentityName } from '../identities.ts';
import { templateProblem, templates } from '../templates.ts';
import type { Identity, LoginMethod } from './identity.ts';

const bindTypes = ['service', 'role', 'node', 'policy', 'templated-policy'] as const;
export type BindType = (typeof bindTypes)[number];

/** What a rule gives to somebody who has logged in. */
export interface Bound {
  readonly type: BindType;
  readonly name: string;
  /** The variable of a templated policy. */
  readonly variable: string;
}

/** What is wrong with a rule, whoever logs in; undefined: nothing. */
export function ruleProblem(rule: AclBindingRule, method: LoginMethod): string | undefined {
  const { bindType, bindName, bindVarsName, selector } = rule;
  if (bindType === '') return 'no BindType is set';
  if (!(bindTypes as readonly string[]).includes(bindType))
    return `unknown BindType ${JSON.stringify(bindType)}`;
  if (bindName === '') return 'no BindName is set';
  const selects = compileFilter(selector, method.shape);
  if (!selects.ok) return `invalid Selector: ${selects.error.text}`;
  const anybody = { variables: Object.fromEntries(method.variables.map((name) => [name, 'x'])), fields: {} };
  if (bindVarsName !== '' && bindType !== 'templated-policy') {
    return 'BindVars cannot be set when bind type is not templated-policy.';
  }
  const bound = boundBy(rule, anybody);
  return bound.ok ? undefined : `invalid BindName or BindVars: ${bound.error}`;
}

/** What all rules together give. The error is that of a name that makes no sense. */
export function bind(
  rules: readonly AclBindingRule[],
  method: LoginMethod,
  identity: Identity,
): Result<readonly Bound[], string> {
  const all: Bound[] = [];
  for (const rule of rules) {
    const selects = compileFilter(rule.selector, method.shape);
    if (!selects.ok || !selects.value(identity.fields)) continue;
    const bound = boundBy(rule, identity);
    if (!bound.ok) return bound;
    all.push(bound.value);
  }
  return ok(all);
}

function boundBy(
  { bindType, bindName, bindVarsName }: AclBindingRule,
  identity: Identity,
): Result<Bound, string> {
  const type = bindType as BindType;
  // The name of a template is literal: a claim must not choose between `builtin/dns` and `builtin/nomad-server`.
  const name = type === 'templated-policy' ? ok(bindName) : fill(bindName, identity);
  if (!name.ok) return name;
  const hasSlashOfClaim = name.value.split('/').length > bindName.split('/').length;
  if (!isNameOf(type, name.value) || hasSlashOfClaim)
    return err(`invalid bind name: ${JSON.stringify(name.value)}`);
  if (type !== 'templated-policy') return ok({ type, name: name.value, variable: '' });
  const variable = bindVarsName === '' ? ok('') : fill(bindVarsName, identity);
  if (!variable.ok) return variable;
  const problem = templateProblem(bindName, variable.value);
  return problem === undefined ? ok({ type, name: bindName, variable: variable.value }) : err(problem);
}

/** The name of a login's token. A name grants nothing, so a template that cannot be filled in stands as it is. */
export function tokenName(
  { name, type, tokenNameFormat = '' }: AclAuthMethod,
  { variables }: Identity,
): string {
  const filled = interpolate(tokenNameFormat, {
    ...variables,
    auth_method_name: name,
    auth_method_type: type,
  });
  return filled.ok ? filled.value : tokenNameFormat;
}

function interpolate(text: string, variables: Identity['variables']): Result<string, string> {
  const parsed = parseInterpolated(text);
  return parsed.ok ? parsed.value.evaluate({ variables, match: () => '' }) : parsed;
}

/** Names are lower case, whatever the identity has. */
function fill(text: string, { variables }: Identity): Result<string, string> {
  const filled = interpolate(text, variables);
  return filled.ok ? ok(filled.value.toLowerCase()) : filled;
}

function isNameOf(type: BindType, name: string): boolean {
  if (type === 'service' || type === 'node') return isIdentityName(name);
  if (type === 'templated-policy') return templates.has(name);
  return name.length <= 256 && /^[\w/-]+$/.test(name) && !name.startsWith('builtin/');
}
