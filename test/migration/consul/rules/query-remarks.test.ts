import { expect, test } from '@jest/globals';
import { queryRemark } from '../../../../migration/consul/rules/query-remarks.ts';

const ID = 'aaaaaaaa-0000-0000-0000-000000000001';
const web = { Service: 'web' };

test('queries that do at a gateway what they do at Consul need no remark', () => {
  const template = { Type: 'name_prefix_match', Regexp: '^geo-(.*)$' };
  for (const query of [
    { Service: web },
    {
      Service: { ...web, Failover: { NearestN: 2, Datacenters: ['dc2'], Targets: [{ Datacenter: 'dc3' }] } },
    },
    { Template: template, Service: { Service: '${match(1)}' } },
  ]) {
    expect(queryRemark({ ID, Name: 'a', ...query })).toBeUndefined();
  }
});

test('others are named with what is different', () => {
  const remark = (query: object): string | undefined =>
    queryRemark({ ID, Name: 'a', Service: web, ...query });
  expect(remark({ Token: '<hidden>' })).toContain('its token is hidden');
  expect(remark({ Service: { ...web, Connect: true } })).toContain('service mesh');
  expect(remark({ Service: { ...web, SamenessGroup: 'all' } })).toContain('peers');
  expect(remark({ Service: { ...web, Failover: { Targets: [{ Peer: 'other' }] } } })).toContain('peers');
  const template = { Type: 'name_prefix_match' };
  expect(remark({ Template: template, Service: { Service: '${nope(1)}' } })).toContain(
    'a template that fails at the gateways',
  );
});
