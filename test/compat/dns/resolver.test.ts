import { describe, expect, test } from '@jest/globals';
import { addressFor, ipText, parseIp, parseReverse } from '../../../compat/dns/addresses.ts';
import { dnsCatalog, type DnsCatalog } from '../../../compat/dns/dns-catalog.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { nameSearch } from '../../../compat/dns/name-search.ts';
import { isEncodable, parseTarget, RecordType } from '../../../compat/dns/query-names.ts';
import { ResponseCode } from '../../../compat/dns/records.ts';
import { QuestionReads, RemoteCatalogs } from '../../../compat/dns/remote-catalog.ts';
import { resolve, type Resolution, type ResolverContext } from '../../../compat/dns/resolver.ts';
import { TopicMemo } from '../../../compat/watch/topic-memo.ts';
import { serviceTtlSeconds } from '../../../compat/dns/ttl.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';
import { CatalogFixture, defaultDnsConfig, type Registration } from './catalog-fixture.ts';

function catalogWith(...registrations: readonly Registration[]): CatalogFixture {
  const catalog = new CatalogFixture();
  for (const registration of registrations) catalog.register(registration);
  return catalog;
}

function resolverOf(
  catalogs: Readonly<Record<string, CatalogFixture>>,
  options: Partial<ResolverContext> = {},
) {
  const own = new Map<string, () => DnsCatalog>();
  for (const [datacenter, catalog] of Object.entries(catalogs)) {
    const memo = new TopicMemo(catalog.view, 1000, countingScheduler());
    catalog.onCommit((touched) => memo.touch(touched));
    own.set(datacenter, () => dnsCatalog(catalog.view, memo, new QuestionReads(new RemoteCatalogs(() => 0))));
  }
  return (name: string, type: number): Resolution =>
    resolve(
      { name, type, edns: false },
      {
        config: defaultDnsConfig,
        datacenter: 'dc1',
        translateWanAddrs: false,
        catalogOf: (datacenter) => own.get(datacenter)?.(),
        executed: () => ({ kind: 'unknown' }),
        random: () => 0,
        nowMs: 1_700_000_000_000,
        answersMax: 100,
        isListed: () => true,
        followedMax: 3,
        outside: undefined,
        ...options,
      },
    );
}

function dataOf(resolution: Resolution): readonly unknown[] {
  if (resolution.kind !== 'answer') throw new Error(resolution.kind);
  return resolution.answers.map((record) => record.data);
}

const db: Registration = {
  Node: 'n1',
  Address: '10.0.0.1',
  Service: { Service: 'db', Port: 5432, Weights: { Passing: 10, Warning: 3 } },
};

describe('the parts of a name', () => {
  test('the last keyword decides, so that names may contain dots and keywords', () => {
    expect(parseTarget(['web', 'service', 'node'], false)).toMatchObject({
      kind: 'node',
      node: 'web.service',
    });
    expect(parseTarget(['a', 'b', 'node', 'service', 'dc2'], false)).toEqual({
      kind: 'service',
      service: 'node',
      tag: 'a.b',
      datacenter: 'dc2',
    });
  });

  test('only questions for SRV records may leave out `service`', () => {
    const labels = ['_web', '_tcp', 'dc1'];
    expect(parseTarget(labels, true)).toMatchObject({ kind: 'service', service: 'web', datacenter: 'dc1' });
    expect(parseTarget(labels, false)).toEqual({ kind: 'parent', datacenter: 'dc1' });
  });

  test('isEncodable refuses names that DNS cannot encode', () => {
    expect(isEncodable('a'.repeat(63))).toBe(true);
    expect(isEncodable('a'.repeat(64))).toBe(false);
    expect(isEncodable('ü'.repeat(32))).toBe(false);
    expect(isEncodable('a..b')).toBe(false);
    expect(isEncodable('.a')).toBe(false);
    expect(isEncodable(Array.from({ length: 127 }, () => 'a').join('.'))).toBe(true);
    expect(isEncodable(Array.from({ length: 128 }, () => 'a').join('.'))).toBe(false);
  });
});

describe('addresses', () => {
  test('every form of an IPv6 address is parsed', () => {
    const text = (address: string): string => ipText(parseIp(address) ?? []);
    expect(text('2001:DB8::1')).toBe('2001:db8:0:0:0:0:0:1');
    expect(text('::')).toBe('0:0:0:0:0:0:0:0');
    expect(text('1:2:3:4:5:6:7:8')).toBe('1:2:3:4:5:6:7:8');
    expect(text('64:ff9b::10.1.2.3')).toBe('64:ff9b:0:0:0:0:a01:203');
    expect(text('::ffff:10.1.2.3')).toBe('10.1.2.3');
    expect(parseIp('fe80::1%eth0')).toBeUndefined();
    expect(parseIp('www.example.org')).toBeUndefined();
  });

  test('a name for a reverse look-up must be complete', () => {
    expect(parseReverse('4.3.2.1.in-addr.arpa')).toEqual([1, 2, 3, 4]);
    expect(parseReverse('3.2.1.in-addr.arpa')).toBeUndefined();
    expect(parseReverse('999.3.2.1.in-addr.arpa')).toBeUndefined();
  });

  test('WAN addresses are used only in answers for another datacenter', () => {
    const tagged = { wan: '1.1.1.1', wan_ipv6: '2001:db8::1', lan_ipv4: '10.0.0.2' };
    expect(addressFor(RecordType.A, '10.0.0.1', tagged, false)).toBe('10.0.0.2');
    expect(addressFor(RecordType.ANY, '10.0.0.1', { wan: '1.1.1.1' }, true)).toBe('1.1.1.1');
    expect(addressFor(RecordType.AAAA, '10.0.0.1', tagged, true)).toBe('2001:db8::1');
    expect(addressFor(RecordType.AAAA, '10.0.0.1', { wan: '1.1.1.1' }, true)).toBe('');
  });
});

describe('answers', () => {
  test('a service with several ports is answered with the default one, or the one that the name contains', () => {
    const Ports = [
      { Name: 'metrics', Port: 9090 },
      { Name: 'http', Port: 8080, Default: true },
    ];
    const service = { Service: 'orders', Tags: ['v2'], Ports };
    const ask = resolverOf({ dc1: catalogWith({ Node: 'n1', Address: '10.0.0.1', Service: service }) });
    const portsAt = (name: string) =>
      dataOf(ask(name, RecordType.SRV)).map((data) => (data as { port: number }).port);
    expect(portsAt('orders.service.consul')).toEqual([8080]);
    expect(portsAt('orders.service.metrics.port.consul')).toEqual([9090]);
    expect(portsAt('v2.orders.service.Metrics.port.dc1.consul')).toEqual([9090]);
    expect(portsAt('_orders._v2.service.http.port.dc1.dc.consul')).toEqual([8080]);
    expect(ask('orders.service.grpc.port.consul', RecordType.SRV)).toMatchObject({ rcode: 3, answers: [] });
  });

  test('a datacenter may be followed by `dc`', () => {
    const ask = resolverOf({ dc1: new CatalogFixture(), dc2: catalogWith(db) });
    expect(dataOf(ask('db.service.dc2.dc.consul', RecordType.A))).toEqual(['10.0.0.1']);
    expect(dataOf(ask('n1.node.dc2.dc.consul', RecordType.A))).toEqual(['10.0.0.1']);
  });

  test('the services of a node are left out while its serfHealth is critical', () => {
    const catalog = catalogWith(db);
    const ask = resolverOf({ dc1: catalog });
    expect(dataOf(ask('db.service.consul', RecordType.A))).toEqual(['10.0.0.1']);
    catalog.memberHealth('n1', 'critical');
    expect(ask('db.service.consul', RecordType.A)).toMatchObject({ rcode: 3, answers: [] });
    catalog.memberHealth('n1', 'passing');
    expect(dataOf(ask('db.service.consul', RecordType.A))).toEqual(['10.0.0.1']);
  });

  test('every change of the catalog is in the next answer', () => {
    const catalog = catalogWith();
    const ask = resolverOf({ dc1: catalog });
    const reverse = '1.0.0.10.in-addr.arpa';
    expect(ask('db.service.consul', RecordType.A)).toMatchObject({ rcode: 3 });
    expect(ask(reverse, RecordType.A)).toMatchObject({ rcode: ResponseCode.nxDomain });
    catalog.register(db);
    expect(dataOf(ask('db.service.consul', RecordType.A))).toEqual(['10.0.0.1']);
    expect(dataOf(ask(reverse, RecordType.A))).toEqual(['n1.node.dc1.consul']);
    catalog.register({ ...db, Address: '10.0.0.9' });
    expect(dataOf(ask('db.service.consul', RecordType.A))).toEqual(['10.0.0.9']);
    expect(ask(reverse, RecordType.A)).toMatchObject({ rcode: ResponseCode.nxDomain });
    catalog.register({
      ...db,
      Address: '10.0.0.9',
      Checks: [{ CheckID: 'c', Status: 'critical', ServiceID: 'db' }],
    });
    expect(ask('db.service.consul', RecordType.A)).toMatchObject({ rcode: 3 });
    catalog.deregister('n1');
    expect(ask('n1.node.consul', RecordType.A)).toMatchObject({ rcode: 3 });
  });

  test('the weight of an instance depends on its worst check', () => {
    const weightWith = (status: string): unknown => {
      const ask = resolverOf({ dc1: catalogWith({ ...db, Checks: [{ CheckID: 'c', Status: status }] }) });
      return dataOf(ask('db.service.consul', RecordType.SRV))[0];
    };
    expect(weightWith('passing')).toMatchObject({ weight: 10 });
    expect(weightWith('warning')).toMatchObject({ weight: 3 });
    expect(weightWith('unheard of')).toMatchObject({ weight: 1 });
  });

  test('the records are in random order', () => {
    const catalog = catalogWith(
      db,
      { ...db, Node: 'n2', Address: '10.0.0.2' },
      { ...db, Node: 'n3', Address: '10.0.0.3' },
    );
    const orders = new Set<string>();
    for (const random of [() => 0, () => 0.5, () => 0.99]) {
      const data = dataOf(resolverOf({ dc1: catalog }, { random })('db.service.consul', RecordType.A));
      orders.add(data.join(' '));
      expect(data.map(String).toSorted()).toEqual(['10.0.0.1', '10.0.0.2', '10.0.0.3']);
    }
    expect(orders.size).toBe(3);
  });

  test('names of another datacenter are answered from its catalog, with WAN addresses if that is configured', () => {
    const far: Registration = {
      Node: 'far1',
      Address: '10.7.0.1',
      TaggedAddresses: { wan: '198.51.100.7' },
      Service: {
        Service: 'db',
        Port: 1,
        Address: '10.7.7.7',
        TaggedAddresses: { wan: { Address: '198.51.100.8', Port: 2 } },
      },
    };
    const catalogs = { dc1: catalogWith(db), dc2: catalogWith(far) };
    const plain = resolverOf(catalogs);
    expect(dataOf(plain('far1.node.dc2.consul', RecordType.A))).toEqual(['10.7.0.1']);
    const translating = resolverOf(catalogs, { translateWanAddrs: true });
    expect(dataOf(translating('far1.node.dc2.consul', RecordType.A))).toEqual(['198.51.100.7']);
    expect(dataOf(translating('db.service.dc2.consul', RecordType.SRV))).toEqual([
      { priority: 1, weight: 1, port: 2, target: 'c6336408.addr.dc2.consul' },
    ]);
    expect(dataOf(translating('db.service.consul', RecordType.A))).toEqual(['10.0.0.1']);
    expect(plain('db.service.dc3.consul', RecordType.A)).toMatchObject({ rcode: 3 });
  });

  test('addresses that are outside names are resolved only if there are recursors', () => {
    const catalog = catalogWith({ ...db, Address: 'db.example.com' });
    const alone = resolverOf({ dc1: catalog });
    expect(dataOf(alone('db.service.consul', RecordType.A))).toEqual(['db.example.com']);
    const config = { ...defaultDnsConfig, recursors: ['192.0.2.1'] };
    const first = resolverOf({ dc1: catalog }, { config });
    expect(first('db.service.consul', RecordType.A)).toEqual({
      kind: 'names-wanted',
      names: ['db.example.com'],
    });
    const outside = new Map([
      ['db.example.com', [{ type: 'A' as const, name: 'db.example.com', ttl: 9, data: '192.0.2.5' }]],
    ]);
    const then = resolverOf({ dc1: catalog }, { config, outside });
    expect(dataOf(then('db.service.consul', RecordType.A))).toEqual(['db.example.com', '192.0.2.5']);
  });

  test('with the domain "." every name is answered from the catalog', () => {
    const ask = resolverOf({ dc1: catalogWith(db) }, { config: { ...defaultDnsConfig, domain: '.' } });
    expect(dataOf(ask('db.service', RecordType.SRV))).toMatchObject([{ target: 'n1.node.dc1' }]);
    expect(ask('example.com', RecordType.A)).toMatchObject({ rcode: 3 });
  });
});

describe('TTLs', () => {
  test("the TTL of a service's own name wins, then that of the longest prefix", () => {
    const config = {
      ...defaultDnsConfig,
      serviceTtlSeconds: { 'web*': 3, 'w*': 2, '*': 1, web: 4.9, toString: 5 },
    };
    const ttls = ['web', 'web-1', 'wax', 'db', 'toString', 'valueOf'].map((name) =>
      serviceTtlSeconds(config, name),
    );
    expect(ttls).toEqual([4, 3, 2, 1, 5, 1]);
    expect(serviceTtlSeconds(defaultDnsConfig, 'constructor')).toBe(0);
  });
});

describe('the memo', () => {
  test('the memo has a limit and forgets entries whose topic changed', () => {
    const memo = new TopicMemo(new CatalogFixture().view, 30, countingScheduler());
    for (let i = 0; i < 1000; i++) {
      void memo.get(`name-${i}`, function* (_, dependencies) {
        dependencies.add(`topic-${i}`);
        yield;
        return [i];
      });
    }
    expect(memo.size).toBe(10);
    memo.touch(['topic-999']);
    expect(memo.size).toBe(9);
  });
});

describe('names without records', () => {
  const catalog = catalogWith(
    { Node: 'Host.eu.example', Address: '10.0.0.1', Service: { Service: 'web', Tags: ['v1.2.Blue'] } },
    db,
  );
  const ask = resolverOf({ dc1: catalog }, { config: { ...defaultDnsConfig, altDomain: 'alt.test.' } });
  const empty = (rcode: number, domain = 'consul'): object => ({
    rcode,
    answers: [],
    authorities: [{ type: 'SOA', name: domain }],
  });

  test.each([
    ['web.service.consul', RecordType.A],
    ['v1.2.blue.web.service.dc1.consul', RecordType.A],
    ['web.service.dc1.dc.alt.test', RecordType.A],
    ['_web._tcp.service.consul', RecordType.SRV],
    ['_db._tcp.dc1.consul', RecordType.SRV],
    ['host.eu.example.node.dc1.consul', RecordType.A],
    ['0a000001.addr.dc1.consul', RecordType.A],
    ['1.0.0.10.in-addr.arpa', RecordType.ANY],
  ])('a resolver that asks label by label reaches %s', (name, type) => {
    const labels = name.split('.');
    const ancestors = labels.map((_, i) => labels.slice(i).join('.')).filter((each) => each !== 'test');
    const missing = ancestors.filter((each) => {
      const resolution = ask(each, RecordType.A);
      return resolution.kind !== 'answer' || resolution.rcode !== ResponseCode.noError;
    });
    expect(missing).toEqual([]);
    expect(dataOf(ask(name, type))).toHaveLength(1);
  });

  test.each([
    'service',
    'query.dc1',
    '_tcp.query',
    'service.http.port',
    'http.port.dc1',
    'port',
    'example.node',
  ])('%s.consul has names below it, so it is NOERROR with the SOA record', (name) =>
    expect(ask(`${name}.consul`, RecordType.A)).toMatchObject(empty(ResponseCode.noError)),
  );

  test.each([
    ...[
      'nope',
      'service.nowhere',
      '_tcp.service.nowhere',
      'nope.service',
      'red.web.service',
      'lue.web.service',
    ],
    ...['ample.node', 'nope.query', '_nope._tcp', '_web._red', 'connect', 'zz.addr', '0a0000.addr'],
  ])('%s.consul is NXDOMAIN', (name) => {
    expect(ask(`${name}.consul`, RecordType.A)).toMatchObject(empty(ResponseCode.nxDomain));
  });

  test('an unknown address is NXDOMAIN, unless there are recursors', () => {
    const name = '9.9.9.10.in-addr.arpa';
    expect(ask(name, RecordType.ANY)).toMatchObject(empty(ResponseCode.nxDomain));
    const config = { ...defaultDnsConfig, recursors: ['127.0.0.1:1'] };
    expect(resolverOf({ dc1: catalog }, { config })(name, RecordType.ANY)).toEqual({ kind: 'recurse' });
  });
});

test.each([
  ['db.service.alt.test', RecordType.SRV],
  ['_consul._tcp.ALT.test', RecordType.SRV],
  ['nope.service.Alt.Test', RecordType.A],
  ['0a000001.addr.alt.test', RecordType.A],
  ['alt.test', RecordType.SOA],
  ['alt.test', RecordType.NS],
])('every name in the answer for %s (type %s) is under the alternative domain', (name, type) => {
  const server = { Node: 's1', Address: '10.0.0.2', Service: { Service: 'consul', Address: '10.0.0.3' } };
  const config = { ...defaultDnsConfig, altDomain: 'alt.test.' };
  const text = JSON.stringify(resolverOf({ dc1: catalogWith(db, server) }, { config })(name, type));
  expect(text).toMatch(/alt\.test"/i);
  expect(text).not.toContain('consul"');
});

test('dns_prefer_region gives the nearest region with matching instances, and instances without a region', async () => {
  const tags = [['a'], ['a', 'b'], ['a', 'b'], ['a', 'b']];
  const { view } = catalogWith(
    ...tags.map((Tags, i) => ({
      Node: `n${i}`,
      Address: `10.0.0.${i}`,
      Service: { Service: 'db', Port: 1, Tags },
    })),
  );
  const byNode = new Map([0, 1, 2].map((i) => [`n${i}`, i]));
  const scheduler = countingScheduler();
  const search = nameSearch({
    view,
    scheduler,
    onCommit: () => {},
    source: () => undefined,
    monoMs: () => 0,
    distanceOf: (node) => byNode.get(node),
  });
  // The distances take the way from a gateway to its light agent.
  const reads = new QuestionReads(new RemoteCatalogs(() => 0));
  const atHost = reads.gatewayCatalog('dc1', async (path) => {
    const service = new URLSearchParams(path.split('?')[1]).get('service') ?? '';
    return {
      status: 200,
      body: JSON.stringify(await search({ below: '', address: '', service }, unrestricted)),
    };
  });
  atHost.distances?.('db');
  await reads.fetchWanted();
  const catalog = { ...atHost, ...dnsCatalog(view, new TopicMemo(view, 1000, scheduler), reads) };
  const addresses = (name: string, preferRegion: boolean) =>
    new Set(
      dataOf(
        resolverOf({}, { config: { ...defaultDnsConfig, preferRegion }, catalogOf: () => catalog })(
          name,
          RecordType.A,
        ),
      ),
    );
  expect(addresses('db.service.consul', true)).toEqual(new Set(['10.0.0.0', '10.0.0.3']));
  expect(addresses('b.db.service.consul', true)).toEqual(new Set(['10.0.0.1', '10.0.0.3']));
  expect(addresses('db.service.consul', false).size).toBe(4);
});

test('a light agent tells its gateway the tag, and reads all instances only after a miss', async () => {
  const instance = {
    Node: { Node: 'n', Address: '10.0.0.1' },
    Service: { ID: 'db', Service: 'db', Tags: ['eu.primary'] },
    Checks: [],
  };
  const lookUp = async (name: string): Promise<unknown> => {
    const [reads, asked] = [new QuestionReads(new RemoteCatalogs(() => 0)), [] as string[]];
    const catalog = reads.gatewayCatalog('dc1', (path) => {
      asked.push(path.replace('/v1/health/service/', ''));
      const isFound = !path.includes('tag=') || path.endsWith('tag=eu.primary');
      return Promise.resolve({ status: 200, body: JSON.stringify(isFound ? [instance] : []) });
    });
    const answer = (): Resolution => resolverOf({}, { catalogOf: () => catalog })(name, RecordType.A);
    for (answer(); reads.wants; answer()) await reads.fetchWanted();
    const last = answer();
    return [asked, dataOf(last), 'rcode' in last && last.rcode];
  };
  expect(await lookUp('eu.primary.db.service.consul')).toEqual([
    ['db?stale&tag=eu.primary'],
    ['10.0.0.1'],
    0,
  ]);
  expect(await lookUp('primary.db.service.consul')).toEqual([['db?stale&tag=primary', 'db?stale'], [], 0]);
  expect(await lookUp('typo.db.service.consul')).toEqual([['db?stale&tag=typo', 'db?stale'], [], 3]);
});
