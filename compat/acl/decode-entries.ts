import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { AclGrantsInput, AclLink } from '../../src/state/acl/links.ts';
import type { AclAuthMethod, AclBindingRule, AclToken } from '../../src/state/acl/values.ts';
import { canonicalSessionId } from '../../src/state/sessions/id.ts';
import { isIdentityName } from './identities.ts';
import { distinctTemplatedPolicies, mergedServiceIdentities } from './synthetic-policies.ts';
import { templateProblem } from './templates.ts';
import { unknownFieldProblem, type BodyForm } from '../wire/body-shape.ts';
import { nsPerSecond } from '../wire/go-duration.ts';
import { GoFields, type JsonValue } from '../wire/go-json.ts';
import { failure, type Reply } from '../wire/http.ts';
import { decodeJsonBody } from '../wire/json-body.ts';

// Bodies of requests that change access control lists. Refusals have the newest Consul's words.

/** Consul's lower limit for the life of a token that expires. */
export const lifeNsMin = 60 * nsPerSecond;

/** Reads a JSON body. An unknown field is refused, because it may be meant to take permissions away. */
export function decodeAclBody(body: Uint8Array, form: BodyForm): Result<GoFields, Reply> {
  const parsed = decodeJsonBody(body);
  if (!parsed.ok) return err(failure(400, `${form.failed}: ${parsed.error}`));
  const unknown = unknownFieldProblem(parsed.value, form);
  if (unknown !== undefined) return err(failure(400, unknown));
  const fields = new GoFields(parsed.value, '');
  return fields.problem === undefined ? ok(fields) : err(failure(400, `${form.failed}: ${fields.problem}`));
}

/** The accessor ID of a new token, and its spelling. */
export function accessorOf(given: string): Pick<AclToken, 'accessorId' | 'givenId'> {
  const accessorId = canonicalSessionId(given);
  return { accessorId, ...(given !== accessorId && { givenId: given }) };
}

export function tokenNameOf(name: string): Pick<AclToken, 'name'> {
  return name === '' ? {} : { name };
}

/** An auth method without its name and its `Config`. */
export function methodFieldsOf(fields: GoFields): Omit<AclAuthMethod, 'name' | 'config'> {
  const tokenNameFormat = fields.string('TokenNameFormat');
  return {
    type: fields.string('Type'),
    displayName: fields.string('DisplayName'),
    description: fields.string('Description'),
    maxTokenTtlNs: fields.duration('MaxTokenTTL'),
    tokenLocality: fields.string('TokenLocality'),
    ...(tokenNameFormat !== '' && { tokenNameFormat }),
  };
}

/** A binding rule as Consul lists it. */
export function bindingRuleOf(item: GoFields): AclBindingRule {
  return {
    id: item.string('ID'),
    description: item.string('Description'),
    authMethod: item.string('AuthMethod'),
    selector: item.string('Selector'),
    bindType: item.string('BindType'),
    bindName: item.string('BindName'),
    bindVarsName: item.object('BindVars', 'BindVars')?.string('Name') ?? '',
  };
}

export function linksOf(fields: GoFields, name: 'Policies' | 'Roles'): readonly AclLink[] {
  return itemsOf(fields, name, (item) => {
    const [id = '', called = ''] = ['ID', 'Name'].map((each) => item.string(each));
    return { id, name: called };
  });
}

/** What a token or a role is to grant. `on` names it in refusals. */
export function decodeGrants(
  fields: GoFields,
  on: 'token' | 'role',
  isLocal: boolean,
): Result<AclGrantsInput, string> {
  const serviceIdentities = mergedServiceIdentities(
    itemsOf(fields, 'ServiceIdentities', (item) => ({
      name: item.string('ServiceName'),
      datacenters: item.strings('Datacenters'),
    })),
  );
  const nodeIdentities = unique(
    itemsOf(fields, 'NodeIdentities', (item) => ({
      name: item.string('NodeName'),
      datacenter: item.string('Datacenter'),
    })),
  );
  const templated = itemsOf(fields, 'TemplatedPolicies', (item) => ({
    template: item.string('TemplateName'),
    name: item.object('ACLTemplatedPolicyVariables', 'TemplateVariables')?.string('Name') ?? '',
    datacenters: item.strings('Datacenters'),
  }));
  const problem =
    serviceIdentities.map((each) => serviceProblem(each, on, isLocal)).find(Boolean) ??
    nodeIdentities.map((each) => nodeProblem(each, on)).find(Boolean) ??
    templated.map((each) => templatedProblem(each, on)).find(Boolean);
  if (problem !== undefined) return err(problem);
  const templatedPolicies = distinctTemplatedPolicies(templated);
  return ok({ policies: linksOf(fields, 'Policies'), serviceIdentities, nodeIdentities, templatedPolicies });
}

function unique(identities: AclGrantsInput['nodeIdentities']): AclGrantsInput['nodeIdentities'] {
  const byText = new Map(identities.map((each) => [`${each.name}\0${each.datacenter}`, each]));
  return [...byText.values()];
}

function serviceProblem(
  { name, datacenters }: AclGrantsInput['serviceIdentities'][number],
  on: string,
  isLocal: boolean,
): string | undefined {
  if (name === '') return `Service identity is missing the service name field on this ${on}`;
  const quoted = JSON.stringify(name);
  if (!isIdentityName(name)) {
    return `Service identity ${quoted} has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed`;
  }
  return isLocal && datacenters.length > 0
    ? `Service identity ${quoted} cannot specify a list of datacenters on a local token`
    : undefined;
}

function nodeProblem(
  { name, datacenter }: AclGrantsInput['nodeIdentities'][number],
  on: string,
): string | undefined {
  if (name === '') return `Node identity is missing the node name field on this ${on}`;
  if (datacenter === '') return `Node identity is missing the datacenter field on this ${on}`;
  return isIdentityName(name)
    ? undefined
    : "Node identity has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed";
}

function templatedProblem(
  { template, name }: AclGrantsInput['templatedPolicies'][number],
  on: string,
): string | undefined {
  if (template === '') return `templated policy is missing the template name field on this ${on}`;
  return templateProblem(template, name);
}

/** The objects of a list, read as Go reads them. What is wrong in one is wrong with the whole: it could take permissions away. */
export function itemsOf<T>(fields: GoFields, name: string, read: (item: GoFields) => T): readonly T[] {
  return fields.array(name).map((value: JsonValue) => {
    const item = new GoFields(value, name);
    const found = read(item);
    if (item.problem !== undefined) fields.fail(item.problem);
    return found;
  });
}

/** An id in the path and one in the body are the same, whatever their case. */
export function sameId(a: string, b: string): boolean {
  return canonicalSessionId(a) === canonicalSessionId(b);
}
