import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import { openKeyReverseReplication } from '../../../migration/reverse/keys/key-reverse-replication.ts';
import { catalogSide } from '../../../migration/report/compare/entries.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import type { ConsulReader } from '../../../migration/consul/read/consul-reader.ts';
import { TermKeys } from '../../../migration/consul/write/term-keys.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../support/live-gateway.ts';
import { NewerConsul, type NewerRules } from '../../support/newer-consul.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { ReplicationFixture, until } from '../replication/fixture.ts';
import { ask, putByTxn, readerOf, register } from '../support.ts';

// Real processes on a busy machine.
jest.setTimeout(60_000);

const strictest: NewerRules = { names: '1.21.5', refusesSlash: true };

describeRealConsul('a newer Consul', () => {
  let consul: RealConsul;
  let newer: NewerConsul;

  beforeAll(async () => {
    consul = await startRealConsul();
  });
  afterAll(() => consul.stop());
  beforeEach(async () => {
    await ask(consul.url, '/v1/kv/?recurse', 'DELETE');
    const names = [
      'inv/item 1',
      'inv/item 2',
      'inv/item ',
      'cfg:a',
      'q/a#b',
      'q/a%41',
      'q/end ',
      'plain/a',
      '/x',
    ];
    await putByTxn(consul.url, Object.fromEntries(names.map((name) => [name, `value of ${name}`])));
  });
  afterEach(() => newer.close());

  const open = async (rules: NewerRules): Promise<void> => {
    newer = await new NewerConsul(consul.url, rules).open();
  };
  const listed = async (reader: ConsulReader, prefix: string): Promise<readonly string[]> => {
    const list = await reader.list(prefix);
    return list.kind === 'list' ? list.entries.map(({ key }) => key) : [list.kind];
  };

  test.each<NewerRules>([{ names: '1.21.5' }, { names: '1.22' }, strictest])(
    'is read whatever names of keys its URLs refuse: %j',
    async (rules) => {
      await open(rules);
      const reader = readerOf(newer.url);
      expect(await listed(reader, 'inv/item ')).toEqual(['inv/item ', 'inv/item 1', 'inv/item 2']);
      expect(await listed(reader, 'cfg:')).toEqual(['cfg:a']);
      expect(await reader.keys('q/a')).toMatchObject({ names: ['q/a#b', 'q/a%41'] });
      for (const key of ['q/a#b', 'q/end ', 'inv/item ']) {
        const read = await reader.get(key);
        const value = read.kind === 'read' && read.entry !== null ? read.entry.value : '';
        expect(Buffer.from(value).toString()).toBe(`value of ${key}`);
      }
      expect(newer.refused).toBeGreaterThan(0);
    },
  );

  test('says that no request names a key with a leading slash, where transactions refuse it', async () => {
    await open(strictest);
    await expect(readerOf(newer.url).list('/x')).rejects.toMatchObject({ kind: 'unnameable' });
    await expect(readerOf(newer.url).get('/x')).rejects.toMatchObject({ kind: 'unnameable' });
  });

  test('is copied with all changes, but for keys that no request may name', async () => {
    await open(strictest);
    // So few names in a leaf that it needs prefixes which the URLs refuse.
    const limits = { leafNamesMax: 1, coldPollMs: 100 };
    const fixture = new ReplicationFixture(undefined, { source: sourceSettings(newer.url), limits });
    fixture.replication.start();
    fixture.step('kv', '', 'mirror');
    const shown = (): unknown => [fixture.keys(), fixture.replication.status()];
    const progress = (): ReturnType<typeof fixture.replication.progress> =>
      fixture.replication.progress('kv', '');
    await until(() => progress()?.backfilled === true && Object.keys(fixture.keys()).length === 8, shown);
    await putByTxn(consul.url, { 'inv/item 2': 'changed', 'cfg:b': 'new' });
    await until(() => fixture.keys()['inv/item 2'] === 'changed' && 'cfg:b' in fixture.keys(), shown);
    await until(() => progress()?.problem === undefined, shown);
    expect(fixture.keys()).not.toHaveProperty('/x');
    await fixture.replication.stop();
  });

  test('gets everything back after a cutover, but for keys that no request may name', async () => {
    await open(strictest);
    const gateway = new LiveGateway();
    const phases = new FakePhases(ruleOf('kv', '', 'cutover', { term: 1, byNode: 'another' }));
    const settings = sourceSettings(newer.url);
    const proxy = new SourceProxy(gateway, settings);
    await new TermKeys(consulOver(proxy)).check({ prefix: '', term: 1 });
    const part = openKeyReverseReplication({ ...partContext(gateway, phases, settings), proxy });
    const put = (key: string): Promise<unknown> =>
      gateway.propose({
        kind: 'kv-put',
        key,
        value: Buffer.from('ours'),
        flags: 0n,
        mode: { kind: 'plain' },
      });
    for (const key of ['/new', 'new#1', 'new 2', 'new/3']) await put(key);
    part.start();
    expect(await part.drained('', 20_000)).toBe(true);
    const at = (key: string): Promise<string> => ask(consul.url, `/v1/kv/${encodeURIComponent(key)}?raw`);
    expect(await Promise.all(['new#1', 'new 2', 'new/3'].map(at))).toEqual(['ours', 'ours', 'ours']);
    expect(gateway.complaints.filter((text) => text.includes('refuses requests that name'))).toHaveLength(1);
    expect(part.state('')?.uncopied.some).toEqual([{ key: '/x', why: 'unnameable' }]);
    await part.stop();
    proxy.close();
  });

  test('is asked again where it refuses a request for its rate', async () => {
    await open({ refusedEvery: 2 });
    const proxy = new SourceProxy(new LiveGateway(), sourceSettings(newer.url));
    const answers = [];
    for (const method of ['GET', 'PUT', 'GET', 'PUT'] as const) {
      const body = method === 'PUT' ? { body: 'x' } : {};
      answers.push(await proxy.ask({ method, path: '/v1/kv/plain/a', token: '', ...body }));
    }
    expect(answers.map((answer) => answer.kind === 'answer' && answer.status)).toEqual([200, 200, 200, 200]);
    expect(newer.refused).toBeGreaterThan(2);
    proxy.close();
  });

  test('has a service with several ports, which both sides show alike', async () => {
    await register(consul.url, {
      Node: 'host',
      Address: '192.0.2.1',
      Service: { Service: 'multi', Port: 1 },
    });
    await open({ portsOf: 'multi' });
    const { services } = await readerOf(newer.url).node('host');
    const there = services.get('multi');
    if (there === undefined) throw new Error('no service');
    const Ports = [
      { Name: 'http', Port: 8080, Default: true },
      { Name: 'metrics', Port: 9090, Default: false },
    ];
    const here = { ...there, raw: { ...there.raw, Ports } };
    const contents = [there, here].map((entry) => catalogSide('service', 'host/multi', entry, false).content);
    expect(contents[0]).toContain('9090');
    expect(contents[1]).toBe(contents[0]);
  });
});
