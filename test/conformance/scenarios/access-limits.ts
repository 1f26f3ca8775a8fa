import { del, get, put, request, scenario, type Area } from '../scenario.ts';
import { accessControl, authMethod, by, login, mask, template, tokenWith } from './access-control.ts';

export const accessLimits: Area = {
  ...accessControl,
  name: 'Limits of rights',
  scenarios: [
    scenario(
      "a transaction writes no check of a node with a service's right",
      ...tokenWith('onlyService', 'service "web" { policy = "write" }'),
      put('/v1/catalog/register', { Node: 'guarded', Address: '10.0.0.1' }),
      by(
        '<<onlyService>>',
        put(
          '/v1/txn',
          [
            {
              Check: { Verb: 'set', Check: { Node: 'guarded', CheckID: 'c', Name: 'c', ServiceName: 'web' } },
            },
          ],
          { expect: { status: 409, body: 'Permission denied' }, mayBeDenied: true },
        ),
      ),
    ),
    scenario(
      'a POST that writes nothing takes only the right to read',
      ...tokenWith('auditor', 'acl = "read"'),
      by('<<auditor>>', request('POST', '/v1/acl/templated-policy/preview/builtin/dns', {}, template)),
    ),
    scenario(
      'the index of an unknown service is the same for all tokens',
      ...tokenWith('finder', 'service_prefix "" { policy = "read" }'),
      put('/v1/catalog/register', { Node: 'guarded', Address: '10.0.0.1', Service: { Service: 'ended' } }),
      put('/v1/catalog/deregister', { Node: 'guarded', ServiceID: 'ended' }),
      get('/v1/catalog/service/never'),
      put('/v1/catalog/register', { Node: 'guarded', Address: '10.0.0.1', Service: { Service: 'other' } }),
      by(
        '<<finder>>',
        get('/v1/catalog/service/never', {
          differs: { id: 'index-of-no-service', at: ['header X-Consul-Index'] },
        }),
      ),
    ),
    ...[
      '"name" in value',
      '"name" not in value',
      'value.name == ""',
      'value.name != "x"',
      '"groups" in list',
      '"dev" not in list.groups',
      'list.groups is empty',
    ].map((Selector) =>
      scenario(
        `the selector ${Selector} treats a missing claim as Consul does`,
        put('/v1/acl/auth-method', { ...authMethod, Name: 'claims' }, { expect: { status: 200 } }),
        put(
          '/v1/acl/binding-rule',
          { AuthMethod: 'claims', BindType: 'service', BindName: `a\${value.name}`, Selector },
          { expect: { status: 200 } },
        ),
        ...[{}, { sub: '', groups: [] }, { sub: 'x', groups: ['dev'] }].map((claims) =>
          request('POST', '/v1/acl/login', { ...login(claims), AuthMethod: 'claims' }, { mask }),
        ),
        del('/v1/acl/auth-method/claims'),
      ),
    ),
  ],
};
