import { once } from 'node:events';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { must } from '../../../../src/kernel/assert.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import { kvEntry } from '../../../../src/state/kv/kv.ts';
import { encodeKv } from '../../../../src/state/values.ts';
import {
  openKeyReverseReplication,
  type KeyReverseReplication,
} from '../../../../migration/reverse/keys/key-reverse-replication.ts';
import { mismatchOf } from '../../../../migration/report/compare/entries.ts';
import { SideReader } from '../../../../migration/report/compare/side-reader.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { keeperName } from '../../../../migration/consul/rules/keeper.ts';
import { TermKeys } from '../../../../migration/consul/write/term-keys.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { startGateway } from '../../../support/gateway-process.ts';
import { putCatalog } from '../catalog/put-catalog.ts';
import { until } from '../../../support/until.ts';

const copied = encodeKv({ value: Buffer.from('copied'), flags: 7n, lockIndex: 0, session: '' });

describeRealConsul('after a cutover', () => {
  let consul: RealConsul;
  let gateway: LiveGateway;
  let phases: FakePhases;
  let proxy: SourceProxy;
  let part: KeyReverseReplication;
  let bypassed: string[];
  let lost: Promise<void>;
  let onLost: () => void;
  let emptySnapshot: ArrayBuffer;
  let run = 0;
  let prefix = '';

  const open = (untilApplied?: () => Promise<unknown>): KeyReverseReplication => {
    const context = partContext(gateway, phases, sourceSettings(consul.url));
    const whole: typeof context = {
      ...context,
      consul: consulOver(proxy),
      evidence: {
        ...context.evidence,
        mark: (what, detail) => (what === 'fork' ? onLost() : void bypassed.push(detail)),
      },
    };
    return openKeyReverseReplication(whole, untilApplied);
  };
  const put = (key: string, value: string): Promise<unknown> =>
    gateway.propose({
      kind: 'kv-put',
      key: prefix + key,
      value: Buffer.from(value),
      flags: 7n,
      mode: { kind: 'plain' },
    });
  const remove = (key: string): Promise<unknown> => gateway.propose({ kind: 'kv-delete', key: prefix + key });
  const there = async (key: string): Promise<string | undefined> => {
    const answer = await fetch(`${consul.url}/v1/kv/${prefix}${key}?raw`);
    return answer.status === 404 ? undefined : answer.text();
  };
  const putThere = async (key: string, value: string): Promise<void> => {
    await fetch(`${consul.url}/v1/kv/${prefix}${key}?flags=7`, { method: 'PUT', body: value });
  };

  beforeAll(async () => {
    consul = await startRealConsul();
    emptySnapshot = await (await fetch(`${consul.url}/v1/snapshot`)).arrayBuffer();
  });
  afterAll(async () => {
    await consul.stop();
  });
  beforeEach(async () => {
    run += 1;
    prefix = `run${run}/`;
    bypassed = [];
    lost = new Promise((resolve) => {
      onLost = resolve;
    });
    gateway = new LiveGateway();
    const sinceMs = gateway.state.nowUs / 1000;
    phases = new FakePhases(ruleOf('kv', prefix, 'cutover', { term: 1, byNode: gateway.nodeId, sinceMs }));
    proxy = new SourceProxy(gateway, sourceSettings(consul.url));
    await putThere('old', 'before');
    await putThere('gone', 'before');
    await put('old', 'before');
    await put('gone', 'before');
    await remove('gone');
    // As at a cutover: the term key is set after all earlier writes.
    await new TermKeys(consulOver(proxy)).check({ prefix, term: 1 });
    part = open();
  });
  afterEach(async () => {
    await part.stop();
    proxy.close();
  });

  test('a new key is copied where its zone has a lower term than another zone of the rule', async () => {
    phases.set(ruleOf('kv', prefix, 'cutover', { term: 9, byNode: gateway.nodeId }));
    await put('new', 'after');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect([await there('new'), bypassed]).toEqual(['after', []]);
  });

  test('a key that is created before the term key is set is copied to a source whose index is a clock', async () => {
    // As in the demo without Consul.
    const source = await startGateway();
    try {
      proxy.close();
      proxy = new SourceProxy(gateway, sourceSettings(source.url));
      part = open();
      await put('new', 'after');
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      expect(part.contested(prefix, '', 10)).toEqual([]);
      expect(await (await fetch(`${source.url}/v1/kv/${prefix}new?raw`)).text()).toBe('after');
    } finally {
      await part.stop();
      await source.stop();
    }
  });

  test('a key is not contested by a gateway that has stopped copying it, since the next owner writes it', async () => {
    await put('old', 'after');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('old', 'by the next owner');
    await put('old', 'late');
    const { ask } = proxy;
    await new Promise<void>((resolve) => {
      proxy.ask = (question) => {
        resolve(part.stop());
        return ask.call(proxy, question);
      };
    });
    expect(part.contested(prefix, '', 10)).toEqual([]);
  });

  test('a rollback can prepare, and tombstones are released, while clients write so steadily that the queue is never empty', async () => {
    const { ask } = proxy;
    let writes = 0;
    proxy.ask = async (question) => {
      await put('busy', String((writes += 1)));
      return ask.call(proxy, question);
    };
    await put('new', 'after');
    part.start();
    expect(await part.caughtUp(prefix, 30_000)).toBe(true);
    expect(await there('new')).toBe('after');
    expect(await part.prepareLocks(prefix, 30_000)).toBe(true);
    expect(await part.drained(prefix, 200)).toBe(false);
    const index = gateway.view.highestIndex();
    await until(() => must(part.tombstonesNeededFrom()) >= index);
  });

  test('changed, new and removed keys are copied to Consul, with their flags', async () => {
    await put('old', 'after');
    await put('new', 'after');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await put('new', 'later');
    await put('short-lived', 'x');
    await remove('short-lived');
    expect(await part.drained(prefix, 10_000)).toBe(true);

    expect(await there('old')).toBe('after');
    expect(await there('new')).toBe('later');
    expect(await there('short-lived')).toBeUndefined();
    expect(await there('gone')).toBeUndefined();
    const [row] = (await (await fetch(`${consul.url}/v1/kv/${prefix}new`)).json()) as { Flags: number }[];
    expect(row?.Flags).toBe(7);
    expect(part.state(prefix)).toMatchObject({ pending: 0, lagMs: 0, quarantined: 0, lost: false });
  });

  test('a deleted key leaves no row, and can be written again, at the gateways or past them', async () => {
    const step = async (change: (key: string) => Promise<unknown>): Promise<void> => {
      for (const key of ['a', 'b']) await change(key);
      expect(await part.drained(prefix, 10_000)).toBe(true);
    };
    part.start();
    await step((key) => put(key, 'first'));
    await step(remove);
    expect(
      [...gateway.view.range(Kind.copiedBack, 'k/', 'k0')].filter(({ value }) => value !== null),
    ).toEqual([]);
    await putThere('b', 'theirs');
    await step((key) => put(key, 'again'));
    expect([await there('a'), await there('b')]).toEqual(['again', 'theirs']);
    expect(part.contested(prefix, '', 10)).toMatchObject([{ key: `${prefix}b` }]);
  });

  test('a key that the gateways never had is contested, and is deleted only when an operator says so', async () => {
    await putThere('missed', 'before');
    await new TermKeys(consulOver(proxy)).check({ prefix, term: 2 });
    phases.set(ruleOf('kv', prefix, 'cutover', { term: 2, byNode: gateway.nodeId }));
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('missed')).toBe('before');
    expect(part.contested(prefix, '', 10)).toMatchObject([{ key: `${prefix}missed`, why: 'created' }]);
    await part.keep([`${prefix}missed`], 'here');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('missed')).toBeUndefined();
  });

  test('the tombstone of a deleted key is needed until Consul has the deletion', async () => {
    const deletedAt = gateway.view.get(Kind.kv, `${prefix}gone`)?.modifyIndex ?? Number.NaN;
    expect(part.tombstonesNeededFrom()).toBeLessThan(deletedAt);
    part.start();
    while ((part.tombstonesNeededFrom() ?? 0) < deletedAt)
      await new Promise((resolve) => setTimeout(resolve, 5));
    expect(await there('gone')).toBeUndefined();
    phases.set(ruleOf('kv', prefix, 'final', { term: 1, byNode: gateway.nodeId }));
    expect(part.tombstonesNeededFrom()).toBeUndefined();
  });

  test('a key that was written directly at Consul is contested, and everything else is copied', async () => {
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await put('a', 'ours');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('a', 'theirs');
    await put('a', 'ours again');
    await put('b', 'ours');
    expect(await part.drained(prefix, 10_000)).toBe(true);

    expect(await there('a')).toBe('theirs');
    expect(await there('b')).toBe('ours');
    expect(part.contested(prefix, '', 10)).toMatchObject([{ key: `${prefix}a`, why: 'changed' }]);
    // The report has the write without the key's name.
    expect(bypassed).toEqual([`a key below "${prefix}" was changed at Consul, bypassing the gateways`]);

    await part.keep([`${prefix}a`], 'here');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('a')).toBe('ours again');
    expect(part.contested(prefix, '', 10)).toEqual([]);
  });

  test("an operator can keep Consul's value of a contested key, or its deletion, and of no other key", async () => {
    const here = (key: string): string | undefined => {
      const row = gateway.view.get(Kind.kv, prefix + key);
      const entry = row && kvEntry(row);
      return entry && Buffer.from(entry.value).toString();
    };
    part.start();
    for (const key of ['a', 'b']) await put(key, 'ours');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('a', 'theirs');
    await fetch(`${consul.url}/v1/kv/${prefix}b`, { method: 'DELETE' });
    for (const key of ['a', 'b']) await put(key, 'ours again');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await expect(part.keep([`${prefix}old`], 'consul')).rejects.toThrow('is not contested');

    await part.keep([`${prefix}a`, `${prefix}b`], 'consul');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect([here('a'), await there('a'), here('b'), await there('b')]).toEqual([
      'theirs',
      'theirs',
      undefined,
      undefined,
    ]);
    expect(part.contested(prefix, '', 10)).toEqual([]);
  });

  test("Consul's value replaces neither a write during its reading, nor the value of a lock's holder", async () => {
    const key = `${prefix}a`;
    part.start();
    await put('a', 'ours');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('a', 'theirs');
    await put('a', 'ours again');
    expect(await part.drained(prefix, 10_000)).toBe(true);

    const keeping = part.keep([key], 'consul').catch(String);
    // This write is applied at once, and so before Consul can respond.
    await put('a', 'meanwhile');
    expect(await keeping).toContain('it has just changed');

    await putCatalog(gateway, '/v1/catalog/register', { Node: gateway.nodeName, Address: '127.0.0.1' });
    const id = '00000000-0000-4000-8000-000000000001';
    const session = { id, name: '', node: gateway.nodeName, lockDelayNs: 0, behavior: 'release' } as const;
    await gateway.propose({
      kind: 'session-create',
      session: { ...session, ttl: '', nodeChecks: [], serviceChecks: null },
    });
    const mode = { kind: 'acquire', session: id } as const;
    await gateway.propose({ kind: 'kv-put', key, value: Buffer.from('holder'), flags: 0n, mode });
    await expect(part.keep([key], 'consul')).rejects.toThrow('is locked here');
  });

  test('a sweep finds keys that were made or removed directly at Consul', async () => {
    await put('a', 'ours');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('foreign', 'theirs');
    await fetch(`${consul.url}/v1/kv/${prefix}a`, { method: 'DELETE' });
    expect(await part.sweep(prefix)).toMatchObject({ differing: 2, bypassed: 2 });
    expect(part.contested(prefix, '', 10)).toMatchObject([
      { key: `${prefix}a`, why: 'deleted' },
      { key: `${prefix}foreign`, why: 'created' },
    ]);
  });

  test('keys that were written while copying was stopped are copied after a restart, and earlier copies are known', async () => {
    await put('a', 'one');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await part.stop();
    await put('a', 'two');
    await put('b', 'two');
    part = open();
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('a')).toBe('two');
    expect(await there('b')).toBe('two');
    expect(part.state(prefix)).toMatchObject({ quarantined: 0 });
  });

  test.each(['before the cutover', 'after it'])(
    'a source that is restored from a snapshot of %s gets all keys again, and none is contested',
    async (when) => {
      const save = async (): Promise<ArrayBuffer> => (await fetch(`${consul.url}/v1/snapshot`)).arrayBuffer();
      const before = when === 'after it' ? undefined : emptySnapshot;
      await gateway.propose({
        kind: 'mirror-apply',
        source: 'dc1:test',
        timeline: 0,
        cursors: {},
        records: [
          { kind: Kind.kv, key: `${prefix}copied`, stamp: 1, born: 1, value: copied, ix: null },
          { kind: Kind.kv, key: `${prefix}old`, stamp: 1, born: 1, value: copied, ix: null },
        ],
      });
      await putThere('copied', 'copied');
      await new TermKeys(consulOver(proxy)).check({ prefix, term: 1 });
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      for (const key of ['a', 'b', 'late']) await put(key, 'first');
      expect(await part.drained(prefix, 10_000)).toBe(true);
      const snapshot = before ?? (await save());
      await put('a', 'second');
      await put('c', 'second');
      await remove('b');
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await fetch(`${consul.url}/v1/snapshot`, { method: 'PUT', body: snapshot });
      // Another client goes on writing at Consul, so that its indexes are soon as high as before.
      for (let i = 0; i < 30; i++)
        await fetch(`${consul.url}/v1/kv/other/${i}`, { method: 'PUT', body: 'x' });
      await put('late', 'third');
      // One round finds the restore, the next one compares everything.
      await lost;
      expect(await part.drained(prefix, 20_000)).toBe(true);

      expect(part.contested(prefix, '', 10)).toEqual([]);
      const keys = ['a', 'b', 'c', 'late', 'copied'];
      expect(await Promise.all(keys.map(there))).toEqual(['second', undefined, 'second', 'third', 'copied']);
      await putThere('copied', 'theirs');
      expect(await part.sweep(prefix)).toMatchObject({ bypassed: 1 });
    },
  );

  test('a large value is copied again to a restored source that lacks it', async () => {
    await put('large', 'first'.repeat(90_000));
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    const snapshot = await (await fetch(`${consul.url}/v1/snapshot`)).arrayBuffer();
    await put('large', 'other'.repeat(90_000));
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await fetch(`${consul.url}/v1/snapshot`, { method: 'PUT', body: snapshot });
    await put('large', 'third'.repeat(90_000));
    await lost;
    expect(await part.drained(prefix, 20_000)).toBe(true);
    expect(await there('large')).toBe('third'.repeat(90_000));
    expect(part.contested(prefix, '', 10)).toEqual([]);
  });

  test('nothing is written once Consul has a later term', async () => {
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await new TermKeys(consulOver(proxy)).check({ prefix, term: 2 });
    await put('a', 'too late');
    await until(() => part.state(prefix)?.problem?.includes('term 2') === true);
    expect(await part.drained(prefix, 1000)).toBe(false);
    expect(await there('a')).toBeUndefined();
    expect(part.state(prefix)?.problem).toMatch(/term 2/);
  });

  test('keys of a zone that was delegated after the cutover are copied by its new owner, and by the earlier one once it has them again', async () => {
    await gateway.propose({ kind: 'zone-delegate', prefix, toNodeId: 'other-gateway' });
    part.start();
    expect(part.state(prefix)).toBeUndefined();
    await gateway.propose({ kind: 'zone-takeover', prefix: `${prefix}eu/`, reason: 'a test' });
    await put('eu/a', 'ours');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('eu/a')).toBe('ours');
    // Another gateway owns that.
    expect(await there('gone')).toBe('before');

    await gateway.propose({ kind: 'zone-delegate', prefix: `${prefix}eu/`, toNodeId: 'other-gateway' });
    await putThere('eu/a', 'theirs');
    await gateway.propose({ kind: 'zone-takeover', prefix: `${prefix}eu/`, reason: 'a test' });
    await put('eu/a', 'ours again');
    const isCopied = async (): Promise<boolean> => (await there('eu/a')) === 'ours again';
    while (!(await isCopied())) await new Promise((resolve) => setTimeout(resolve, 20));
    expect(part.state(prefix)).toMatchObject({ quarantined: 0 });
  });

  test('direct writes that no sweep has found yet are contested after a change of zones', async () => {
    await put('eu/a', 'ours');
    await put('us/a', 'ours');
    part.start();
    const { stamp } = must(gateway.view.get(Kind.kv, `${prefix}us/a`));
    await until(async () => {
      const marks = await consulOver(proxy).reader.list('_gw/replicated/');
      return (
        marks.kind === 'list' && marks.entries.some(({ value }) => Buffer.from(value).includes(String(stamp)))
      );
    });
    await putThere('eu/a', 'direct');
    await putThere('us/a', 'direct');
    await gateway.propose({ kind: 'zone-delegate', prefix: `${prefix}eu/`, toNodeId: 'other-gateway' });
    await gateway.propose({ kind: 'zone-takeover', prefix: `${prefix}eu/`, reason: 'a test' });
    await until(() => part.state(prefix)?.quarantined === 2);
    expect([await there('eu/a'), await there('us/a')]).toEqual(['direct', 'direct']);
  });

  test('a contested key stays contested at the next single owner, and the decision there also holds for the first', async () => {
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await putThere('old', 'direct');
    await part.sweep(prefix);
    await gateway.propose({ kind: 'zone-delegate', prefix, toNodeId: 'other-gateway' });
    await part.stop();
    const first = gateway;
    gateway = new LiveGateway();
    phases = new FakePhases(ruleOf('kv', prefix, 'cutover', { term: 1, byNode: 'other-gateway' }));
    await put('old', 'later');
    part = open();
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect([await there('old'), part.state(prefix)?.quarantined]).toEqual(['direct', 1]);

    await part.keep([`${prefix}old`], 'here');
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await part.stop();
    gateway = first;
    await gateway.propose({ kind: 'zone-takeover', prefix, reason: 'a test' });
    await put('old', 'last');
    part = open();
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect([await there('old'), part.state(prefix)?.quarantined]).toEqual(['last', 0]);
  });

  test('a copied key that was deleted directly is contested, though a client has written it since', async () => {
    const records = [{ kind: Kind.kv, key: `${prefix}copied`, stamp: 1, born: 1, value: copied, ix: null }];
    await gateway.propose({ kind: 'mirror-apply', source: 'dc1:test', timeline: 0, cursors: {}, records });
    await put('copied', 'later');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(part.contested(prefix, '', 10)).toMatchObject([{ key: `${prefix}copied`, why: 'deleted' }]);
  });

  test.each([
    ['write right after a large value', 'x'.repeat(450_000), 'direct'],
    ['deletion right after a transaction whose response is lost', 'small', undefined],
  ])('a direct %s is contested', async (_, value, direct) => {
    const { ask } = proxy;
    proxy.ask = async (question) => {
      const answer = await ask.call(proxy, question);
      if ((await there('a')) !== value) return answer;
      proxy.ask = ask;
      const request = direct === undefined ? { method: 'DELETE' } : { method: 'PUT', body: direct };
      await fetch(`${consul.url}/v1/kv/${prefix}a`, request);
      return direct === undefined ? { kind: 'unknown', why: 'a test' } : answer;
    };
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    await put('a', value);
    await until(() => part.state(prefix)?.quarantined === 1);
    expect(await there('a')).toBe(direct);
  });

  describe('in a rollback', () => {
    const session = async (): Promise<string> => {
      const body = JSON.stringify({ Name: 'a test', LockDelay: '0s', TTL: '60s' });
      const answer = await fetch(`${consul.url}/v1/session/create`, { method: 'PUT', body });
      return ((await answer.json()) as { ID: string }).ID;
    };
    const lock = async (key: string, id: string, paired: boolean): Promise<void> => {
      const about = {
        id,
        name: 'a test',
        node: gateway.nodeName,
        lockDelayNs: 0,
        behavior: 'release',
      } as const;
      const made = { ...about, ttl: '', nodeChecks: [], serviceChecks: null, ...(paired && { paired }) };
      await gateway.propose({ kind: 'session-create', session: made });
      const outcome = await gateway.propose({
        kind: 'kv-put',
        key: prefix + key,
        value: Buffer.from('holder'),
        flags: 7n,
        mode: { kind: 'acquire', session: id },
      });
      expect(outcome).toMatchObject({ applied: true });
    };
    beforeEach(() =>
      putCatalog(gateway, '/v1/catalog/register', { Node: gateway.nodeName, Address: '127.0.0.1' }),
    );
    const holder = async (key: string): Promise<string | undefined> => {
      const [row] = (await (await fetch(`${consul.url}/v1/kv/${prefix}${key}`)).json()) as {
        Session?: string;
      }[];
      return row?.Session;
    };

    const isKept = async (key: string): Promise<boolean> => {
      const id = await holder(key);
      return (
        id !== undefined &&
        (await (await fetch(`${consul.url}/v1/session/info/${id}`)).text()).includes(keeperName)
      );
    };

    test('new locks get the keeper and keep their order by CreateIndex, also one that is deleted and taken again', async () => {
      const id = await session();
      part.start();
      for (const keys of [['q/c', 'q/b'], ['q/e', 'q/a', 'q/d'], ['q/b']]) {
        expect(await part.drained(prefix, 10_000)).toBe(true);
        for (const key of keys) {
          await gateway.propose({ kind: 'kv-delete', key: prefix + key });
          await lock(key, id, true);
        }
      }
      expect(await part.drained(prefix, 10_000)).toBe(true);
      const answer = await fetch(`${consul.url}/v1/kv/${prefix}q/?recurse`);
      const entries = (await answer.json()) as { Key: string; CreateIndex: number }[];
      const keys = entries
        .toSorted((a, b) => a.CreateIndex - b.CreateIndex)
        .map(({ Key }) => Key.slice(prefix.length));
      expect(keys).toEqual(['q/c', 'q/e', 'q/a', 'q/d', 'q/b']);
      expect(new Set(await Promise.all(keys.map(isKept)))).toEqual(new Set([true]));
    });

    test("after a restart the end of the keeper's session contests no free or deleted lock, but a direct write does", async () => {
      const id = await session();
      for (const key of ['deleted', 'freed', 'direct']) await lock(key, id, true);
      await lock('held', await session(), true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await gateway.propose({ kind: 'session-destroy', id });
      for (const key of ['deleted', 'direct']) await remove(key);
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.stop();
      part = open();
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);

      // As when the server of Consul leaves, on whose node the session is.
      await fetch(`${consul.url}/v1/session/destroy/${await holder('deleted')}`, { method: 'PUT' });
      await putThere('direct', 'by a client of Consul');
      await put('freed', 'new');
      expect(await part.drained(prefix, 30_000)).toBe(true);
      await part.sweep(prefix);
      expect(part.contested(prefix, '', 10).map(({ key }) => key)).toEqual([`${prefix}direct`]);
      expect(await there('freed')).toBe('new');
    });

    test('a comparison finds no difference in a key that the keeper holds, even if it is deleted here', async () => {
      await lock('leader', await session(), true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      const reader = new SideReader({ reader: consulOver(proxy).reader, skipServers: true, reveal: false });
      const kept = must(await reader.key(`${prefix}leader`));
      const here = { ...kept, session: 'the holder' };
      expect([here, undefined, { ...here, flags: 8n }].map((each) => mismatchOf(kept, each))).toEqual([
        null,
        null,
        'flags',
      ]);
    });

    test.each([1, 2, 29, 30, 100])(
      'a rollback restores a LockIndex of %i, of a held and of a free lock',
      async (count) => {
        const id = await session();
        await lock('held', id, true);
        part.start();
        expect(await part.drained(prefix, 10_000)).toBe(true);
        const change = (key: string, kind: 'acquire' | 'release'): Promise<unknown> =>
          gateway.propose({
            kind: 'kv-put',
            key: prefix + key,
            value: Buffer.from('v'),
            flags: 7n,
            mode: { kind, session: id },
          });
        await change('held', 'release');
        for (let i = 0; i < count; i++) {
          for (const key of i < count - 2 ? ['held', 'free'] : ['free']) {
            await change(key, 'acquire');
            await change(key, 'release');
          }
        }
        await change('held', 'acquire');
        expect(await part.prepareLocks(prefix, 10_000)).toBe(true);
        await part.handOver(prefix, false);
        const entries: unknown = await (await fetch(`${consul.url}/v1/kv/${prefix}?recurse`)).json();
        const written = { Value: 'dg==', Flags: 7 };
        expect(entries).toMatchObject([
          { Key: `${prefix}free`, LockIndex: count, ...written },
          { Key: `${prefix}held`, LockIndex: Math.max(2, count), Session: id, ...written },
          { Key: `${prefix}old` },
        ]);
        expect([await holder('free'), part.contested(prefix, '', 10)]).toEqual([undefined, []]);
      },
    );

    test('a rollback restores a high LockIndex of a lock that changes hands before each request to Consul', async () => {
      const id = await session();
      await lock('held', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      let count = 1;
      const changeHands = async (): Promise<void> => {
        const write = { kind: 'kv-put', key: `${prefix}held`, value: Buffer.from('v'), flags: 0n } as const;
        count += 1;
        await Promise.all(
          (['release', 'acquire'] as const).map((kind) =>
            gateway.propose({ ...write, mode: { kind, session: id } }),
          ),
        );
      };
      for (let n = 0; n < 200; n++) await changeHands();
      const { ask } = proxy;
      proxy.ask = async (question) => {
        await changeHands();
        return ask.call(proxy, question);
      };
      expect(await part.prepareLocks(prefix, 30_000)).toBe(true);
      proxy.ask = ask;
      expect(await part.drained(prefix, 30_000)).toBe(true);
      await part.handOver(prefix, false);
      const entries: unknown = await (await fetch(`${consul.url}/v1/kv/${prefix}held`)).json();
      expect(entries).toMatchObject([{ LockIndex: count, Session: id }]);
    });

    test('Consul takes over a lock with the session that holds it, and the keeper has it before, and after a rollback that is called off', async () => {
      const id = await session();
      await lock('leader', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      expect(await isKept('leader')).toBe(true);
      await part.handOver(prefix, false);
      expect(await holder('leader')).toBe(id);
      expect(await there('leader')).toBe('holder');

      part.keepAuthority(prefix);
      while (!(await isKept('leader'))) await new Promise((resolve) => setTimeout(resolve, 20));
      await put('leader', 'changed');
      expect(await part.drained(prefix, 10_000)).toBe(true);
      expect(await there('leader')).toBe('changed');
      await part.handOver(prefix, false);
      expect(await holder('leader')).toBe(id);
      expect(part.contested(prefix, '', 10)).toEqual([]);
    });

    test.each(['applied', 'delayed'])(
      'hands over many locks although a parallel transaction is %s without a response',
      async (fate) => {
        const id = await session();
        const keys = Array.from({ length: 70 }, (_, n) => `lock-${n}`);
        for (const key of keys) await lock(key, id, true);
        part.start();
        expect(await part.drained(prefix, 30_000)).toBe(true);
        const { ask } = proxy;
        const unanswered: Parameters<typeof ask>[0][] = [];
        proxy.ask = async (question) => {
          if (
            unanswered.length > 0 ||
            question.body?.toString().includes('"check-index","Key":"_gw/progress/') !== true
          )
            return ask.call(proxy, question);
          unanswered.push(question);
          if (fate === 'applied') await ask.call(proxy, question);
          return { kind: 'unknown', why: 'a test' };
        };
        await part.handOver(prefix, false, 30_000);
        expect(new Set(await Promise.all(keys.map(holder)))).toEqual(new Set([id]));
        expect(await Promise.all(unanswered.map((question) => ask.call(proxy, question)))).toMatchObject([
          { status: 409 },
        ]);

        part.keepAuthority(prefix);
        for (const key of keys) await put(key, 'changed');
        expect(await part.drained(prefix, 30_000)).toBe(true);
        expect(new Set(await Promise.all(keys.map((key) => there(key))))).toEqual(new Set(['changed']));
        expect(part.contested(prefix, '', 10)).toEqual([]);
      },
    );

    test('the keeper gets a lock back though Consul does not answer at first', async () => {
      const id = await session();
      await lock('leader', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.handOver(prefix, false);
      const { ask } = proxy;
      let unsent = 0;
      proxy.ask = async (question) => {
        if (unsent > 0 || question.body?.toString().includes('"unlock"') !== true)
          return ask.call(proxy, question);
        unsent += 1;
        return { kind: 'unsent', why: 'a test' };
      };
      part.keepAuthority(prefix);
      while (!(await isKept('leader'))) await new Promise((resolve) => setTimeout(resolve, 20));
      expect(unsent).toBe(1);
      // The next comparison would find the lock, too, half a minute later.
    }, 15_000);

    test('the keeper takes a lock after its lock-delay, though the value was written meanwhile', async () => {
      const made = await fetch(`${consul.url}/v1/session/create`, {
        method: 'PUT',
        body: '{"LockDelay":"2s"}',
      });
      const { ID } = (await made.json()) as { ID: string };
      await fetch(`${consul.url}/v1/kv/${prefix}leader?flags=7&acquire=${ID}`, {
        method: 'PUT',
        body: 'holder',
      });
      await lock('leader', await session(), true);
      await fetch(`${consul.url}/v1/session/destroy/${ID}`, { method: 'PUT' });
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await put('leader', 'later');
      expect(await part.untilKept({ key: `${prefix}leader` }, 10_000)).toBe(true);
      expect(await isKept('leader')).toBe(true);
    });

    test('after a restart, only a lock that its holder has at Consul waits for the other gateways', async () => {
      const id = await session();
      await lock('kept', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.stop();
      for (const key of ['free', 'held']) await lock(key, id, true);
      await fetch(`${consul.url}/v1/kv/${prefix}held?flags=7&acquire=${id}`, {
        method: 'PUT',
        body: 'holder',
      });
      const applied = new AbortController();
      part = open(() => once(applied.signal, 'abort'));
      part.start();

      const untilKept = (key: string, waitMs: number): Promise<boolean> =>
        part.untilKept({ key: prefix + key }, waitMs);
      expect([await untilKept('kept', 10_000), await untilKept('free', 10_000)]).toEqual([true, true]);
      expect([await isKept('kept'), await isKept('free')]).toEqual([true, true]);
      expect([await untilKept('held', 300), await holder('held')]).toEqual([false, id]);

      applied.abort();
      expect([await untilKept('held', 10_000), await isKept('held')]).toEqual([true, true]);
    }, 30_000);

    test('after an aborted rollback the keeper takes a lock back, though another gateway does not respond', async () => {
      const id = await session();
      await lock('leader', id, true);
      const applied = new AbortController();
      part = open(() => once(applied.signal, 'abort'));
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.handOver(prefix, false);
      expect(await holder('leader')).toBe(id);

      part.keepAuthority(prefix);
      expect(await part.untilKept({ key: `${prefix}leader` }, 10_000)).toBe(true);
      expect(await isKept('leader')).toBe(true);
    }, 30_000);

    test('a lock that a client asks for does not wait for the backoff after an outage of Consul', async () => {
      await lock('leader', await session(), true);
      const { ask } = proxy;
      let lastFailureMs = performance.now();
      proxy.ask = () => {
        lastFailureMs = performance.now();
        return Promise.resolve({ kind: 'unsent', why: 'a test' });
      };
      const beganMs = performance.now();
      part.start();
      // The backoff has reached its 5 s, and one has just begun.
      while (lastFailureMs - beganMs < 6000) await new Promise((resolve) => setTimeout(resolve, 20));
      await new Promise((resolve) => setTimeout(resolve, 200));
      proxy.ask = ask;

      expect(await part.untilKept({ key: `${prefix}leader` }, 4000)).toBe(true);
      expect(await isKept('leader')).toBe(true);
    }, 30_000);

    test('a lock that a crash left at Consul goes to the keeper', async () => {
      const id = await session();
      await lock('leader', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.handOver(prefix, false);
      await part.stop();
      part = open();
      part.start();
      while (!(await isKept('leader'))) await new Promise((resolve) => setTimeout(resolve, 20));
      expect(part.contested(prefix, '', 10)).toEqual([]);
    });

    test('a key is not contested because a session ended whose lock a crash left at Consul', async () => {
      const id = await session();
      await lock('leader', id, true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.handOver(prefix, false);
      await part.stop();
      await fetch(`${consul.url}/v1/session/destroy/${id}`, { method: 'PUT' });
      part = open();
      part.start();
      await new Promise((resolve) => setImmediate(resolve));
      await put('leader', 'the next one');
      expect(await part.drained(prefix, 10_000)).toBe(true);
      expect([await there('leader'), part.contested(prefix, '', 10)]).toEqual(['the next one', []]);
    });

    test('a rollback waits until the keeper has what an earlier one took, which would else drop its lock', async () => {
      await lock('leader', await session(), true);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await part.handOver(prefix, false);
      part.keepAuthority(prefix);
      expect(await part.drained(prefix, 0)).toBe(false);
      expect(await part.drained(prefix, 10_000)).toBe(true);
      expect(await isKept('leader')).toBe(true);
    });

    test('a lock whose session Consul does not know stands in the way, unless it may be lost', async () => {
      await lock('leader', '11111111-2222-3333-4444-555555555555', false);
      part.start();
      expect(await part.drained(prefix, 10_000)).toBe(true);
      await expect(part.handOver(prefix, false)).rejects.toThrow(
        `the lock "${prefix}leader" cannot be taken at Consul: Consul does not know session 11111111`,
      );
      await part.handOver(prefix, true);
      expect(await holder('leader')).toBeUndefined();
    });
  });

  test('large values are written one by one', async () => {
    const large = 'x'.repeat(450_000);
    await put('large', large);
    await put('small', 'x');
    part.start();
    expect(await part.drained(prefix, 10_000)).toBe(true);
    expect(await there('large')).toBe(large);
    expect(await there('small')).toBe('x');
  });

  describe('new keys', () => {
    const caughtUp = (): Promise<boolean> => part.caughtUp(prefix, 60_000);
    /** The keys of the folder `q/` at Consul, by CreateIndex. Those that share one are joined by `=`. */
    async function order(): Promise<readonly string[]> {
      const answer = await fetch(`${consul.url}/v1/kv/${prefix}q/?recurse`);
      const entries = (await answer.json()) as { Key: string; CreateIndex: number }[];
      const names = new Map<number, string>();
      for (const { Key, CreateIndex } of entries.toSorted((a, b) => a.CreateIndex - b.CreateIndex))
        names.set(CreateIndex, [names.get(CreateIndex), Key.split('/').at(-1)].filter(Boolean).join('='));
      return [...names.values()];
    }
    async function create(...names: string[]): Promise<void> {
      for (const name of names) await put(`q/${name}`, 'job');
    }

    test('keep their order by CreateIndex, also when they are written again', async () => {
      part.start();
      await caughtUp();
      const names = Array.from({ length: 100 }, (_, i) => String(100 - i));
      await create(...names, '100');
      await caughtUp();
      await put('q/99', 'changed');
      await caughtUp();
      expect(await order()).toEqual(names);
    });

    test.each(['before', 'after'])(
      'go to the end if they are deleted and created again, where Consul had them %s the cutover',
      async (when) => {
        part.start();
        await create('a', 'b');
        await caughtUp();
        const [key, value] = when === 'before' ? ['old', 'before'] : ['q/a', 'job'];
        await remove(key);
        await create('c');
        await put(key, value);
        await caughtUp();
        const answer = await fetch(`${consul.url}/v1/kv/${prefix}?recurse`);
        const entries = (await answer.json()) as { Key: string; CreateIndex: number }[];
        const lastTwo = entries.toSorted((a, b) => a.CreateIndex - b.CreateIndex).slice(-2);
        expect([lastTwo.map(({ Key }) => Key), bypassed]).toEqual([[`${prefix}q/c`, prefix + key], []]);
      },
    );

    test('that a stopped gateway had not replicated come before those that are created after its start', async () => {
      await create('z', 'y');
      part.start();
      await create('b', 'a');
      await caughtUp();
      expect(await order()).toEqual(['z', 'y', 'b', 'a']);
    });
  });

  test('many changes of existing keys are written in few transactions', async () => {
    part.start();
    for (const value of ['first', 'second']) {
      for (let i = 0; i < 300; i++) await put(`many/${i}`, value);
      expect(await part.caughtUp(prefix, 60_000)).toBe(true);
    }
    const answer = await fetch(`${consul.url}/v1/kv/${prefix}many/?recurse`);
    const entries = (await answer.json()) as { Value: string; ModifyIndex: number }[];
    expect(entries.map(({ Value }) => atob(Value))).toEqual(Array.from({ length: 300 }, () => 'second'));
    expect(new Set(entries.map(({ ModifyIndex }) => ModifyIndex)).size).toBeLessThan(100);
  });
});
