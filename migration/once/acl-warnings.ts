import { askJson } from '../../compat/acl/login/ask-json.ts';
import { LoginMethods } from '../../compat/acl/login/login-methods.ts';
import { aclBodies } from '../../compat/acl/body-forms.ts';
import { bindingRuleOf } from '../../compat/acl/decode-entries.ts';
import { GoFields, renderJson } from '../../compat/wire/go-json.ts';
import { unknownFields } from '../consul/rules/unkept-fields.ts';
import { policyWarning } from '../../compat/acl/rules.ts';
import { templates } from '../../compat/acl/templates.ts';
import type { Requester } from '../consul/http/connection.ts';
import { listOf, methodTypes, readEach, readList, textOf, type Lists } from './acl-lists.ts';

/** The policies, templates and auth methods of Consul that may not mean at a gateway what their authors intended, one line each. */
export function aclWarnings(lists: Lists): readonly string[] {
  const { Policies, Roles, Tokens } = lists;
  const linked = [...Roles, ...Tokens].flatMap((each) => listOf(each['TemplatedPolicies']));
  const unknown = new Set(
    linked.map((link) => textOf(link, 'TemplateName')).filter((name) => !templates.has(name)),
  );
  return [
    ...Policies.flatMap(
      (each) => policyWarning({ name: textOf(each, 'Name'), rules: textOf(each, 'Rules') })?.text ?? [],
    ),
    ...[...unknown].map(
      (name) =>
        `templated policy "${name}" is unknown to the gateways and grants nothing there. Replace it by a policy`,
    ),
    ...unkeptWarnings(lists),
    ...loginWarnings(lists),
  ];
}

/** In lower case. Consul's lists also show some fields that it does not accept in a request. */
function namesOf({ shape }: (typeof aclBodies)[keyof typeof aclBodies]): readonly string[] {
  return [...shape.fields.keys(), 'id', 'legacy', 'hash'];
}

const knownFields: readonly (readonly [keyof Lists, noun: string, readonly string[]])[] = [
  ['Policies', 'policies', namesOf(aclBodies.policy)],
  ['Roles', 'roles', namesOf(aclBodies.role)],
  ['Tokens', 'tokens', namesOf(aclBodies.token)],
  ['AuthMethods', 'auth methods', namesOf(aclBodies.authMethod)],
  ['BindingRules', 'binding rules', namesOf(aclBodies.bindingRule)],
];

const knownOfGrants: Readonly<Record<string, readonly string[]>> = {
  Policies: ['ID', 'Name'],
  Roles: ['ID', 'Name'],
  ServiceIdentities: ['ServiceName', 'Datacenters'],
  NodeIdentities: ['NodeName'],
  TemplatedPolicies: ['TemplateID', 'TemplateName', 'TemplateVariables', 'Datacenters'],
};

/** Fields of a newer Consul, which the import drops. */
function unkeptWarnings(lists: Lists): readonly string[] {
  return knownFields.flatMap(([table, noun, known]) => {
    const fields = lists[table].flatMap((entry) => [
      ...unknownFields(entry, []).filter((name) => !known.includes(name.toLowerCase())),
      ...Object.entries(knownOfGrants).flatMap(([list, ofGrant]) =>
        listOf(entry[list]).flatMap((grant) =>
          unknownFields(grant, ofGrant).map((field) => `${list}.${field}`),
        ),
      ),
    ]);
    return [...new Set(fields)].map(
      (field) =>
        `${noun} will lose the field ${field}, which the gateways do not keep. Check that it takes no permission away`,
    );
  });
}

/** Auth methods and binding rules that are imported as they are, but with which nobody could log in. */
function loginWarnings({ AuthMethods, BindingRules }: Lists): readonly string[] {
  // Opening a method sends no request.
  const methods = new LoginMethods(
    askJson,
    () => 0,
    (config) => config,
  );
  return AuthMethods.flatMap((method) => {
    const [name, type] = [textOf(method, 'Name'), textOf(method, 'Type')];
    if (!methodTypes.includes(type)) return [];
    const opened = methods.open({ type, config: renderJson(method['Config'] ?? {}) });
    const problems = opened.ok
      ? BindingRules.filter((rule) => textOf(rule, 'AuthMethod') === name).flatMap(
          (rule) => methods.ruleProblem(bindingRuleOf(new GoFields(rule, '')), opened.value) ?? [],
        )
      : [opened.error];
    return problems.map(
      (problem) =>
        `logins with auth method "${name}" may fail at the gateways: ${problem.replaceAll(/\s+/g, ' ')}`,
    );
  });
}

/** Needs `acl:read`. */
export async function readAclWarnings(source: Requester): Promise<readonly string[]> {
  return aclWarnings({
    Policies: await readEach(source, '/v1/acl/policies', 'ID', '/v1/acl/policy/'),
    Roles: await readList(source, '/v1/acl/roles'),
    Tokens: await readList(source, '/v1/acl/tokens'),
    // A secondary datacenter without local tokens refuses these lists.
    AuthMethods: await readEach(source, '/v1/acl/auth-methods', 'Name', '/v1/acl/auth-method/').catch(
      noneWithoutLocalTokens,
    ),
    BindingRules: await readList(source, '/v1/acl/binding-rules').catch(noneWithoutLocalTokens),
  });
}

function noneWithoutLocalTokens(error: unknown): readonly never[] {
  if (/Local tokens are disabled|Token replication is required/i.test(String(error))) return [];
  throw error;
}
