import { del, get, put, request, scenario, type Area } from '../scenario.ts';

const aclOff = { expect: { status: 401, body: 'ACL support disabled' } };

export const refusals: Area = {
  name: 'Refusals',
  scenarios: [
    scenario(
      'ACLs are disabled',
      put('/v1/acl/bootstrap', '', aclOff),
      get('/v1/acl/tokens', aclOff),
      get('/v1/acl/policies', aclOff),
      get('/v1/acl/roles', aclOff),
      get('/v1/acl/auth-methods', aclOff),
      get('/v1/acl/binding-rules', aclOff),
      get('/v1/acl/token/self', aclOff),
      get('/v1/acl/token/00000000-0000-0000-0000-000000000002', aclOff),
      put('/v1/acl/token', {}, aclOff),
      put('/v1/acl/policy', {}, aclOff),
      get('/v1/acl/policy/x', aclOff),
      put('/v1/acl/role', {}, aclOff),
      get('/v1/acl/role/x', aclOff),
      get('/v1/acl/replication', aclOff),
      request('POST', '/v1/acl/login', {}, aclOff),
      request('POST', '/v1/acl/logout', {}, aclOff),
      put('/v1/acl/auth-method', {}, aclOff),
      get('/v1/acl/auth-method/x', aclOff),
      put('/v1/acl/binding-rule', {}, aclOff),
      get('/v1/acl/binding-rule/x', aclOff),
      del('/v1/acl/token/x', aclOff),
      request('POST', '/v1/acl/tokens', '', { expect: { status: 405 } }),
    ),
    scenario(
      'there is no service mesh',
      get('/v1/connect/ca/roots', {
        expect: { status: 500, body: 'Connect must be enabled in order to use this endpoint' },
      }),
      get('/v1/connect/ca/configuration', {
        expect: { status: 500, body: 'Connect must be enabled in order to use this endpoint' },
      }),
      put('/v1/connect/ca/configuration', {}, { expect: { status: 500 } }),
      get('/v1/agent/connect/ca/roots', { expect: { status: 500 } }),
      get('/v1/agent/connect/ca/leaf/x', { expect: { status: 500 } }),
      request('POST', '/v1/agent/connect/authorize', '{}', {
        expect: { status: 400, body: 'Target service must be specified' },
        differs: {
          id: 'refused',
          at: ['status', 'body'],
          gateway: { status: 500, body: 'Connect must be enabled' },
        },
      }),
      get('/v1/connect/intentions', {
        differs: { id: 'no-intentions', at: ['status', 'header', 'body'], gateway: { body: '[]' } },
      }),
      get('/v1/discovery-chain/x'),
      get('/v1/catalog/connect/x', { expect: { status: 200, body: '[]' } }),
    ),
    scenario(
      'there are no configuration entries',
      get('/v1/config/service-defaults', { expect: { status: 200, body: '[]' } }),
      get('/v1/config/service-defaults/web', {
        expect: { status: 404, body: 'Config entry not found for "service-defaults" / "web"' },
      }),
      get('/v1/config/nope'),
    ),
    scenario(
      'there are no peers and no federation',
      get('/v1/federation-states', {
        expect: { status: 404 },
      }),
      get('/v1/peerings', {
        expect: { status: 200 },
      }),
      get('/ui/', { expect: { status: 404 } }),
    ),
  ],
};
