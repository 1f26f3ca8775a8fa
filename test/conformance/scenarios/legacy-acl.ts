import { del, get, put, request, scenario, type Area } from '../scenario.ts';
import { accessControl, by, mask, refused, tokenWith } from './access-control.ts';

/** A current Consul does not have these endpoints, so they are compared with a running Consul 1.8.7. */
export const legacyAcl: Area = {
  ...accessControl,
  name: 'Legacy ACLs',
  scenarios: [
    scenario(
      "tokens of Consul's first ACLs have their secret as id, and rules of their own",
      put(
        '/v1/acl/create',
        { Name: 'old', Type: 'client', Rules: 'key "app" { policy = "read" }' },
        { capture: { old: '$.ID' }, expect: { status: 200 } },
      ),
      // Consul gives it an accessor a moment later, which raises its index; the change after it raises both sides'.
      by('<<old>>', get('/v1/acl/token/self', { ignore: ['$'], until: /"AccessorID":"[0-9a-f]/ })),
      put(
        '/v1/acl/update',
        { ID: '<<old>>', Name: 'older', Rules: 'key "app" { policy = "read" }' },
        { expect: { status: 200 } },
      ),
      put('/v1/kv/app/a', '1'),
      by('<<old>>', get('/v1/kv/app/a?raw', { expect: { status: 200, body: '1' } })),
      by('<<old>>', get('/v1/kv/other', { expect: { status: 403 } })),
      get('/v1/acl/info/<<old>>', { expect: { status: 200, body: 'old' } }),
      get('/v1/acl/info/x', { expect: { status: 200, body: '[]' } }),
      get('/v1/acl/list', { ignore: ['$'], expect: { status: 200, body: '"management"' } }),
      put('/v1/acl/clone/<<old>>', '', { capture: { clone: '$.ID' }, expect: { status: 200 } }),
      put('/v1/acl/update', { ID: '<<old>>', Name: 'old', Rules: '' }, { expect: { status: 200 } }),
      put(
        '/v1/acl/token',
        { ServiceIdentities: [{ ServiceName: 'web' }] },
        { mask, capture: { web: '$.SecretID', webId: '$.AccessorID' } },
      ),
      // It would lose its permissions, or get others.
      put(
        '/v1/acl/update',
        { ID: '<<web>>', Type: 'management' },
        refused('Cannot use legacy endpoint to modify a non-legacy token'),
      ),
      put('/v1/acl/clone/<<web>>', '', { expect: { status: 403, body: 'Permission denied' } }),
      get('/v1/acl/info/<<web>>', { expect: { status: 200, body: '[]' } }),
      del('/v1/acl/token/<<webId>>', { expect: { status: 200 } }),
      put(
        '/v1/acl/token',
        { Policies: [{ Name: 'global-management' }], ExpirationTTL: '1h' },
        { mask, capture: { hour: '$.SecretID' } },
      ),
      // The copy would live on when this one is over.
      put('/v1/acl/clone/<<hour>>', '', { expect: { status: 403, body: 'Permission denied' } }),
      put('/v1/acl/update', { Name: 'old' }, { expect: { status: 400, body: 'ACL ID must be set' } }),
      by('<<clone>>', get('/v1/kv/app/a?raw', { expect: { status: 200 } })),
      put('/v1/acl/destroy/<<old>>', '', { expect: { status: 200, body: 'true' } }),
      put('/v1/acl/destroy/<<clone>>', '', { expect: { status: 200, body: 'true' } }),
      request('POST', '/v1/acl/rules/translate', '# c\nkey "" { policy = "read" } acl="write"', {
        expect: { status: 200, body: 'key_prefix' },
      }),
      ...tokenWith('auditor', 'acl = "read"'),
      by(
        '<<auditor>>',
        request('POST', '/v1/acl/rules/translate', 'operator = "read"', { expect: { status: 200 } }),
      ),
      get('/v1/acl/rules/translate/x', refused('failed acl token lookup')),
    ),
  ],
};
