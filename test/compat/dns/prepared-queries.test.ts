import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { untilSettled } from '../../support/until-settled.ts';
import { ask, type DnsQuestion } from './dns-client.ts';
import { comparable, type ComparableResponse } from './comparable-response.ts';

const config = { node_name: 'agent-one', dns_config: { service_ttl: { db: '7s' }, node_ttl: '3s' } };

const instance = (Node: string, Address: string, service: object): object => ({
  Node,
  Address,
  Service: service,
});

const registrations: readonly object[] = [
  instance('n1', '10.0.0.1', { Service: 'db', Port: 5432, Tags: ['primary'] }),
  instance('n2', '10.0.0.2', { Service: 'db', Port: 5433 }),
  instance('n3', '10.0.1.0', { Service: 'db', Port: 5434, Address: '2001:db8::1' }),
  instance('n4', '10.0.0.4', { Service: 'web', Port: 80, Address: 'www.example.org' }),
];

const queries: readonly object[] = [
  { Name: 'db', Service: { Service: 'db' } },
  { Name: 'primary', DNS: { TTL: '90s' }, Service: { Service: 'db', Tags: ['primary'] } },
  { Name: 'with.dots', Service: { Service: 'db', Tags: ['primary'] } },
  { Name: 'web', Service: { Service: 'web' } },
  { Name: 'empty', Service: { Service: 'none', Failover: { NearestN: 3, Datacenters: ['dc9'] } } },
  { Name: 'by-ip', Service: { Service: 'db', Near: '_ip' } },
  {
    Name: 'find-',
    Template: { Type: 'name_prefix_match', Regexp: '^find-([a-z]+)$' },
    Service: { Service: '${match(1)}', Tags: ['primary'] },
  },
];

describeRealConsul('names of prepared queries', () => {
  const agents: AgentProcess[] = [];

  beforeAll(async () => {
    agents.push(await startRealConsul({ config }), await startGateway({ config }));
    await Promise.all(agents.map(untilSettled));
    for (const { url } of agents) {
      const send = async (method: string, path: string, body: object): Promise<void> => {
        const answer = await fetch(url + path, { method, body: JSON.stringify(body) });
        if (!answer.ok) throw new Error(await answer.text());
      };
      for (const body of registrations) await send('PUT', '/v1/catalog/register', body);
      for (const body of queries) await send('POST', '/v1/query', body);
    }
  }, 90_000);

  afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

  /** Both answers, Consul's first. */
  const answersTo = (asked: Omit<DnsQuestion, 'port'>): Promise<readonly ComparableResponse[]> =>
    Promise.all(agents.map(async ({ ports }) => comparable(await ask({ ...asked, port: ports.dns }))));

  test.each([
    ...['db', 'DB', 'primary', 'with.dots', 'web', 'empty', 'nope', 'find-db', 'find-web', 'find-'],
    ...['primary.query.dc1', 'primary.query.dc9', 'x.y'],
  ])('%s gets the answers of a real Consul', async (name) => {
    const full = name.includes('.query.') ? `${name}.consul` : `${name}.query.consul`;
    for (const type of ['A', 'AAAA', 'SRV', 'ANY', 'TXT']) {
      for (const more of [{}, { tcp: true }, { ednsBytes: 4096, subnet: '10.0.0.0' }]) {
        const [theirs, ours] = await answersTo({ name: full, type, ...more });
        expect(ours).toEqual(theirs);
      }
    }
  });

  test('a query that sorts by the address of the client takes it from the EDNS client subnet', async () => {
    // The subnet 10.0.1.0/24 is the address of n3.
    for (const { ports } of agents) {
      const asked = { name: 'by-ip.query.consul', type: 'SRV', ednsBytes: 4096, subnet: '10.0.1.0' };
      for (let i = 0; i < 10; i++) {
        const { packet } = await ask({ ...asked, port: ports.dns });
        expect(packet.answers?.[0]).toMatchObject({ data: { port: 5434 } });
      }
    }
  });

  test('the form of RFC 2782 works, as in newer versions of Consul', async () => {
    const [, gateway] = agents;
    const { packet } = await ask({
      name: '_primary._tcp.query.consul',
      type: 'SRV',
      port: gateway?.ports.dns as number,
    });
    expect(packet.answers).toMatchObject([{ ttl: 90, data: { port: 5432 } }]);
  });
});
