import { createSign, generateKeyPairSync } from 'node:crypto';
import {
  del,
  get,
  pause,
  put,
  request,
  scenario,
  type RequestStep,
  type StepOptions,
  type Area,
} from '../scenario.ts';

const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });

/** What an identity provider gives somebody, for the auth method below. */
function jwt(claims: object): string {
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
  const all = { iat: Math.floor(Date.now() / 1000), iss: 'issuer', aud: 'consul', ...claims };
  const text = `${part({ alg: 'RS256' })}.${part(all)}`;
  return `${text}.${createSign('sha256').update(text).sign(privateKey).toString('base64url')}`;
}

export const authMethod = {
  Name: 'idp',
  Type: 'jwt',
  Description: 'd',
  MaxTokenTTL: '5m',
  Config: {
    JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })],
    BoundIssuer: 'issuer',
    BoundAudiences: ['consul'],
    ClaimMappings: { sub: 'name' },
    ListClaimMappings: { groups: 'groups' },
  },
};
export const login = (claims: object): object => ({
  AuthMethod: 'idp',
  BearerToken: jwt(claims),
  Meta: { b: '1', a: '2' },
});

const keptService = {
  Name: 'kept',
  Port: 1,
  Check: { CheckID: 'kept-check', TTL: '10m', Status: 'passing' },
};

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const nobody = '99999999-aaaa-4bbb-8ccc-222222222222';

/** Hashes are of other bytes, and times of the moment. */
export const mask = ['$.Hash', '$.CreateTime', '$.ExpirationTime'];
/** Consul keeps the identities of a token in no particular order. */
const identities = { mask, sorted: ['$.ServiceIdentities', '$.NodeIdentities'], ignore: [] };
/** See `acl-template-texts` in known-differences.ts. */
export const template: StepOptions = {
  expect: { status: 200 },
  ignore: ['**.Schema', '**.Template', '**.Description', '$.ID', '$.Name', '$.Rules', '$.Hash'],
};
const reworded = (body: string | RegExp): StepOptions => ({
  expect: { status: 500, body },
  differs: { id: 'error-words', at: ['body'], gateway: { body } },
});
const links = { id: 'acl-links', at: ['header X-Consul-Index', 'body $.ModifyIndex'] } as const;
const denied: StepOptions = {
  expect: { status: 403, body: /^Permission denied: / },
};
export const refused = (body: string | RegExp): StepOptions => ({ expect: { status: 500, body } });
const missing: StepOptions = {
  expect: { status: 404 },
};

/** There is nothing (any more) to delete. */
const gone = (what: string): StepOptions => ({
  expect: { status: 404, body: `Cannot find ${what} to delete` },
});

/** The step as the holder of a captured token takes it. */
export function by(token: string, step: RequestStep): RequestStep {
  return { ...step, headers: { 'X-Consul-Token': token } };
}

/** Makes a token with a policy of these rules, captured as `name`. */
export function tokenWith(name: string, rules: string): readonly RequestStep[] {
  return [
    put('/v1/acl/policy', { Name: `${name}-rules`, Rules: rules }, { mask, expect: { status: 200 } }),
    put(
      '/v1/acl/token',
      { Policies: [{ Name: `${name}-rules` }] },
      { mask, capture: { [name]: '$.SecretID' } },
    ),
  ];
}

export const accessControl: Area = {
  name: 'Access control',
  config: {
    acl: { enabled: true, default_policy: 'deny', tokens: { master, default: master } },
  },
  scenarios: [
    scenario(
      'policies are made, read, changed and deleted',
      put(
        '/v1/acl/policy',
        { Name: 'web', Description: 'd', Rules: 'key "a" { policy = "read" }', Datacenters: ['dc1'] },
        { mask, capture: { id: '$.ID' }, expect: { status: 200 } },
      ),
      get('/v1/acl/policy/<<id>>', { mask }),
      get('/v1/acl/policy/name/WEB', { mask }),
      put('/v1/acl/policy/<<id>>', { Name: 'web2', Rules: '' }, { mask, expect: { status: 200 } }),
      put(
        '/v1/acl/policy',
        { Name: 'Web2' },
        refused('Invalid Policy: A Policy with Name "Web2" already exists'),
      ),
      put('/v1/acl/policy', {}, refused('Invalid Policy: no Name is set')),
      put(`/v1/acl/policy/${nobody}`, { Name: 'x' }, refused(`cannot find policy ${nobody}`)),
      put('/v1/acl/policy', { Name: 'x', Other: 1 }, { expect: { status: 400 } }),
      get('/v1/acl/policy/x', refused('failed acl policy lookup: index error: UUID must be 36 characters')),
      get(`/v1/acl/policy/${nobody}`, missing),
      del('/v1/acl/policy/<<id>>', { expect: { status: 200, body: 'true' } }),
      del('/v1/acl/policy/<<id>>', gone('policy')),
      del(`/v1/acl/token/${nobody}`, gone('token')),
      del(`/v1/acl/role/${nobody}`, gone('role')),
      del('/v1/acl/auth-method/none', gone('auth method')),
      del(`/v1/acl/binding-rule/${nobody}`, gone('binding rule')),
      del('/v1/acl/policy/00000000-0000-0000-0000-000000000001', refused('Delete operation not permitted')),
    ),
    scenario(
      'tokens are made, read, changed, cloned and deleted',
      put('/v1/acl/policy', { Name: 'linked' }, { mask, capture: { policy: '$.ID' } }),
      put(
        '/v1/acl/role',
        { Name: 'role', Policies: [{ Name: 'linked' }] },
        { mask, capture: { role: '$.ID' } },
      ),
      put(
        '/v1/acl/token',
        {
          Description: 'd',
          Policies: [{ Name: 'linked' }],
          Roles: [{ Name: 'role' }],
          ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }, { ServiceName: 'api' }],
          NodeIdentities: [
            { NodeName: 'n', Datacenter: 'dc1' },
            { NodeName: 'm', Datacenter: 'dc1' },
            { NodeName: 'n', Datacenter: 'dc1' },
          ],
          ExpirationTTL: '1h',
        },
        { ...identities, capture: { id: '$.AccessorID', secret: '$.SecretID' }, expect: { status: 200 } },
      ),
      get('/v1/acl/token/<<id>>', identities),
      by('<<secret>>', get('/v1/acl/token/self', identities)),
      put('/v1/acl/policy/<<policy>>', { Name: 'renamed' }, { mask }),
      get('/v1/acl/token/<<id>>', { ...identities, expect: { body: /"Name":"renamed"/ }, differs: links }),
      put('/v1/acl/token/<<id>>', { Local: true }, refused(/annot toggle local mode of /)),
      put(
        '/v1/acl/token/<<id>>',
        { SecretID: nobody },
        refused(/Changing a token'?s SecretID is not permitted/),
      ),
      put('/v1/acl/token/<<id>>/clone', { Description: 'clone' }, { ...identities, expect: { status: 200 } }),
      put('/v1/acl/token/<<id>>', { Description: 'changed' }, { mask, expect: { status: 200 } }),
      del('/v1/acl/policy/<<policy>>', { expect: { status: 200 } }),
      get('/v1/acl/role/<<role>>', { mask, differs: links }),
      del('/v1/acl/token/<<id>>', { expect: { status: 200, body: 'true' } }),
      by('<<secret>>', get('/v1/kv/a', { expect: { status: 403, body: 'ACL not found' } })),
      get('/v1/acl/token/<<id>>', {
        expect: { status: 403, body: 'ACL not found' },
      }),
      put('/v1/acl/role/<<role>>', { Name: 'role2', Description: 'd' }, { mask }),
      get('/v1/acl/role/name/ROLE2', { mask }),
      get('/v1/acl/roles', { mask: ['$[*].Hash'] }),
      put(
        '/v1/acl/role',
        { Name: 'role2' },
        refused('Invalid Role: A Role with Name "role2" already exists'),
      ),
      del('/v1/acl/role/<<role>>', { expect: { status: 200, body: 'true' } }),
      get('/v1/acl/role/<<role>>', {
        expect: { status: 404 },
      }),
    ),
    scenario(
      'tokens that make no sense are refused',
      put('/v1/acl/token', { SecretID: 'x' }, reworded('not a valid UUID')),
      put('/v1/acl/token', { SecretID: master }, refused('Invalid Token: SecretID is already in use')),
      put('/v1/acl/token', { Policies: [{ Name: 'x' }] }, refused('No such ACL policy with name "x"')),
      put('/v1/acl/token', { Policies: [{ ID: nobody }] }, refused('No such ACL policy with ID')),
      put('/v1/acl/token', { Roles: [{ Name: 'x' }] }, refused('No such ACL role with name "x"')),
      put(
        '/v1/acl/token',
        { ServiceIdentities: [{}] },
        refused('Service identity is missing the service name'),
      ),
      put('/v1/acl/token', { ServiceIdentities: [{ ServiceName: 'A' }] }, refused(/has an invalid name/)),
      put(
        '/v1/acl/token',
        { NodeIdentities: [{ NodeName: 'n' }] },
        refused('is missing the datacenter field'),
      ),
      put(
        '/v1/acl/token',
        { ExpirationTTL: '1s' },
        refused('cannot be less than 1m0s in the future (was 1s)'),
      ),
      put('/v1/acl/token', { ExpirationTTL: '-1s' }, refused("Token Expiration TTL '-1s' should be > 0")),
      put('/v1/acl/token', { AuthMethod: 'x' }, refused(/AuthMethod field is disallowed outside of /)),
      put('/v1/acl/token', '', { expect: { status: 400 } }),
      get('/v1/acl/tokens?policy=x&role=y', { expect: { status: 500 } }),
      get(`/v1/acl/tokens?policy=${nobody}`, { expect: { status: 200, body: '[]' } }),
      put('/v1/acl/bootstrap', '', {
        expect: { status: 403, body: 'Permission denied: ACL bootstrap no longer allowed (reset index: ' },
        // The index is one of each side's own.
        ignore: ['$'],
      }),
    ),
    scenario(
      'keys are read and written by who may',
      ...tokenWith('app', 'key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" }'),
      put('/v1/kv/app/a', '1'),
      put('/v1/kv/app/secret', '2'),
      put('/v1/kv/other', '3'),
      by('<<app>>', get('/v1/kv/app/a?raw', { expect: { status: 200, body: '1' } })),
      by('<<app>>', get('/v1/kv/app/none', { expect: { status: 404 } })),
      by('<<app>>', get('/v1/kv/app/secret', denied)),
      by('<<app>>', get('/v1/kv/other', denied)),
      by('<<app>>', get('/v1/kv/?keys', { expect: { status: 200, body: '["app/a"]' } })),
      by('<<app>>', get('/v1/kv/other?recurse', { expect: { status: 404 } })),
      by('<<app>>', put('/v1/kv/app/b', '1', { expect: { status: 200, body: 'true' } })),
      by('<<app>>', put('/v1/kv/other', '1', denied)),
      by('<<app>>', del('/v1/kv/app/?recurse', denied)),
      by('<<app>>', del('/v1/kv/app/b', { expect: { status: 200 } })),
      by(
        '<<app>>',
        put('/v1/txn', [{ KV: { Verb: 'get', Key: 'other' } }, { KV: { Verb: 'get', Key: 'app/a' } }], {
          expect: { status: 200 },
        }),
      ),
      by('anonymous', get('/v1/kv/app/a', denied)),
      by('anonymous', get('/v1/kv/?recurse', { expect: { status: 404 } })),
      by(nobody, get('/v1/kv/?recurse', { expect: { status: 403, body: 'ACL not found' } })),
    ),
    scenario(
      'services and nodes are seen and registered by who may',
      put(
        '/v1/acl/token',
        { ServiceIdentities: [{ ServiceName: 'web' }] },
        { mask, capture: { web: '$.SecretID' } },
      ),
      put('/v1/acl/token', {}, { mask, capture: { none: '$.SecretID' } }),
      by('<<web>>', put('/v1/agent/service/register', { Name: 'web' }, { expect: { status: 200 } })),
      by(
        '<<web>>',
        put('/v1/agent/service/register', { Name: 'api' }, { ...denied, expect: { status: 403 } }),
      ),
      by('<<web>>', get('/v1/health/service/web', { only: ['$[0].Service.Service'], until: /"web"/ })),
      by('<<none>>', get('/v1/health/service/web', { expect: { status: 200, body: '[]' } })),
      by('<<none>>', get('/v1/catalog/services', { expect: { status: 200, body: '{}' } })),
      by('<<none>>', get('/v1/agent/services', { expect: { status: 200, body: '{}' } })),
      by('<<none>>', get('/v1/agent/self', denied)),
      by('<<none>>', put('/v1/session/create', {}, denied)),
      by('<<none>>', get('/v1/acl/tokens', denied)),
      by('<<none>>', get('/v1/status/leader', { expect: { status: 200 } })),
    ),
    scenario(
      'what was registered with a token stays in the catalog as it was when the token is revoked',
      put(
        '/v1/acl/token',
        { ServiceIdentities: [{ ServiceName: 'kept' }] },
        { mask, capture: { kept: '$.SecretID', keptId: '$.AccessorID' } },
      ),
      by('<<kept>>', put('/v1/agent/service/register', keptService, { expect: { status: 200 } })),
      get('/v1/health/checks/kept', { only: ['$[0].Status'], until: /"passing"/ }),
      del('/v1/acl/token/<<keptId>>', { expect: { status: 200 } }),
      put('/v1/agent/check/fail/kept-check', '', { expect: { status: 200 } }),
      get('/v1/agent/checks', { only: ['$.kept-check.Status'], expect: { body: /"Status":"critical"/ } }),
      pause(1000, 'agents publish changes a moment later'),
      get('/v1/health/checks/kept', { only: ['$[0].Status'], expect: { body: /"Status":"passing"/ } }),
      by('<<kept>>', put('/v1/agent/service/register', keptService, { expect: { status: 403 } })),
      // With a token that may write it, everything is published again.
      put('/v1/agent/service/register', keptService, { expect: { status: 200 } }),
      put('/v1/agent/check/warn/kept-check', '', { expect: { status: 200 } }),
      get('/v1/health/checks/kept', { only: ['$[0].Status'], until: /"warning"/ }),
      put('/v1/agent/service/deregister/kept', '', { expect: { status: 200 } }),
      get('/v1/catalog/service/kept', { until: /^\[\]$/ }),
    ),
    scenario(
      'whoever an auth method vouches for gets what its rules bind, until the logout',
      put('/v1/acl/auth-method', authMethod, { expect: { status: 200 } }),
      put(
        '/v1/acl/auth-method/idp',
        { Type: 'kubernetes' },
        refused('the Type field of an Auth Method is immutable'),
      ),
      put('/v1/acl/auth-method', { Name: 'x', Type: 'jwt' }, refused('Invalid Auth Method: exactly one of')),
      put(
        '/v1/acl/auth-method',
        { Name: 'x', Type: 'x' },
        reworded('Invalid Auth Method: Type should be one of'),
      ),
      put(
        '/v1/acl/auth-method',
        { Name: 'x', Type: 'jwt', MaxTokenTTL: '1s' },
        refused('cannot be less than'),
      ),
      get('/v1/acl/auth-method/idp'),
      get('/v1/acl/auth-methods'),
      put(
        '/v1/acl/binding-rule',
        {
          AuthMethod: 'idp',
          BindType: 'service',
          BindName: 'svc-${value.name}',
          Selector: '"dev" in list.groups',
        },
        { capture: { rule: '$.ID' }, expect: { status: 200 } },
      ),
      put(
        '/v1/acl/binding-rule',
        { AuthMethod: 'idp', BindType: 'x', BindName: 'x' },
        reworded('unknown BindType "x"'),
      ),
      put(
        '/v1/acl/binding-rule',
        { AuthMethod: 'idp', BindType: 'role', BindName: '${value.x}' },
        reworded(/unknown variable accessed: value.x/),
      ),
      get('/v1/acl/binding-rule/<<rule>>'),
      get('/v1/acl/binding-rules?authmethod=idp'),
      by(
        'anonymous',
        request('POST', '/v1/acl/login', login({ sub: 'Bob', groups: ['dev'] }), {
          mask,
          capture: { secret: '$.SecretID' },
          expect: { status: 200, body: 'svc-bob' },
        }),
      ),
      request('POST', '/v1/acl/login', login({ sub: 'Eve', groups: [] }), {
        expect: { status: 403, body: 'Permission denied' },
      }),
      request('POST', '/v1/acl/login', login({ sub: 'B b', groups: ['dev'] }), refused(/bind name/)),
      request(
        'POST',
        '/v1/acl/login',
        login({ sub: 'Bob', aud: 'x' }),
        refused('does not match any bound audience'),
      ),
      by('<<secret>>', put('/v1/agent/service/register', { Name: 'svc-bob' }, { expect: { status: 200 } })),
      by('<<secret>>', put('/v1/agent/service/register', { Name: 'other' }, denied)),
      // After the logout a Consul could not take it out of the catalog any more.
      by('<<secret>>', put('/v1/agent/service/deregister/svc-bob', '', { expect: { status: 200 } })),
      get('/v1/catalog/service/svc-bob', { until: /^\[\]$/ }),
      by('<<secret>>', request('POST', '/v1/acl/logout', '', { expect: { status: 200, body: 'true' } })),
      by('<<secret>>', get('/v1/kv/a', { expect: { status: 403, body: 'ACL not found' } })),
      put(
        '/v1/acl/binding-rule/<<rule>>',
        { BindType: 'service', BindName: 'x' },
        { expect: { status: 200 } },
      ),
      del('/v1/acl/binding-rule/<<rule>>', { expect: { status: 200, body: 'true' } }),
      del('/v1/acl/auth-method/idp', { expect: { status: 200, body: 'true' } }),
    ),
    scenario(
      'a client is told what it may do',
      ...tokenWith('mixed', 'key "a" { policy = "read" } operator = "read"'),
      by(
        '<<mixed>>',
        request('POST', '/v1/internal/acl/authorize', [
          ...['read', 'list', 'write'].map((Access) => ({ Resource: 'key', Segment: 'a', Access })),
          { Resource: 'key', Segment: 'b', Access: 'read' },
          ...['read', 'write'].map((Access) => ({ Resource: 'operator', Access })),
          { Resource: 'acl', Access: 'read' },
        ]),
      ),
      request('POST', '/v1/internal/acl/authorize', [{ Resource: 'x', Access: 'read' }], {
        expect: { status: 400 },
      }),
      get('/v1/acl/policies', {
        ignore: ['$'], // The list is sorted by random ids.
        expect: { status: 200, body: 'global-management' },
      }),
      get('/v1/acl/tokens', { ignore: ['$'], expect: { status: 200, body: /Anonymous Token/ } }),
      ...[
        get('/v1/acl/templated-policies', template),
        get('/v1/acl/templated-policy/name/builtin/dns', template),
        request('POST', '/v1/acl/templated-policy/preview/builtin/service', { Name: 'web' }, template),
      ],
      get('/v1/acl/list', {
        ignore: ['$'],
        expect: { status: 404 },
        differs: { id: 'legacy-acl', at: ['status', 'header'], gateway: { status: 200 } },
      }),
      get('/v1/acl/replication', { expect: { status: 200 } }),
      put('/v1/agent/token/x', { Token: '' }, { expect: { status: 404, body: 'Token "x" is unknown' } }),
      put('/v1/agent/token/agent', { Token: master }, { expect: { status: 200 } }),
    ),
  ],
};
