import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { KeyReplication } from '../../../../migration/replication/keys/key-replication.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import { mirrorState } from '../../../../src/state/migration/mirror.ts';
import { rehearsalPrefix } from '../../../../src/state/migration/phases.ts';
import type { FakeReplicationReader } from '../../fake-consul/replication-reader.ts';
import { fastLimits, until } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

let all: Mirrored;
let source: FakeReplicationReader;
let start: Mirrored['start'];
let mirrored: Mirrored['mirrored'];
let caughtUp: Mirrored['caughtUp'];

beforeEach(() => {
  all = new Mirrored();
  ({ source, start, mirrored, caughtUp } = all);
});
afterEach(() => all.stop());

describe('the replication of keys', () => {
  test('copies all keys, and then each change', async () => {
    const fixture = await mirrored({ a: '1', 'b/c': '2', 'b/d': '3' });
    expect(fixture.keys()).toEqual({ a: '1', 'b/c': '2', 'b/d': '3' });
    source.set('a', '2');
    source.set('new/key', 'x');
    source.delete('b/c');
    await caughtUp(fixture);
    expect(fixture.keys()).toEqual({ a: '2', 'b/d': '3', 'new/key': 'x' });
    expect(fixture.counts).toMatchObject({ copied: 5, deleted: 1 });
  });

  test('does not copy the gateways’ own keys', async () => {
    const fixture = await mirrored({ a: '1', '_gw/term/x': '1' });
    expect(fixture.keys()).toEqual({ a: '1' });
  });

  test('leaves keys to the rule below that decides them, also after that changes its phase', async () => {
    const fixture = await mirrored({ 'app/a': '1', 'app/in/b': '2' }, {});
    source.set('app/in/b', '3');
    await caughtUp(fixture);
    expect(fixture.step('kv', 'app/in/', 'mirror').kind).toBe('migration');
    await until(() => fixture.replication.progress('kv', 'app/in/')?.backfilled === true);
    expect(fixture.replication.progress('kv', 'app/in/')?.items).toBe(1);
    await until(() => fixture.replication.progress('kv', '')?.items === 1);
    expect(fixture.step('kv', 'app/in/', 'passthrough').kind).toBe('migration');
    await until(() => fixture.replication.progress('kv', 'app/in/') === undefined);
    source.set('app/in/b', '4');
    source.set('app/a', '5');
    await until(() => fixture.keys()['app/a'] === '5');
    expect(fixture.keys()['app/in/b']).toBe('3');
  });

  test('copies a small rule without waiting for the initial copy of a large one', async () => {
    for (let n = 0; n < 1000; n++) source.set(`large/${n}/key`, 'x');
    source.set('small/a', 'x');
    const fixture = start({ limits: { leafNamesMax: 2 } });
    const listed: string[] = [];
    source.beforeList = (prefix) => {
      if (listed.push(prefix) === 20) fixture.step('kv', 'small/', 'mirror');
    };
    fixture.step('kv', 'large/', 'mirror');
    await until(() => listed.includes('small/'));
    expect(listed.indexOf('small/')).toBeLessThan(100);
  });

  test('does not begin again when a rehearsal leaves its zone behind', async () => {
    const fixture = await mirrored({ a: '1' });
    const starts = jest.spyOn(KeyReplication.prototype, 'start');
    expect(fixture.step('kv', rehearsalPrefix, 'mirror').kind).toBe('migration');
    await until(() => fixture.replication.progress('kv', rehearsalPrefix)?.backfilled === true);
    expect(fixture.step('kv', rehearsalPrefix, 'passthrough').kind).toBe('migration');
    const expectStep = fixture.phases.ofKey(rehearsalPrefix)?.step ?? 0;
    fixture.run({ kind: 'migration-forget', of: 'kv', prefix: rehearsalPrefix, expectStep });
    expect(fixture.phases.ofKey(rehearsalPrefix)?.prefix).toBe('');
    source.set('a', '2');
    await caughtUp(fixture);
    expect(starts.mock.contexts.map((replication) => (replication as KeyReplication).rule.prefix)).toEqual([
      rehearsalPrefix,
    ]);
    starts.mockRestore();
  });

  test('splits leaves that grow too large, and finds keys in no leaf', async () => {
    const keys: Record<string, string> = {};
    for (let at = 0; at < 300; at += 1) keys[`app/${String(at % 10)}/k${String(at)}`] = 'v'.repeat(50);
    const limits = { leafNamesMax: 40, leafBytesAim: 4000 };
    const fixture = await mirrored(keys, { limits });
    const leaves = (): number =>
      (fixture.replication.status() as { rules: { leaves: number }[] }).rules[0]?.leaves ?? 0;
    expect(leaves()).toBeGreaterThan(5);
    source.set('zzz', '1');
    source.set('app/5', 'above');
    source.set('app/5/k5/below', 'x');
    source.delete('app/3/k3');
    await caughtUp(fixture);
    expect(fixture.counts).toMatchObject({ copied: 303, deleted: 1 });
  });

  test('joins leaves that have become small', async () => {
    const keys: Record<string, string> = {};
    for (let at = 0; at < 45; at += 1) keys[`app/${String(at % 3)}/k${String(at)}`] = 'v';
    const fixture = await mirrored(keys, { limits: { leafNamesMax: 28 } });
    const leaves = (): number =>
      (fixture.replication.status() as { rules: { leaves: number }[] }).rules[0]?.leaves ?? 0;
    expect(leaves()).toBeGreaterThan(1);
    source.delete(...Object.keys(keys).slice(0, 40));
    await until(
      () => leaves() === 1,
      () => fixture.replication.status(),
    );
    source.set('zzz', '1');
    await caughtUp(fixture);
    expect(fixture.counts).toMatchObject({ copied: 46, deleted: 40 });
  });

  test.each([
    ['a watch for every branch', 10_000, 10],
    ['few watches', 2, 1],
  ])('with %s a change costs the values of one branch', async (_, watchesMax, leaves) => {
    source.watchesMax = watchesMax;
    const keys = Array.from(
      { length: 100 },
      (__, at) => [`app/${at % 10}/k${at}`, 'v'.repeat(2000)] as const,
    );
    const fixture = await mirrored(Object.fromEntries(keys), { limits: { waitMs: 3_600_000 } });
    const listed = new Set<string>();
    source.beforeList = (prefix) => listed.add(prefix);
    for (const phase of ['dual', 'shadow', 'local-reads'] as const) fixture.step('kv', '', phase);
    source.set('app/3/k3', 'changed');
    await caughtUp(fixture);
    expect([...listed]).toEqual(['app/3']);
    expect(fixture.replication.status()).toMatchObject({ rules: [{ leaves }] });
  });

  test('finds other bytes although no index has moved', async () => {
    const fixture = await mirrored({ a: '1' }, { limits: { waitMs: 50 } });
    const entry = source.entries.get('a');
    if (entry !== undefined) source.entries.set('a', { ...entry, value: Buffer.from('other') });
    await caughtUp(fixture);
    expect(fixture.phases.source?.timeline).toBe(1);
  });

  test('polls the leaves without a connection where there are more leaves than connections', async () => {
    source.watchesMax = 8;
    const keys: Record<string, string> = {};
    for (let at = 0; at < 200; at += 1) keys[`app/${String(at % 20)}/k${String(at)}`] = 'v';
    const fixture = await mirrored(keys, { limits: { leafNamesMax: 10 } });
    for (let at = 0; at < 200; at += 7) source.set(`app/${String(at % 20)}/k${String(at)}`, 'w');
    source.delete('app/3/k3', 'app/4/k4');
    await caughtUp(fixture);
    expect(fixture.counts).toMatchObject({ deleted: 2 });
  });

  test('copies a held lock with its session, and names the key', async () => {
    const fixture = await mirrored({ a: '1' });
    source.set('lock', 'me', { session: 'session-1', lockIndex: 1 });
    await caughtUp(fixture);
    await until(() => fixture.replication.heldLocks().has('lock'));
    const row = fixture.state.store.get(Kind.kv, 'lock');
    expect(row?.ix).toBe('session-1');
    source.set('lock', 'me', { lockIndex: 1 });
    await until(() => fixture.replication.heldLocks().size === 0);
  });

  test('copies a value above the default kv_max_value_size', async () => {
    const fixture = await mirrored({ a: '1' });
    source.set('big', 'x'.repeat(600_000));
    source.set('b', '2');
    await until(() => fixture.keys()['b'] === '2');
    expect(Object.keys(fixture.keys())).toEqual(['a', 'b', 'big']);
  });
});

describe('a key that Consul’s answer lacks', () => {
  test('is read by itself where the index of the list is older than what is stored', async () => {
    const fixture = await mirrored(
      { 'app/a': '1', 'app/b': '2', 'app/c': '3', z: '9' },
      { limits: { waitMs: 50 } },
    );
    expect(fixture.step('kv', 'app/', 'mirror').kind).toBe('migration');
    await until(() => fixture.replication.progress('kv', 'app/')?.backfilled === true);
    fixture.replication.pause('test');
    source.delete('app/c');
    source.reap();
    const gets = source.gets;
    fixture.replication.resume();
    await until(() => !('app/c' in fixture.keys()));
    expect(source.gets).toBeGreaterThan(gets);
    expect(fixture.marks.filter((mark) => mark.startsWith('fork'))).toEqual([]);
  });

  test('is kept where ACLs have shortened the answer', async () => {
    const fixture = await mirrored({ a: '1', b: '2' });
    source.meta = { filtered: true };
    source.hidden = (key) => key === 'b';
    source.set('a', '3');
    await until(() => fixture.keys()['a'] === '3');
    expect(fixture.keys()).toEqual({ a: '3', b: '2' });
    await until(
      () => fixture.replication.progress('kv', '')?.problem?.includes('hides keys under *') === true,
    );
  });

  test('is read by itself where ACLs may have shortened the answer without saying so', async () => {
    source.selfAnswer = { ...source.selfAnswer, aclsEnabled: true };
    for (const key of ['a', 'b', 'c']) source.set(key, '1');
    const fixture = start();
    fixture.step('kv', '', 'mirror');
    await caughtUp(fixture);
    source.hidden = (key) => key === 'b';
    source.delete('c');
    await until(() => !('c' in fixture.keys()));
    expect(fixture.keys()).toEqual({ a: '1', b: '1' });
    await until(
      () =>
        fixture.replication.progress('kv', '')?.problem?.startsWith('1 key under * cannot be read') === true,
    );
    await expect(fixture.replication.compareNow('kv', '', { waitMs: 2000 })).rejects.toThrow(
      'cannot be read',
    );
    await until(() => fixture.marks.some((mark) => mark.startsWith('hidden: 1 key under')));
    source.hidden = () => false;
    source.set('a', '2');
    await until(() => fixture.replication.progress('kv', '')?.problem === undefined);
    await until(() => fixture.marks.some((mark) => mark.startsWith('hidden-over')));
    expect(await fixture.replication.compareNow('kv', '', { waitMs: 2000 })).toMatchObject({ entries: 2 });
  });

  test('is kept where the answer has no index or no leader', async () => {
    const fixture = await mirrored({ a: '1', b: '2' });
    for (const meta of [{ index: null }, { knownLeader: false }]) {
      source.meta = meta;
      source.entries.delete('b');

      source.wake();
      await expect(fixture.replication.compareNow('kv', '', { waitMs: 100 })).rejects.toThrow('not compared');
      await until(
        () => fixture.replication.progress('kv', '')?.problem?.includes('without a leader') === true,
      );
      expect(fixture.keys()).toEqual({ a: '1', b: '2' });
    }
  });

  test('waits for an operator together with very many others, while other leaves go on', async () => {
    const keys: Record<string, string> = {};
    for (let at = 0; at < 200; at += 1) keys[`app/${String(at)}`] = 'v';
    for (const [key, value] of Object.entries(keys)) source.set(key, value);
    source.set('other/a', '1');
    const fixture = start();
    fixture.step('kv', 'app/', 'mirror');
    fixture.step('kv', 'other/', 'mirror');
    await until(
      () => Object.keys(fixture.keys()).length === 201,
      () => fixture.replication.status(),
    );
    source.delete(...Object.keys(keys).slice(0, 100));
    await until(() => fixture.replication.progress('kv', 'app/')?.breaker !== undefined);
    expect(fixture.replication.progress('kv', 'app/')?.breaker).toContain('100 of 200 under app/*');
    source.set('other/a', '2');
    await until(() => fixture.keys()['other/a'] === '2');
    expect(Object.keys(fixture.keys('app/'))).toHaveLength(200);
    expect(fixture.marks.some((mark) => mark.startsWith('mass-delete'))).toBe(true);
    expect(fixture.replication.answerBreaker('app/', true)).toBe(true);
    await until(
      () => Object.keys(fixture.keys('app/')).length === 100,
      () => fixture.replication.status(),
    );
  });

  test('is kept where an operator forbade the deletes, and the leaf goes on', async () => {
    const keys: Record<string, string> = {};
    for (let at = 0; at < 100; at += 1) keys[`app/${String(at)}`] = 'v';
    const fixture = await mirrored(keys);
    source.delete(...Object.keys(keys).slice(0, 80));
    await until(() => fixture.replication.progress('kv', '')?.breaker !== undefined);
    fixture.replication.answerBreaker('', false);
    source.set('app/99', 'w');
    await until(() => fixture.keys()['app/99'] === 'w');
    expect(Object.keys(fixture.keys())).toHaveLength(100);
    const { rules } = fixture.replication.status() as { rules: { withheld: number }[] };
    expect(rules[0]?.withheld).toBe(80);
    expect(fixture.replication.progress('kv', '')?.problem).toContain('kept at the gateways by an operator');
    expect(fixture.replication.answerBreaker('', true)).toBe(true);
    await until(() => Object.keys(fixture.keys()).length === 20);
    await until(() => fixture.replication.progress('kv', '')?.problem === undefined);
  });

  test('waits for an operator where a tree of small leaves is gone, although it is a small share of all keys', async () => {
    const keys = Array.from(
      { length: 3000 },
      (_, at) => [`app/${String(at).padStart(4, '0')}`, 'v'] as const,
    );
    source.watchesMax = 0;
    const fixture = await mirrored(Object.fromEntries(keys), { limits: { leafNamesMax: 10 } });
    source.deleteTree('app/00');
    await until(() => fixture.replication.progress('kv', '')?.breaker !== undefined);
    expect(Object.keys(fixture.keys('app/00')).length).toBeGreaterThanOrEqual(50);
  });

  test('waits for an operator also where many small leaves lose all keys', async () => {
    const keys: Record<string, string> = {};
    for (let at = 0; at < 400; at += 1) keys[`app/${String(at % 20)}/k${String(at)}`] = 'v';
    const fixture = await mirrored(keys, { limits: { leafNamesMax: 20 } });
    source.delete(...Object.keys(keys));
    await until(
      () => fixture.replication.progress('kv', '')?.breaker !== undefined,
      () => fixture.replication.status(),
    );
    expect(Object.keys(fixture.keys()).length).toBeGreaterThan(200);
  });
});

describe('a source whose history is replaced', () => {
  test('is copied in a new timeline that the fleet agrees on, and what it lacks is deleted', async () => {
    const fixture = await mirrored({ a: '1', b: '2' });
    const snapshot = source.snapshot();
    source.set('a', '3');
    source.set('late', '4');
    await caughtUp(fixture);
    source.restore(snapshot);
    await until(
      () => fixture.phases.source?.timeline === 1,
      () => fixture.replication.status(),
    );
    await caughtUp(fixture);
    expect(fixture.keys()).toEqual({ a: '1', b: '2' });
    expect(fixture.marks.some((mark) => mark.startsWith('fork: timeline 1'))).toBe(true);
  });

  test('is told by the bytes where new writes have the same indexes', async () => {
    const fixture = await mirrored({ a: '1', b: '2' });
    const entry = source.entries.get('b');
    if (entry === undefined) throw new Error('b');
    source.entries.set('b', { ...entry, value: Buffer.from('other') });
    source.set('a', '5');
    await until(
      () => fixture.phases.source?.timeline === 1,
      () => fixture.replication.status(),
    );
    await caughtUp(fixture);
    expect(fixture.keys()).toEqual({ a: '5', b: 'other' });
  });

  test('is not assumed where only the index of a prefix falls', async () => {
    const fixture = await mirrored({ 'app/a': '1', z: '1' }, { limits: { waitMs: 40 } });
    source.set('app/b', '2');
    source.delete('app/b');
    await caughtUp(fixture);
    source.reap();
    source.set('z', '2');
    await caughtUp(fixture);
    await fixture.replication.compareNow('kv', '', { waitMs: 2000 });
    expect(fixture.phases.source?.timeline).toBe(0);
  });

  test('by another cluster is not copied until an operator accepts it', async () => {
    const fixture = await mirrored({ a: '1' });
    source.serverIds = ['stranger-1'];
    await until(
      () => fixture.replication.progress('kv', '')?.problem === 'other-cluster',
      () => fixture.replication.status(),
    );
    source.set('a', '2');
    source.set('b', '1');
    expect(fixture.replication.progress('kv', '')?.throttledBy.join()).toContain('other-cluster');
    expect(fixture.keys()).toEqual({ a: '1' });
    expect(fixture.replication.acceptOtherCluster()).toBe(true);
    await caughtUp(fixture);
    expect(fixture.phases.source?.timeline).toBe(1);
  });

  test('is told from another cluster before anything is copied', async () => {
    const fixture = await mirrored({ a: '1', b: '1' }, { limits: { identityMs: 60_000 } });
    source.serverIds = ['stranger-1'];
    source.entries.clear();
    source.index = 3;
    source.set('a', 'other');
    source.set('c', 'other');
    await expect(fixture.replication.compareNow('kv', '', { waitMs: 200 })).rejects.toThrow('not compared');
    await until(() => fixture.replication.progress('kv', '')?.problem === 'other-cluster');
    expect(fixture.keys()).toEqual({ a: '1', b: '1' });
    expect(fixture.phases.source?.timeline).toBe(0);
  });

  test('is not assumed where servers are replaced one by one', async () => {
    const fixture = await mirrored({ a: '1' });
    const remembered = (): string => {
      const id = fixture.phases.source?.id ?? '';
      const row = fixture.state.store.get(Kind.copyProgress, id);
      return mirrorState(row?.value ?? null, id).cursors['tail-servers'] ?? '';
    };
    source.serverIds = ['server-2', 'server-3'];
    await until(() => remembered().includes('server-3'), remembered);
    source.serverIds = ['server-3', 'server-4'];
    await until(() => remembered().includes('server-4'), remembered);
    source.set('a', '2');
    await caughtUp(fixture);
    expect(fixture.phases.source?.timeline).toBe(0);
  });

  test('is not assumed where the only server is without its id for a moment, also after an outage', async () => {
    source.serverIds = ['server-1'];
    const fixture = await mirrored({ a: '1' });
    source.hidesServerIds = true;
    source.set('a', '2');
    await caughtUp(fixture);
    source.failing = 'no answer';
    source.wake();
    await until(() => fixture.replication.progress('kv', '')?.problem === 'no answer');
    source.failing = undefined;
    source.set('a', '3');
    await new Promise((resolve) => setTimeout(resolve, 4 * (fastLimits.identityMs ?? 0)));
    source.hidesServerIds = false;
    await caughtUp(fixture);
    expect([fixture.phases.source?.timeline, fixture.marks]).toEqual([0, []]);
  });

  test('is not assumed by a new copier where all servers were replaced since the fleet agreed on Consul', async () => {
    const before = await mirrored({ a: '1' });
    for (const serverIds of [
      ['server-2', 'server-3'],
      ['server-3', 'server-4'],
    ]) {
      source.serverIds = serverIds;
      await until(() => before.phases.source?.servers?.join() === serverIds.join());
    }
    await before.replication.stop();
    const next = start();
    next.setRunner(false);
    next.step('kv', '', 'mirror');
    // It is replicated. What the first gateway noted of its own copying is not.
    if (before.phases.source === undefined) throw new Error('no source');
    next.run({ kind: 'migration-source', source: before.phases.source });
    source.set('a', '2');
    next.setRunner(true);
    await caughtUp(next);
    expect(next.phases.source).toMatchObject({ id: before.phases.source.id, timeline: 0 });
  });
});
