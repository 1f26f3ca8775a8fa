import { gzipSync } from 'node:zlib';
import { describe, expect, test } from '@jest/globals';
import { sumCells, sumScopes } from '../../../../../migration/report/evidence/sums.ts';
import {
  AdaptiveRate,
  adaptiveRateLimits,
} from '../../../../../migration/report/shadow/load/adaptive-rate.ts';
import { FakePhases, ruleOf } from '../../../../support/live-gateway.ts';
import { Rig } from '../rig.ts';

/** How many of `reads`, spread evenly over a second, are admitted. */
function second(pace: AdaptiveRate, time: { nowMs: number }, reads: number): number {
  let taken = 0;
  for (let at = 0; at < reads; at += 1) {
    time.nowMs += 1000 / reads;
    if (pace.admit()) taken += 1;
  }
  return taken;
}

describe('the rate at which reads are looked at', () => {
  test('is that of all reads while the event loop has time to spare', () => {
    const time = { nowMs: 0 };
    const pace = new AdaptiveRate(
      () => time.nowMs,
      () => 0.4,
    );
    expect(second(pace, time, 3_000)).toBe(3_000);
  });

  test('falls to a few reads within a second when the loop is busy, and grows back slowly', () => {
    const time = { nowMs: 0 };
    let load = 1;
    const pace = new AdaptiveRate(
      () => time.nowMs,
      () => load,
    );
    second(pace, time, 4_000);
    expect(pace.perSecond).toBe(adaptiveRateLimits.slowestPerSecond);
    expect(second(pace, time, 4_000)).toBeLessThanOrEqual(2 * adaptiveRateLimits.slowestPerSecond);
    load = (adaptiveRateLimits.busyLoad + adaptiveRateLimits.freeLoad) / 2;
    expect(second(pace, time, 4_000)).toBeLessThanOrEqual(2 * adaptiveRateLimits.slowestPerSecond);
    load = 0;
    const first = second(pace, time, 4_000);
    const later = second(pace, time, 4_000);
    expect(later).toBeGreaterThan(first);
    expect(later).toBeLessThan(2_000);
  });

  test('does not grow in a time without reads', () => {
    const time = { nowMs: 0 };
    let load = 1;
    const pace = new AdaptiveRate(
      () => time.nowMs,
      () => load,
    );
    second(pace, time, 4_000);
    load = 0;
    time.nowMs += 60_000;
    expect(second(pace, time, 10)).toBe(10);
    expect(pace.perSecond).toBeLessThan(1_000);
  });
});

describe('reads on a busy gateway', () => {
  /** Reads a key `count` times, and hands over those reads that shadow reads want. Answers how many. */
  async function reads(rig: Rig, key: string, count: number): Promise<number> {
    let told = 0;
    for (let at = 0; at < count; at += 1) {
      const url = `/v1/kv/${key}`;
      const rule = rig.phases.ofKey(key);
      if (rule !== undefined && rig.shadow.wants(rig.request(url), [rule])) {
        rig.read(url);
        told += 1;
      }
      await rig.time.advance(10);
    }
    await rig.idle();
    return told;
  }

  test('are all counted, and those that are not looked at count as busy alone', async () => {
    const rig = await new Rig({ load: () => 1, settings: { shadowPercent: 100 } }).start();
    rig.put('k', 'x');
    const told = await reads(rig, 'k', 300);
    expect(told).toBeLessThan(150);
    const part = rig.shadow.ownEvidence();
    const { counts, latency } = sumCells(part.cells);
    const { coverage, sessions } = sumScopes(part.scopes);
    expect(coverage).toMatchObject({ reads: 300, sampled: told, busy: 300 - told });
    expect(counts).toMatchObject({ compared: told, matched: told, dropped: 0 });
    // All but the first read can be checked against one before.
    expect(sessions.monotonicReads).toEqual({ checked: told - 1, violations: 0 });
    expect(latency.here.count).toBeGreaterThanOrEqual(told);
    expect(part.notes.some((note) => note.includes('busy'))).toBe(true);
    await rig.stop();
  });

  test('are not counted as busy for keys that are not sampled, nor on a free gateway', async () => {
    const none = await new Rig({ load: () => 1, settings: { shadowPercent: 0 } }).start();
    expect(await reads(none, 'k', 50)).toBe(0);
    expect(sumScopes(none.shadow.ownEvidence().scopes).coverage).toMatchObject({ reads: 50, busy: 0 });
    await none.stop();
    const free = await new Rig({ load: () => 0.3, settings: { shadowPercent: 100 } }).start();
    free.put('k', 'x');
    expect(await reads(free, 'k', 50)).toBe(50);
    const part = free.shadow.ownEvidence();
    expect(sumScopes(part.scopes).coverage).toMatchObject({ reads: 50, sampled: 50, busy: 0 });
    expect(part.notes.some((note) => note.includes('busy'))).toBe(false);
    await free.stop();
  });

  test('are not wanted for lists that span phases', async () => {
    const rules = [ruleOf('kv', 'a/', 'shadow'), ruleOf('kv', 'a/b/', 'local-reads')];
    const rig = await new Rig({ phases: new FakePhases(...rules) }).start();
    expect(rig.shadow.wants?.(rig.request('/v1/kv/a/?recurse'), rules)).toBe(false);
    await rig.stop();
  });
});

test('an answer with gzip is compared by its content, and one that came in pieces is counted apart', async () => {
  const rig = await new Rig({ phases: new FakePhases(ruleOf('kv', '', 'shadow')) }).start();
  rig.put('k', 'x');
  const answer = rig.source.answer('/v1/kv/k');
  if ('kind' in answer) throw new Error(answer.why);
  const plain = Buffer.from(answer.body);
  rig.read('/v1/kv/k', { body: gzipSync(plain), encoding: 'gzip' });
  await rig.idle();
  expect(sumCells(rig.shadow.ownEvidence().cells).counts).toMatchObject({ compared: 1, matched: 1 });
  rig.read('/v1/kv/k', { body: null });
  rig.read('/v1/kv/k', { body: plain, encoding: 'br' });
  rig.read('/v1/kv/k', { body: Buffer.from('no gzip'), encoding: 'gzip' });
  await rig.idle();
  const { counts } = sumCells(rig.shadow.ownEvidence().cells);
  expect(counts).toMatchObject({ compared: 1, dropped: 0, sourceErrors: 1 });
  expect(sumScopes(rig.shadow.ownEvidence().scopes).coverage.tooLarge).toBe(2);
  await rig.stop();
});

test.each(['the gateway', 'the source', 'a client with gzip'])(
  'a read is counted as too large, and not as dropped, where only the answer of %s is long',
  async (side) => {
    const rig = await new Rig({ phases: new FakePhases(ruleOf('kv', '', 'shadow')) }).start();
    const url = '/v1/kv/t/?recurse';
    const entry = rig.put('t/0', 'x'.repeat(100_000));
    for (let nth = 1; nth < 140; nth++) {
      if (side === 'the gateway') rig.copy({ ...entry, key: `t/${nth}` });
      if (side === 'the source') rig.source.put(`t/${nth}`, 'x'.repeat(100_000));
    }
    if (side === 'a client with gzip')
      rig.read(url, { body: gzipSync(`[${' '.repeat(17_000_000)}]`), encoding: 'gzip' });
    else rig.read(url, { answeredBy: side === 'the source' ? 'here' : 'source' });
    await rig.idle();
    expect(sumCells(rig.shadow.ownEvidence().cells).counts).toMatchObject({
      compared: 0,
      dropped: 0,
      sourceErrors: 0,
    });
    expect(sumScopes(rig.shadow.ownEvidence().scopes).coverage.tooLarge).toBe(1);
    await rig.stop();
  },
);

test('a list of a megabyte that its client got compressed is compared', async () => {
  const rig = await new Rig({ phases: new FakePhases(ruleOf('kv', '', 'shadow')) }).start();
  for (let nth = 0; nth < 10; nth++) rig.put(`t/${nth}`, 'x'.repeat(100_000));
  const url = '/v1/kv/t/?recurse';
  const answer = await rig.source.ask({ method: 'GET', path: url, token: '' });
  if (answer.kind !== 'answer') throw new Error(answer.kind);
  rig.read(url, { body: gzipSync(answer.body), encoding: 'gzip' });
  await rig.idle();
  expect(sumCells(rig.shadow.ownEvidence().cells).counts).toMatchObject({ compared: 1, dropped: 0 });
  await rig.stop();
});
