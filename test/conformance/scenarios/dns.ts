import { dig, put, request, scenario, type Area, type RequestStep } from '../scenario.ts';

const register = (Node: string, Address: string, Service: object): RequestStep =>
  put('/v1/catalog/register', { Node, Address, Service: { Service: 'web', Port: 80, ...Service } });

const each = (names: readonly string[], types: readonly string[]): readonly RequestStep[] =>
  names.flatMap((name) => types.map((type) => dig(name, type)));

export const dns: Area = {
  name: 'DNS',
  config: { alt_domain: 'alt.test', translate_wan_addrs: true },
  scenarios: [
    scenario(
      'services, nodes and queries are answered in the domain of the question',
      register('n1', '10.0.0.1', { Tags: ['v1.blue'] }),
      register('n2.example', '10.0.0.2', { Address: '10.0.1.2' }),
      register('n3', 'fd00::3', {}),
      request('POST', '/v1/query', { Name: 'near', Service: { Service: 'web' } }),
      dig('web.service.alt.test', 'SRV', { expect: { body: 'n1.node.dc1.alt.test' } }),
      ...['consul', 'alt.test', 'Consul'].flatMap((domain) =>
        each(
          [
            'web.service',
            '_web._tcp.service.dc1',
            'v1.blue.web.service',
            'n1.node',
            'near.query',
            'none.service',
            'none',
            'web.virtual',
          ].map((name) => `${name}.${domain}`),
          ['A', 'AAAA', 'SRV', 'TXT'],
        ),
      ),
      ...each(['consul', 'web.service.alt.test'], ['SOA', 'NS']),
      dig('alt.test', 'NS'),
      dig('alt.test', 'SOA', {
        differs: { id: 'dns-alt-soa', at: ['body $.answers'], gateway: { body: 'ns.alt.test' } },
      }),
    ),
    scenario(
      'a name with an address in it answers that address',
      ...each(
        [
          '0a000102.addr.consul',
          'fd000000000000000000000000000003.addr.dc1.alt.test',
          'zz.addr.consul',
          '0a00.addr.consul',
        ],
        ['A', 'AAAA', 'SRV', 'ANY'],
      ),
    ),
    scenario(
      'an address leads to its node or service, and an unknown one to nothing',
      dig('1.0.0.10.in-addr.arpa', 'PTR', { expect: { body: 'n1.node.dc1.consul' } }),
      dig('2.1.0.10.in-addr.arpa', 'PTR', { expect: { body: 'web.service.dc1.consul' } }),
      dig('9.9.9.10.in-addr.arpa', 'PTR', { expect: { body: 'NXDOMAIN' } }),
    ),
    scenario(
      'a name that only has names below it has no records',
      ...[
        'consul',
        'service.consul',
        'dc1.alt.test',
        '_tcp.service.consul',
        'blue.web.service.consul',
        'example.node.consul',
        '10.in-addr.arpa',
      ].map((name) =>
        dig(name, 'A', {
          expect: { body: 'NXDOMAIN' },
          differs: { id: 'dns-empty-names', at: ['body $.status'], gateway: { body: 'NOERROR' } },
        }),
      ),
    ),
  ],
};
