import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import { gatewayKey } from '../../../migration/consul/rules/gateway-keys.ts';
import type { FakeReplicationReader } from '../fake-consul/replication-reader.ts';
import { Disk, until } from './fixture.ts';
import { Mirrored } from './mirrored.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';

jest.setTimeout(60_000);

const hourMs = 3_600_000;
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

describe('the replication', () => {
  test('deletes nothing while Consul is in trouble, names the trouble, and goes on after it', async () => {
    const fixture = await mirrored({ a: '1' }, { limits: { sourceLatencyMsMax: hourMs } });
    source.failing = 'fake: 500 No cluster leader';
    source.wake();
    await until(() => fixture.replication.progress('kv', '')?.problem === 'Consul has no leader');
    expect(fixture.replication.progress('kv', '')?.throttledBy).toEqual([]);
    expect(fixture.replication.progress('kv', '')?.lagMs).toBeGreaterThan(0);
    source.failing = undefined;
    source.set('a', '2');
    await caughtUp(fixture);
    await until(() => fixture.replication.progress('kv', '')?.problem === undefined);
  });

  test('waits while an operator pauses it', async () => {
    const fixture = await mirrored({ a: '1' });
    await until(() => source.waiting > 0);
    fixture.replication.pause('lunch');
    const { lists } = source;
    source.set('a', '2');
    await until(() => source.lists > lists);
    await until(() => fixture.replication.progress('kv', '')?.throttledBy.includes('paused: lunch') === true);
    expect(fixture.keys()).toEqual({ a: '1' });
    fixture.replication.resume();
    await caughtUp(fixture);
  });

  test('slows down for gateways that do not keep up, and tells so', async () => {
    const fixture = await mirrored({ a: '1' });
    fixture.unacknowledged = { messages: 3, bytes: 3_000_000 };
    source.set('a', '2');
    const isNamed = (): boolean =>
      fixture.replication
        .progress('kv', '')
        ?.throttledBy.some((reason) => reason.startsWith('gossip backlog')) === true;
    await until(isNamed);
    expect(fixture.keys()).toEqual({ a: '1' });
    fixture.unacknowledged = { messages: 0, bytes: 0 };
    await caughtUp(fixture);
    fixture.unacknowledged = { messages: 10_000, bytes: 0 };
    source.set('a', '3');
    // A gateway that never keeps up does not stop the copying.
    await caughtUp(fixture);
  });

  test.each([
    ['watches', 47],
    ['polls', 0],
  ])('goes on within seconds if it %s and was frozen for an hour during a request', async (_, watchesMax) => {
    source.watchesMax = watchesMax;
    const fixture = await mirrored({ a: '1' }, { limits: { sourceLatencyMsMax: 100 } });
    const { get } = source;
    jest.spyOn(source, 'get').mockImplementation((key, ask) => {
      // The table index is read with this key.
      if (key.includes(gatewayKey.absent) && fixture.skippedMs === 0) {
        fixture.skippedMs = hourMs;
        source.set('a', '2');
      }
      return get(key, ask);
    });
    await until(() => fixture.keys()['a'] === '2');
    expect(fixture.replication.progress('kv', '')?.throttledBy).toContain('Consul responds slowly');
    source.set('a', '3');
    await until(
      () =>
        fixture.keys()['a'] === '3' && (fixture.replication.progress('kv', '')?.lagMs ?? Infinity) < hourMs,
    );
  });

  test('stops where a gateway is no longer the copier, and starts at the new one', async () => {
    const fixture = await mirrored({ a: '1' });
    fixture.setRunner(false);
    await until(() => !(fixture.replication.status() as { running: boolean }).running);
    source.set('a', '2');
    expect(fixture.keys()).toEqual({ a: '1' });
    fixture.setRunner(true);
    await caughtUp(fixture);
  });
});

describe('a replication that is killed', () => {
  test('goes on from the last commit, with exact counts', async () => {
    const keys = Array.from({ length: 500 }, (_, at) => `app/${String(at % 10)}/${String(at)}`);
    for (const key of keys) source.set(key, 'v');
    const disk = new Disk();
    const limits = { batchRecordsMax: 7, leafNamesMax: 60 };
    let lives = 0;
    for (let kills = 0; kills < 5; kills += 1) {
      const fixture = start({ disk, limits });
      if (kills === 0) fixture.step('kv', '', 'mirror');
      const stopAfter = 3 + kills * 4;
      fixture.beforeCommand = (command) => {
        if (command.kind !== 'mirror-apply') return;
        lives += 1;
        if (fixture.commands.length >= stopAfter) throw new Error('killed');
      };
      await until(() => fixture.commands.length >= stopAfter);
      await fixture.replication.stop();
    }
    expect(lives).toBeGreaterThan(10);
    const last = start({ disk, limits });
    await caughtUp(last);
    expect(last.counts).toMatchObject({ copied: 500, deleted: 0 });
  });

  test('reads only the values of leaves that have changed since', async () => {
    const [disk, limits] = [new Disk(), { leafNamesMax: 1, waitMs: hourMs }];
    const before = await mirrored({ a: '1', b: '2', c: '3' }, { disk, limits });
    const cursor = (): string =>
      Buffer.from(disk.state.store.get(Kind.sharedValue, 'tail/')?.value ?? []).toString();
    await until(() => cursor() !== '' && !cursor().includes('true,0,'));
    await before.replication.stop();
    source.set('b', '4');
    const listed = new Set<string>();
    source.beforeList = (prefix) => listed.add(prefix);
    await caughtUp(start({ disk, limits }));
    expect([...listed]).toEqual(['b']);
  });

  test('is continued by another gateway, which reads everything once and counts only its own writes', async () => {
    const before = await mirrored({ 'app/a': '1', 'app/b': '2', 'app/c': '3', d: '4' });
    await before.replication.stop();
    const next = start();
    // The keys are replicated. The cursor and its counts stay with their gateway.
    next.setRunner(false);
    next.step('kv', '', 'mirror');
    if (before.phases.source !== undefined)
      next.run({ kind: 'migration-source', source: before.phases.source });
    for (const command of before.commands) {
      if (command.kind === 'mirror-apply') next.run({ ...command, cursors: {} });
    }
    source.set('app/a', '5');
    source.delete('app/b');
    source.reap();
    next.setRunner(true);
    await caughtUp(next);
    expect(next.keys()).toEqual({ 'app/a': '5', 'app/c': '3', d: '4' });
    expect(next.counts).toMatchObject({ copied: 1, deleted: 1 });
  });

  test('finds out which keys were deleted meanwhile, also after Consul forgot the tombstones', async () => {
    const disk = new Disk();
    const fixture = await mirrored({ 'app/a': '1', 'app/b': '2', c: '3' }, { disk });
    await fixture.replication.stop();
    source.delete('app/b');
    source.reap();
    const next = start({ disk, limits: {} });
    await caughtUp(next);
    expect(next.keys()).toEqual({ 'app/a': '1', c: '3' });
    expect(next.counts).toMatchObject({ copied: 3, deleted: 1 });
  });
});

describe('the state of the replication', () => {
  test('has an index of Consul up to which everything was compared', async () => {
    const fixture = await mirrored({ a: '1' }, { limits: { waitMs: 30 } });
    source.set('a', '2');
    const { index } = source;
    await until(() => (fixture.replication.progress('kv', '')?.verifiedThroughIndex ?? 0) >= index);
    const found = await fixture.replication.compareNow('kv', '', { waitMs: 30_000 });
    expect(found).toEqual({ entries: 1, changed: 0, isWhole: true });
  });

  test('counts the time in which a change is being read as lag', async () => {
    const fixture = await mirrored({ a: '1' });
    const lagMs = (): number => fixture.replication.progress('kv', '')?.lagMs ?? Number.NaN;
    const { list } = source;
    const waiting: (() => void)[] = [];
    const slow = jest.spyOn(source, 'list').mockImplementation(async (...ask) => {
      await new Promise<void>((resolve) => waiting.push(resolve));
      return list(...ask);
    });
    source.set('a', '2');
    await until(() => waiting.length > 0);
    fixture.skippedMs = hourMs;
    const { gets } = source;
    await until(() => source.gets > gets + 3);
    expect(lagMs()).toBeGreaterThan(hourMs);
    slow.mockRestore();
    for (const resolve of waiting) resolve();
    await until(() => lagMs() < hourMs);
    expect(fixture.keys()).toEqual({ a: '2' });
  });

  test('counts the delay of watches as lag, also if their keys keep changing', async () => {
    const limits = { waitMs: 10 * hourMs, sourceLatencyMsMax: 10 * hourMs };
    const { keys } = source;
    const held: (() => void)[] = [];
    jest.spyOn(source, 'keys').mockImplementation(async (prefix, separator, ask) => {
      const waiting = ask?.waiting && {
        ...ask.waiting,
        watch: { ...must(ask.waiting.watch), onAnswer: () => undefined },
      };
      const answer = await keys(prefix, separator, { ...ask, ...(waiting && { waiting }) });
      if (waiting !== undefined) await new Promise<void>((resolve) => held.push(resolve));
      ask?.waiting?.watch?.onAnswer();
      return answer;
    });
    const fixture = await mirrored({ a: '1' }, { limits });
    const untilIndexIsRead = (gets = source.gets): Promise<unknown> => until(() => source.gets > gets + 3);
    await until(() => source.waiting > 0);
    source.set('a', '2');
    await untilIndexIsRead();
    fixture.skippedMs = 2 * hourMs;
    source.set('a', '3');
    must(held.shift())();
    await until(() => fixture.keys()['a'] === '3' && source.waiting > 0);
    fixture.skippedMs = 3 * hourMs;
    await untilIndexIsRead();
    expect(fixture.replication.progress('kv', '')?.lagMs).toBeGreaterThan(hourMs / 2);
  });

  test('takes an unchanged table index as proof of polled leaves, and neither lists nor writes anything', async () => {
    source.watchesMax = 0;
    const fixture = await mirrored(
      { a: '1', b: '2', c: '3' },
      { limits: { leafNamesMax: 1, waitMs: 10 * hourMs } },
    );
    await fixture.replication.compareNow('kv', '', { waitMs: 30_000 });
    await until(() => fixture.replication.progress('kv', '')?.auditAgeMs !== undefined);
    const { lists, index, gets } = source;
    await until(() => source.gets > gets + 3);
    const { probes } = source;
    fixture.skippedMs = hourMs;
    await until(() => (fixture.replication.progress('kv', '')?.lagMs ?? Infinity) < hourMs);
    expect(source).toMatchObject({ lists, probes, index });
  });

  test('names a problem while the token may read no key', async () => {
    const fixture = await mirrored({});
    source.hidden = () => true;
    await until(() => fixture.replication.progress('kv', '')?.problem !== undefined);
    expect(fixture.replication.progress('kv', '')?.problem).toContain('permission to read');
    source.hidden = () => false;
    await until(() => fixture.replication.progress('kv', '')?.problem === undefined);
  });

  test('has no lag before this process has compared every leaf', async () => {
    const disk = new Disk();
    const before = await mirrored({ a: '1' }, { disk });
    await before.replication.stop();
    source.beforeList = () => {
      throw new ConnectionError('refused', 'not yet');
    };
    const next = start({ disk });
    await until(() => next.replication.progress('kv', '')?.problem === 'not yet');
    expect(next.replication.progress('kv', '')).toMatchObject({ lagMs: Infinity });
    source.beforeList = () => undefined;
    await until(() => Number.isFinite(next.replication.progress('kv', '')?.lagMs));
  });
});
