// The fields that Consul knows in the bodies of requests about ACLs. Clients send a whole response back to change an entry, so
// they include what only responses need.

import { listOf, struct, type BodyForm } from '../wire/body-shape.ts';

const indexes = 'CreateIndex ModifyIndex';
const links = listOf(struct('ID Name'));
const variables = struct('Name');
const grants = {
  Policies: links,
  ServiceIdentities: listOf(struct('ServiceName Datacenters')),
  NodeIdentities: listOf(struct('NodeName Datacenter')),
  TemplatedPolicies: listOf(struct('TemplateID TemplateName Datacenters', { TemplateVariables: variables })),
};

export const aclBodies = {
  // `Rules` is a field of Consul 1.8, and `Name` one of versions after 1.21.
  token: {
    shape: struct(
      `AccessorID SecretID Name Description Local AuthMethod Rules ExpirationTime ExpirationTTL CreateTime Hash ${indexes}`,
      { ...grants, Roles: links },
    ),
    failed: 'Token decoding failed',
    explainsNamespace: true,
  },
  policy: {
    shape: struct(`ID Name Description Rules Datacenters Hash ${indexes}`),
    failed: 'Policy decoding failed',
    explainsNamespace: true,
  },
  role: {
    shape: struct(`ID Name Description Hash ${indexes}`, grants),
    failed: 'Role decoding failed',
    explainsNamespace: true,
  },
  // `TokenNameFormat` is a field of versions after 1.21.
  authMethod: {
    shape: struct(
      `Name Type DisplayName Description MaxTokenTTL TokenLocality TokenNameFormat Config ${indexes}`,
    ),
    failed: 'AuthMethod decoding failed',
    explainsNamespace: true,
  },
  bindingRule: {
    shape: struct(`ID Description AuthMethod Selector BindType BindName ${indexes}`, { BindVars: variables }),
    failed: 'BindingRule decoding failed',
    explainsNamespace: true,
  },
  login: {
    shape: struct('AuthMethod BearerToken Meta'),
    failed: 'Failed to decode request body',
    explainsNamespace: true,
  },
  bootstrap: { shape: struct('BootstrapSecret'), failed: 'Request decoding failed' },
  preview: { shape: variables, failed: 'Failed to decode request body' },
  agentToken: { shape: struct('Token'), failed: 'Request decode failed' },
  legacyToken: { shape: struct(`ID Name Type Rules ${indexes}`), failed: 'Request decode failed' },
} as const satisfies Readonly<Record<string, BodyForm>>;
