import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { DnsConfig } from '../../../compat/config/agent-config.ts';
import type { DnsServer } from '../../../compat/dns/dns-server.ts';
import {
  consulIsAtLeast,
  consulVersion,
  describeOlderConsul,
  describeRealConsul,
  startRealConsul,
  type RealConsul,
} from '../../support/real-consul.ts';
import { ask, type DnsQuestion } from './dns-client.ts';
import { startFakeRecursor, type FakeRecursor } from './fake-recursor.ts';
import { CatalogFixture, defaultDnsConfig, serve, type Registration } from './catalog-fixture.ts';
import { crowd, dnsRegistrations } from './registrations.ts';
import { shapeOf, comparable, type ComparableResponse } from './comparable-response.ts';

/** The same DNS configuration in both forms. */
interface Profile {
  readonly title: string;
  readonly consul: object;
  readonly ours: Partial<DnsConfig>;
}

const crowds = [2, 4, 9, 20, 40, 300, 1100];

// Answers are shuffled. Consul is asked up to this many times until one of its answers equals that of Grapevine.
const shufflesMax = 60;

const labels = [
  ...[
    'web',
    'WEB',
    'ext',
    'loopy',
    'self',
    'indir',
    'chain',
    'tagged',
    'bynode',
    'odd_name',
    'crit',
    'spaced',
  ],
  ...[
    'six',
    'mapped',
    'maint',
    'dup',
    'service',
    'query',
    'heavy',
    'nope',
    'consul',
    'v1',
    'a.b',
    'A.B',
    'far',
  ],
  ...['_web', '_tcp', '_v1', '_udp', '_dup', '_', 'n1', 'N2', 'n3', 'n4.with.dots', 'n5', 'n6', 'n8', 'n12'],
  ...[
    'n13',
    'n18',
    'server-1',
    'node',
    'web.service',
    '0a000001',
    '0A00000g',
    '20010db8000000000000000000000001',
  ],
  ...['00000000000000000000ffff0a000001', '0a0000', '0a0000011', 'ns', 'x', 'tcp', '-', '*'],
];
const keywords = [
  'service',
  'service',
  'service',
  'node',
  'node',
  'addr',
  'query',
  'connect',
  'ingress',
  'Service',
];
const datacenters = ['dc1', 'DC1', 'dc9', 'a.b'];
const domains = ['consul', 'consul', 'consul', 'Consul', 'alt.example', 'ALT.Example', 'example', 'com', ''];
const reverses = [
  ...['1.0.0.10.in-addr.arpa', '9.9.9.10.IN-ADDR.arpa', '88.0.0.10.in-addr.arpa', '13.0.0.10.in-addr.arpa'],
  ...['8.8.8.10.in-addr.arpa', '1.1.1.1.in-addr.arpa', 'arpa', 'in-addr.arpa', '0.0.10.in-addr.arpa'],
  '1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa',
  '1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.B.D.0.1.0.0.2.IP6.arpa',
  '0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa',
];
const types = [
  'A',
  'A',
  'A',
  'SRV',
  'SRV',
  'AAAA',
  'ANY',
  'TXT',
  'NS',
  'SOA',
  'MX',
  'CNAME',
  'PTR',
  'AXFR',
  'IXFR',
  'DS',
];

const anyName = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .tuple(
        fc.array(fc.constantFrom(...labels), { minLength: 0, maxLength: 2 }),
        fc.option(fc.constantFrom(...keywords), { freq: 12 }),
        fc.option(fc.constantFrom(...datacenters), { freq: 1 }),
        fc.constantFrom(...domains),
      )
      .map(([before, keyword, datacenter, domain]) =>
        [...before, keyword, datacenter, domain].filter((part) => part !== null && part !== '').join('.'),
      ),
  },
  { weight: 1, arbitrary: fc.constantFrom(...reverses) },
);
const question = fc.record({
  name: anyName.filter((name) => !differsDeliberately(name)),
  type: fc.constantFrom(...types),
  tcp: fc.boolean(),
  ednsBytes: fc.constantFrom(undefined, undefined, 100, 512, 1232, 4096),
});

/** Names that may have names below them but no records: NOERROR here, NXDOMAIN at Consul. resolver.test.ts has them. */
const parents =
  /^((_[^.]*\.){0,2}|(_[^.]*\.)?(service|query)\.|(node|addr|service\.node)\.)(dc1\.)?(consul|alt\.example)$|^((\d+\.){0,3}in-addr\.|(.\.){0,31}ip6\.)?arpa$/i;
/** Consul answers in the main domain here, although the alternative one was asked. */
const soaOfMainDomain = /ALT\.Example$/;
/** What has changed since Consul 1.8: the domain of targets, `.addr` with other types, and unknown addresses. */
const changedNames = /alt\.example$|Consul$|addr\.(?!arpa)|^((88\.0\.0|8\.8\.8)\.10|1\.1\.1\.1)\./;

function differsDeliberately(name: string): boolean {
  return (
    parents.test(name) || soaOfMainDomain.test(name) || (!consulIsAtLeast('1.21') && changedNames.test(name))
  );
}

const profiles: readonly Profile[] = [
  { title: 'defaults', consul: {}, ours: {} },
  {
    title: 'every key that changes answers',
    consul: {
      dns_config: {
        node_ttl: '10s',
        service_ttl: { web: '5s', 'we*': '7s', 'd*': '8s', '*': '9s' },
        only_passing: true,
        a_record_limit: 2,
        udp_answer_limit: 5,
        enable_truncate: true,
        enable_additional_node_meta_txt: false,
        soa: { refresh: 1, retry: 2, expire: 3, min_ttl: 4 },
      },
    },
    ours: {
      nodeTtlSeconds: 10,
      serviceTtlSeconds: { web: 5, 'we*': 7, 'd*': 8, '*': 9 },
      onlyPassing: true,
      aRecordLimit: 2,
      udpAnswerLimit: 5,
      enableTruncate: true,
      nodeMetaTxt: false,
      soa: { refreshSeconds: 1, retrySeconds: 2, expireSeconds: 3, minTtlSeconds: 4 },
    },
  },
  {
    title: 'no compression and a high answer limit',
    consul: { dns_config: { disable_compression: true, udp_answer_limit: 100, enable_truncate: true } },
    ours: { disableCompression: true, udpAnswerLimit: 100, enableTruncate: true },
  },
];

describeRealConsul('DNS compared with a real Consul', () => {
  let consul: RealConsul;
  let recursor: FakeRecursor;
  let catalog: CatalogFixture;
  let configDir = '';

  beforeAll(async () => {
    configDir = mkdtempSync(join(tmpdir(), 'grapevine-test-dns-'));
    recursor = await startFakeRecursor();
    consul = await startRealConsul({
      args: [`-config-dir=${configDir}`],
      config: { node_name: 'server-1', alt_domain: 'alt.example', translate_wan_addrs: true },
    });
    catalog = new CatalogFixture();
    const loopback = { lan: '127.0.0.1', lan_ipv4: '127.0.0.1', wan: '127.0.0.1', wan_ipv4: '127.0.0.1' };
    catalog.register({
      Node: 'server-1',
      Address: '127.0.0.1',
      TaggedAddresses: loopback,
      NodeMeta: {
        'consul-network-segment': '',
        ...(consulIsAtLeast('1.17') && { 'consul-version': consulVersion() }),
      },
      Service: { Service: 'consul', Port: consul.ports.server },
    });
    catalog.memberHealth('server-1', 'passing');
    for (const registration of [...dnsRegistrations, ...crowds.flatMap(crowd)]) {
      catalog.register(registration);
    }
    await registerEach(consul, dnsRegistrations);
    await registerCrowd(consul, crowds.flatMap(crowd));
  }, 120_000);

  afterAll(async () => {
    await consul?.stop();
    await recursor?.close();
    rmSync(configDir, { recursive: true, force: true });
  });

  async function configure(profile: Profile): Promise<DnsServer> {
    writeFileSync(join(configDir, 'dns.json'), JSON.stringify(profile.consul));
    const response = await fetch(`${consul.url}/v1/agent/reload`, { method: 'PUT' });
    expect(await response.text()).toBe('');
    return serve(catalog, { ...defaultDnsConfig, altDomain: 'alt.example.', ...profile.ours });
  }

  /**
   * Both answers to a question if they differ, otherwise undefined. With `shape`, only the types of the records are
   * compared: chance chooses which of many similar records are sent.
   */
  async function difference(
    server: DnsServer,
    asked: Omit<DnsQuestion, 'port'>,
    shape = false,
  ): Promise<{ asked: unknown; theirs: unknown; ours: unknown } | undefined> {
    const shownBy = async (port: number): Promise<ComparableResponse> => {
      const shown = comparable(await ask({ ...asked, port }));
      // Grapevine passes a recursor's message on unchanged, Consul encodes it again: the lengths differ.
      const compared = shown.status.includes('aa') ? shown : { ...shown, bytes: 0 };
      return shape ? shapeOf(compared) : compared;
    };
    const theirsAllowed = new Set<string>();
    for (let i = 0; ; i++) {
      const sent = await shownBy(consul.ports.dns);
      const ours = await shownBy(server.ports[0] as number);
      const theirs = repaired(sent, ours);
      theirsAllowed.add(JSON.stringify(theirs));
      if (theirsAllowed.has(JSON.stringify(ours)) || isOverfull(theirs, ours, asked)) return undefined;
      if (i === shufflesMax) return { asked, theirs, ours };
    }
  }

  describe.each(profiles)('$title', (profile) => {
    let server: DnsServer;

    beforeAll(async () => {
      server = await configure(profile);
    });

    afterAll(async () => {
      await server.close();
    });

    test('generated questions get the same answers', async () => {
      await fc.assert(
        fc.property(question, async (asked) => {
          expect(await difference(server, asked)).toBeUndefined();
        }),
        { numRuns: 400 },
      );
    }, 120_000);

    // A current Consul limits the records behind a CNAME otherwise than 1.8 (docs/development/conformance.md).
    describeOlderConsul(
      'as in Consul 1.8',
      () => {
        test('an address that is the name of a service with many instances gets the same answers', async () => {
          for (const name of ['to-many.service.consul', 'to-many.node.consul']) {
            for (const type of ['A', 'SRV', 'ANY', 'TXT', 'AAAA']) {
              for (const ednsBytes of [undefined, 512, 4096]) {
                for (const tcp of [false, true])
                  expect(await difference(server, { name, type, tcp, ednsBytes }, true)).toBeUndefined();
              }
            }
          }
        });
      },
      '1.9',
    );

    test.each(crowds)(
      'of a service with %s instances the same number of records is sent',
      async (count) => {
        for (const type of ['A', 'SRV', 'ANY']) {
          for (const ednsBytes of [undefined, 512, 700, 1232, 4096, 30_000]) {
            for (const tcp of [false, true]) {
              const asked = { name: `many${count}.service.consul`, type, tcp };
              expect(
                await difference(
                  server,
                  { ...asked, ...(ednsBytes === undefined ? {} : { ednsBytes }) },
                  true,
                ),
              ).toBeUndefined();
            }
          }
        }
      },
      60_000,
    );

    test('none of the questions caused a defect or an error', () => {
      expect(server.counters()).toMatchObject({ defects: 0, malformed: 0, sendErrors: 0 });
    });
  });

  test('with recursors, names outside the domain get the same answers', async () => {
    const addresses = [`127.0.0.1:${recursor.port}`];
    const server = await configure({
      title: 'recursors',
      consul: { recursors: addresses },
      ours: { recursors: addresses },
    });
    try {
      const names = ['www.example.org', 'foo.example.com', 'ref.example', 'nx.example', 'web.service.consul'];
      const more = [
        'ext.service.consul',
        'n2.node.consul',
        'query.service.consul',
        '1.1.1.1.in-addr.arpa',
        'long.example',
      ];
      for (const name of [...names, ...more]) {
        for (const type of ['A', 'SRV', 'DS', 'ANY']) {
          for (const ednsBytes of [undefined, 4096]) {
            for (const tcp of [false, true]) {
              expect(
                await difference(server, {
                  name,
                  type,
                  tcp,
                  ...(ednsBytes === undefined ? {} : { ednsBytes }),
                }),
              ).toBeUndefined();
            }
          }
        }
      }
    } finally {
      await server.close();
    }
  }, 60_000);
});

const optBytes = 11;

/**
 * Consul's response without two faults of current versions: it drops the OPT record when it shortens an answer, and sends the SOA
 * record twice for an unknown address.
 */
function repaired(theirs: ComparableResponse, ours: ComparableResponse): ComparableResponse {
  const isOpt = (record: string): boolean => record.startsWith('OPT');
  const authorities = [...new Set(theirs.authorities)];
  if (authorities.length < theirs.authorities.length) return { ...theirs, authorities, bytes: ours.bytes };
  const opt = ours.additionals.find(isOpt);
  if (opt === undefined || theirs.additionals.some(isOpt)) return theirs;
  return { ...theirs, additionals: [...theirs.additionals, opt].toSorted(), bytes: theirs.bytes + optBytes };
}

/**
 * Consul does not count its own EDNS0 record, and so can exceed the size that the client allows. Grapevine then
 * sends one record less.
 */
function isOverfull(
  theirs: ComparableResponse,
  ours: ComparableResponse,
  asked: Omit<DnsQuestion, 'port'>,
): boolean {
  if (asked.tcp === true || theirs.answers.length < 2) return false;
  if (theirs.bytes <= Math.max(asked.ednsBytes ?? 0, 512)) return false;
  return ours.answers.length === theirs.answers.length - 1;
}

async function registerEach(consul: RealConsul, registrations: readonly Registration[]): Promise<void> {
  for (const registration of registrations) {
    const { Node } = registration;
    const Checks = (registration.Checks ?? []).map((check) => ({ ...check, Name: check.CheckID, Node }));
    await put(`${consul.url}/v1/catalog/register`, { ...registration, Checks });
  }
}

/** Registers several at a time, because Consul waits for the disk at each write. */
async function registerCrowd(consul: RealConsul, registrations: readonly Registration[]): Promise<void> {
  const atOnce = 32;
  for (let at = 0; at < registrations.length; at += atOnce) {
    const operations = registrations
      .slice(at, at + atOnce)
      .flatMap(({ Node, Address, NodeMeta, Service }) => [
        { Node: { Verb: 'set', Node: { Node, Address, Meta: NodeMeta } } },
        { Service: { Verb: 'set', Node, Service: { ID: Service?.Service, ...Service } } },
      ]);
    await put(`${consul.url}/v1/txn`, operations);
  }
}

async function put(url: string, body: unknown): Promise<void> {
  const response = await fetch(url, { method: 'PUT', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
}
