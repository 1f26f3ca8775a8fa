import { expect, test } from '@jest/globals';
import { forOwnClients, translationHeader } from '../../../compat/fleet/wan-answers.ts';
import { json } from '../../../compat/wire/http.ts';
import { Query } from '../../../compat/wire/query.ts';

/** The answers of all endpoints with addresses, for a node and a service at these. */
function answers(nodeAddress: string, Address: string, Port: number): Readonly<Record<string, unknown>> {
  const Node = { Address: nodeAddress, TaggedAddresses: { wan: '192.0.2.1' } };
  const TaggedAddresses = { wan: { Address: '192.0.2.2', Port: 8080 } };
  const Service = { Address, Port, TaggedAddresses };
  const row = {
    ...Node,
    ServiceAddress: Address,
    ServicePort: Port,
    ServiceTaggedAddresses: TaggedAddresses,
  };
  return {
    '/v1/catalog/nodes': [Node, { Address: '10.0.0.9', TaggedAddresses: null }],
    '/v1/catalog/service/web': [row],
    '/v1/catalog/node/n': { Node, Services: { web: Service } },
    '/v1/catalog/node/none': null,
    '/v1/catalog/node-services/n': { Node, Services: [Service] },
    '/v1/health/service/web': [{ Node, Service, Checks: [] }],
    '/v1/query/q/execute': { Service: 'web', Nodes: [{ Node, Service }] },
  };
}

const [lan, wan] = [answers('10.0.0.1', '10.0.0.2', 80), answers('192.0.2.1', '192.0.2.2', 8080)];

test.each(Object.keys(lan))(
  '%s of another datacenter has WAN addresses only if this gateway translates',
  (path) => {
    const reply = { ...json(lan[path]), headers: { [translationHeader]: 'true', 'X-Consul-Index': '7' } };
    const shown = [true, false].map((translates) => {
      const { body, headers } = forOwnClients(reply, { path, query: Query.parse('') as Query }, translates);
      expect(headers).toEqual({ 'X-Consul-Index': '7' });
      return JSON.parse(String(body)) as unknown;
    });
    expect(shown).toEqual([wan[path], lan[path]]);
  },
);
