import { createHash } from 'node:crypto';
import { canonicalSessionId } from '../../../src/state/sessions/id.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { unseal } from '../../../src/state/acl/secrets.ts';
import { getAcl, type AclEntry, type AclGrants, type AclToken } from '../../../src/state/acl/values.ts';
import { rulesText, type SyntheticPolicy } from '../../acl/synthetic-policies.ts';
import { templateId } from '../../acl/templates.ts';
import { formatGoDuration } from '../../wire/go-duration.ts';
import { renderJson, type JsonObject, type JsonValue } from '../../wire/go-json.ts';

// What the endpoints of access control lists show, with Consul's fields in Consul's order.

const hiddenSecret = '<hidden>';

/** A stored secret for somebody who may see it. */
export function shownSecret(view: ReadView, stored: string): string {
  return unseal(view, stored) ?? hiddenSecret;
}

/** A token; the links to what does not exist are left out. `showsSecret`: to its holder, and with the permission to change ACLs. */
export function tokenJson(
  view: ReadView,
  { row, value }: AclEntry<'token'>,
  showsSecret: boolean,
): JsonObject {
  const { accessorId, secretId, description, local, authMethod, createTime, expirationTime } = value;
  return {
    AccessorID: value.givenId ?? accessorId,
    SecretID: showsSecret ? shownSecret(view, secretId) : hiddenSecret,
    ...given('Name', value.name ?? ''),
    Description: description,
    ...grantsJson(view, value, value.roles),
    Local: local,
    ...given('AuthMethod', authMethod),
    ...given('ExpirationTime', expirationTime),
    CreateTime: createTime,
    ...given('Rules', value.legacyRules),
    Hash: tokenHash(value),
    ...indexes(row),
  };
}

/** A token in a list. */
export function listedTokenJson(view: ReadView, entry: AclEntry<'token'>, showsSecret: boolean): JsonObject {
  const { Rules: _, ...shown } = tokenJson(view, entry, showsSecret);
  return entry.value.legacyRules === '' ? shown : { ...shown, Legacy: true };
}

export function policyJson({ row, value }: AclEntry<'policy'>): JsonObject {
  const { id, name, description, rules, datacenters } = value;
  return {
    ID: id,
    Name: name,
    Description: description,
    Rules: rules,
    ...some('Datacenters', datacenters),
    Hash: hashOf([name, description, rules, datacenters]),
    ...indexes(row),
  };
}

/** The policy behind an identity or a template. It is stored nowhere, so its id is made from its rules. */
export function syntheticPolicyJson({ description, rules, datacenters }: SyntheticPolicy): JsonObject {
  const text = rulesText(rules);
  const id = createHash('sha256').update(text).digest('hex');
  return {
    ID: id,
    Name: `synthetic-policy-${id}`,
    Description: description,
    Rules: text,
    ...some('Datacenters', datacenters),
    Hash: hashOf([description, text, datacenters]),
    CreateIndex: 0,
    ModifyIndex: 0,
  };
}

export function listedPolicyJson(entry: AclEntry<'policy'>): JsonObject {
  const { datacenters } = entry.value;
  const { ID, Name, Description, Hash, CreateIndex, ModifyIndex } = policyJson(entry) as Required<JsonObject>;
  const shown = datacenters.length === 0 ? null : datacenters;
  return { ID, Name, Description, Datacenters: shown, Hash, CreateIndex, ModifyIndex } as JsonObject;
}

export function roleJson(view: ReadView, { row, value }: AclEntry<'role'>): JsonObject {
  const { id, name, description } = value;
  return {
    ID: id,
    Name: name,
    Description: description,
    ...grantsJson(view, value),
    Hash: hashOf([name, description, contentsOf(value)]),
    ...indexes(row),
  };
}

export function authMethodJson(
  view: ReadView,
  { row, value }: AclEntry<'auth-method'>,
  isListed: boolean,
): JsonObject {
  const { name, type, displayName, description, maxTokenTtlNs, tokenLocality, config } = value;
  return {
    ...(maxTokenTtlNs === 0 ? {} : { MaxTokenTTL: formatGoDuration(maxTokenTtlNs) }),
    Name: name,
    Type: type,
    ...given('DisplayName', displayName),
    ...given('Description', description),
    ...given('TokenLocality', tokenLocality),
    ...given('TokenNameFormat', value.tokenNameFormat ?? ''),
    ...(isListed ? {} : { Config: JSON.parse(unseal(view, config) ?? 'null') as JsonValue }),
    ...indexes(row),
  };
}

export function bindingRuleJson({ row, value }: AclEntry<'binding-rule'>): JsonObject {
  const { id, description, authMethod, selector, bindType, bindName, bindVarsName } = value;
  return {
    ID: id,
    Description: description,
    AuthMethod: authMethod,
    Selector: selector,
    BindType: bindType,
    BindName: bindName,
    ...(bindVarsName === '' ? {} : { BindVars: { name: bindVarsName } }),
    ...indexes(row),
  };
}

function grantsJson(view: ReadView, grants: AclGrants, roles: readonly string[] = []): JsonObject {
  return {
    ...some('Policies', links(view, 'policy', grants.policies)),
    ...some('Roles', links(view, 'role', roles)),
    ...some(
      'ServiceIdentities',
      grants.serviceIdentities.map(({ name, datacenters }) => ({
        ServiceName: name,
        ...some('Datacenters', datacenters),
      })),
    ),
    ...some(
      'NodeIdentities',
      grants.nodeIdentities.map(({ name, datacenter }) => ({ NodeName: name, Datacenter: datacenter })),
    ),
    ...some(
      'TemplatedPolicies',
      grants.templatedPolicies.map(({ template, name, datacenters }) => ({
        ...given('TemplateID', templateId(template)),
        TemplateName: template,
        ...(name === '' ? {} : { TemplateVariables: { name } }),
        ...some('Datacenters', datacenters),
      })),
    ),
  };
}

/** Links show the present names, so a renamed policy shows its new name everywhere. */
function links(view: ReadView, table: 'policy' | 'role', ids: readonly string[]): readonly JsonObject[] {
  return ids.flatMap((id) => {
    const existing = getAcl(view, table, canonicalSessionId(id));
    return existing === undefined ? [] : { ID: id, Name: existing.value.name };
  });
}

function some(name: string, items: readonly JsonValue[]): JsonObject {
  return items.length === 0 ? {} : { [name]: items };
}

function given(name: string, text: string): JsonObject {
  return text === '' ? {} : { [name]: text };
}

function indexes({ createIndex, modifyIndex }: Row): JsonObject {
  return { CreateIndex: createIndex, ModifyIndex: modifyIndex };
}

function contentsOf(grants: AclGrants): JsonValue {
  const { policies, serviceIdentities, nodeIdentities, templatedPolicies } = grants;
  return [policies, serviceIdentities, nodeIdentities, templatedPolicies];
}

function tokenHash(token: AclToken): string {
  const { description, roles, local, legacyType, legacyRules } = token;
  return hashOf([
    description,
    contentsOf(token),
    roles,
    local,
    legacyType,
    legacyRules,
    ...(token.name === undefined ? [] : [token.name]),
  ]);
}

/** Equal for equal contents. Consul hashes other bytes, so the hashes of a token differ between the two. */
function hashOf(contents: JsonValue): string {
  return createHash('sha256').update(renderJson(contents)).digest('base64');
}
