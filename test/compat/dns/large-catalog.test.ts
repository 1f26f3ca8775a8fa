import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { Resolver } from 'node:dns/promises';
import type { DnsServer } from '../../../compat/dns/dns-server.ts';
import { instancesHere } from '../../../compat/prepared-query/instances.ts';
import { TopicMemo } from '../../../compat/watch/topic-memo.ts';
import { countingScheduler } from '../../support/counting-scheduler.ts';
import { countRows } from '../../support/rows-read.ts';
import { CatalogFixture, serve } from './catalog-fixture.ts';

const catalog = new CatalogFixture();
const resolver = new Resolver({ timeout: 30_000 });
let server: DnsServer;
let rowsRead: () => number;
let turns: number[] = [];
const scheduler = countingScheduler(128, () => turns.push(rowsRead()));

beforeAll(async () => {
  for (let nth = 0; nth < 1000; nth++) {
    const end = `${nth >> 8}.${nth & 255}`;
    const Service = { Service: 'web', Address: `10.1.${end}`, Tags: [`t${nth}`] };
    catalog.register({ Node: `n${nth}`, Address: `10.0.${end}`, Service });
  }
  server = await serve(catalog, {}, { scheduler });
  resolver.setServers([`127.0.0.1:${server.ports[0]}`]);
  rowsRead = countRows(catalog.view);
}, 60_000);
beforeEach(() => void (turns = []));
afterAll(() => server.close());

test.each([
  ['t999.web.service.consul', 'A', '10.1.3.231'],
  ['231.3.0.10.in-addr.arpa', 'PTR', 'n999.node.dc1.consul'],
  ['231.3.1.10.in-addr.arpa', 'PTR', 'web.service.dc1.consul'],
])('%s is found some hundred rows at a time, and then without reading', async (name, type, data) => {
  expect(await resolver.resolve(name, type)).toEqual([data]);
  expect(turns.length).toBeGreaterThan(1);
  expect(Math.max(...turns, rowsRead())).toBeLessThan(400);
  expect(await resolver.resolve(name, type)).toEqual([data]);
  expect(rowsRead()).toBe(0);
});

test('questions share a long read, unless a commit between them has changed its result', async () => {
  const memo = new TopicMemo(catalog.view, 10_000, scheduler);
  catalog.onCommit((touched) => memo.touch(touched));
  const ask = async () => memo.get('web', (view, topics) => instancesHere(view, topics, 'web', 'dc1'));
  const before = [ask(), ask()];
  catalog.register({ Node: 'n999', Address: 'moved' });
  const results = new Set(await Promise.all([...before, ask(), ask()]));
  results.add(await ask());
  expect([...results].map((instances) => instances.at(-1)?.node.address)).toEqual(['10.0.3.231', 'moved']);
});
