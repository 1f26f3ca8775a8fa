import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { AskRemote } from '../../../compat/dns/remote-catalog.ts';
import type { DnsServer } from '../../../compat/dns/dns-server.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../support/real-consul.ts';
import { ask } from './dns-client.ts';
import { CatalogFixture, defaultDnsConfig, serve } from './catalog-fixture.ts';
import { dnsRegistrations } from './registrations.ts';
import { shapeOf, comparable } from './comparable-response.ts';

const services = [
  ...new Set(dnsRegistrations.flatMap(({ Service }) => (Service === undefined ? [] : [Service.Service]))),
];
const nodes = [...new Set(dnsRegistrations.map(({ Node }) => Node))];

describeRealConsul('names from a remote catalog', () => {
  let consul: RealConsul;
  let elsewhere: DnsServer;
  let here: DnsServer;
  let asked = 0;
  beforeAll(async () => {
    consul = await startRealConsul();
    const client = new FleetClient(consul.url);
    const fixture = new CatalogFixture();
    for (const registration of dnsRegistrations) {
      fixture.register(registration);
      const answer = await client.put('/v1/catalog/register', JSON.stringify(registration));
      if (answer.status !== 200) throw new Error(answer.text);
    }
    const remote: AskRemote = async (path) => {
      asked += 1;
      const { status, text } = await client.get(path);
      return { status, body: text };
    };
    here = await serve(fixture, defaultDnsConfig);
    elsewhere = await serve(new CatalogFixture(), defaultDnsConfig, { remote: () => remote });
  }, 90_000);
  afterAll(async () => {
    await Promise.all([consul?.stop(), here?.close(), elsewhere?.close()]);
  });

  test.each([
    ...services.map((name) => `${name}.service.consul`),
    ...services.map((name) => `_${name}._tcp.service.consul`),
    ...nodes.map((name) => `${name}.node.consul`),
    'v1.web.service.consul',
    'nothing.service.consul',
    'nothing.node.consul',
  ])('%s gets the same answer from the remote catalog as from a local one', async (name) => {
    for (const type of ['A', 'AAAA', 'SRV', 'ANY', 'TXT']) {
      const answers = await Promise.all(
        [here, elsewhere].map(async (server) =>
          shapeOf(comparable(await ask({ name, type, ednsBytes: 4096, port: server.ports[0] as number }))),
        ),
      );
      expect([type, answers[1]]).toEqual([type, answers[0]]);
    }
  });

  test('simultaneous questions for one name ask the remote catalog once', async () => {
    const before = asked;
    const port = elsewhere.ports[0] as number;
    await Promise.all(
      Array.from({ length: 20 }, () => ask({ name: 'heavy.service.consul', type: 'A', port })),
    );
    expect(asked - before).toBeLessThanOrEqual(1);
  });
});

describe('a remote catalog that does not answer properly', () => {
  test.each<[string, AskRemote]>([
    ['no answer', () => Promise.resolve(undefined)],
    ['an error', () => Promise.resolve({ status: 500, body: 'No cluster leader' })],
    ['no JSON', () => Promise.resolve({ status: 200, body: '<html>' })],
    ['a failed request', () => Promise.reject(new Error('gone'))],
  ])('%s gives SERVFAIL, not NXDOMAIN, and the next question asks again', async (_, failing) => {
    let remote = failing;
    const options = { remote: () => remote, monoMs: () => 0 };
    const server = await serve(new CatalogFixture(), defaultDnsConfig, options);
    const question = { name: 'web.service.consul', type: 'A', port: server.ports[0] as number };
    const codes = [(await ask(question)).packet.rcode];
    remote = () => Promise.resolve({ status: 200, body: '[]' });
    codes.push((await ask(question)).packet.rcode);
    // A success is reused.
    remote = failing;
    codes.push((await ask(question)).packet.rcode);
    await server.close();
    expect(codes).toEqual(['SERVFAIL', 'NXDOMAIN', 'NXDOMAIN']);
  });

  test('malformed entries are ignored', async () => {
    const entry = {
      Node: { Node: 'n', Address: '192.0.2.1' },
      Service: { ID: 'web', Service: 'web', Port: 80 },
      Checks: [],
    };
    const body = JSON.stringify([
      null,
      1,
      {},
      { Node: [], Service: {} },
      entry,
      { ...entry, Service: { Port: 'x' } },
    ]);
    const server = await serve(new CatalogFixture(), defaultDnsConfig, {
      remote: () => () => Promise.resolve({ status: 200, body }),
    });
    const { packet } = await ask({ name: 'web.service.consul', type: 'A', port: server.ports[0] as number });
    expect(packet.answers).toMatchObject([{ data: '192.0.2.1' }]);
    await server.close();
  });
});
