import { describe, expect, test } from '@jest/globals';
import { sumCells, sumScopes } from '../../../../migration/report/evidence/sums.ts';
import type { EvidenceStore } from '../../../../migration/report/shadow/evidence-store.ts';
import { buildReport } from '../../../../migration/report/build.ts';
import { greatestValue } from '../../../../migration/report/evidence/histogram.ts';
import { findingsOf } from '../../../../migration/report/findings.ts';
import { facts } from '../synthetic.ts';
import { FakeTime } from './fake-time.ts';
import { topic } from '../../../../src/state/topics.ts';
import { FakeFleet, Rig, rigRoutes } from './rig.ts';
import { SourceDouble } from './source-double.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { quantileRange, rangeText, shareAbove } from '../../../../migration/report/staleness.ts';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { sumOf } from '../../../../migration/report/counts.ts';

/** Two gateways of two regions before one source. */
async function pair(
  options: ConstructorParameters<typeof Rig>[0] = {},
): Promise<readonly [Rig, Rig, FakeFleet]> {
  const fleet = new FakeFleet();
  const shared = { ...options, fleet, time: new FakeTime(), source: new SourceDouble() };
  const [a, b] = [new Rig({ ...shared, name: 'gw-a' }), new Rig({ ...shared, name: 'gw-b', region: 'far' })];
  a.shadow.start();
  b.shadow.start();
  await shared.time.advance(1);
  return [a, b, fleet];
}

function acknowledge(rig: Rig, key: string, value: string): ReturnType<SourceDouble['put']> {
  const entry = rig.put(key, value);
  const nowMs = rig.time.nowMs;
  const { modifyIndex: index } = entry;
  rig.shadow.acknowledged({ key, index, deleted: false, sourceMs: nowMs, hereMs: nowMs + 3 });
  return entry;
}

const countsOf = (rig: Rig) => sumScopes(rig.shadow.ownEvidence().scopes);

/** Fifty reads of a key after the cutover, and the time in which they are counted. */
async function serveReads(rig: Rig): Promise<void> {
  const response = { kind: 'kv-read', outcome: 'ok', by: 'gateway', fromMs: 0, count: 1 };
  for (let n = 0; n < 50; n += 1) must(rig.shadow.responses()).add(response, { host: 'h', key: 'k' });
  await rig.time.advance(5000);
}

describe('a write at another gateway', () => {
  test.each([15, 600])(
    'is timed exactly, with the reads that lack it, over a link of %i ms',
    async (latencyMs) => {
      const [a, b, fleet] = await pair();
      fleet.latencyMs = latencyMs;
      for (let at = 0; at < 20; at += 1) {
        const entry = acknowledge(a, `k/${at}`, 'x');
        await a.time.advance(100);
        b.read(`/v1/kv/k/${at}`);
        await a.time.advance(40);
        b.copy(entry);
      }
      await a.time.advance(6000);
      const { arrivals, staleReads: staleness } = countsOf(b);
      expect([arrivals.low.sum, arrivals.high.sum, staleness.low.sum, staleness.high.sum]).toEqual([
        2800, 2800, 2000, 2000,
      ]);
    },
  );

  test('that has not arrived counts without an upper bound, and only once when it comes', async () => {
    const [a, b] = await pair();
    const entry = acknowledge(a, 'lost', 'x');
    await a.time.advance(30_000);
    expect(rangeText(quantileRange(countsOf(b).arrivals, 1))).toMatch(/^(29|30).* s or more$/);
    b.copy(entry);
    await a.time.advance(5000);
    expect(countsOf(b).arrivals.high).toMatchObject({ count: 1, max: 30_000 });
  });

  test('from before the start of this one is not late', async () => {
    const [a, , fleet] = await pair();
    const entry = acknowledge(a, 'old', 'x');
    await a.time.advance(30_000);
    const started = await new Rig({ fleet, time: a.time, source: a.source, name: 'gw-c' }).start();
    started.copy(entry);
    await a.time.advance(5000);
    expect(countsOf(started).arrivals.low.count).toBe(0);
  });

  test.each(['is silent', 'writes more than it times'])(
    'may make any read stale while the owner %s',
    async (fault) => {
      const [a, b, fleet] = await pair({ phases: new FakePhases(ruleOf('kv', '', 'cutover')) });
      await serveReads(b);
      expect(shareAbove(countsOf(b).staleReads, 0)).toEqual([0, expect.closeTo(0.07)]);
      if (fault === 'is silent') fleet.silent.add('gw-a');
      else for (let n = 0; n < 1100; n += 1) a.put(`k/${n}`, 'x');
      await serveReads(b);
      expect(shareAbove(countsOf(b).staleReads, 0)).toEqual([0, expect.closeTo(0.6)]);
    },
  );

  test('that was not told may make reads stale until the log of its writer has arrived, and counts as untimed', async () => {
    const [a, b, fleet] = await pair();
    await a.time.advance(3000);
    fleet.areLogsLate = true;
    for (let n = 0; n < 1500; n += 1) acknowledge(a, `k/${n}`, 'x');
    b.phases.set(ruleOf('kv', '', 'cutover'));
    await a.time.advance(30_000);
    await serveReads(b);
    expect(countsOf(b).staleReads.high).toMatchObject({ count: 50, zero: 0 });
    expect(countsOf(b).arrivals.high.count).toBe(1500);
    fleet.areLogsLate = false;
    await a.time.advance(5000);
    await serveReads(b);
    expect(countsOf(b).staleReads.high).toMatchObject({ count: 100, zero: 50 });
  });

  test('is told to other regions only within a limit that their gateways share, and the rest counts as untimed', async () => {
    const [a, b, fleet] = await pair();
    const join = (name: string, region: string) => new Rig({ fleet, time: a.time, name, region }).start();
    const [near] = [await join('near', a.gateway.region), await join('c', 'far'), await join('d', 'far')];
    await a.time.advance(3000);
    fleet.replies.length = 0;
    for (let n = 0; n < 1000; n += 1) {
      const entry = acknowledge(a, `k/${n}`, 'x');
      for (const rig of [b, near]) rig.copy(entry);
    }
    await a.time.advance(6000);
    const far = fleet.replies.filter((each) => each.topic === 'changes' && /^(gw-b|c|d)$/.test(each.to));
    expect(sumOf(far, 'bytes')).toBeLessThan(100 * 1024);
    expect(countsOf(near).arrivals.high).toMatchObject({ count: 1000, zero: 1000 });
    expect(countsOf(b).arrivals.high).toMatchObject({ count: 1000, zero: 242, max: greatestValue });
  });
});

describe('a read', () => {
  test('that is too large to compare widens the stale share, and does not stop a step', async () => {
    const rig = await new Rig().start();
    rig.put('k', 'x');
    for (let n = 0; n < 100; n += 1) rig.read('/v1/kv/k', n % 2 === 0 ? {} : { body: null });
    await rig.idle();
    const { totals, staleness } = buildReport(rig.snapshot, facts());
    expect(totals.firstLook).toMatchObject({ of: 100, interval95: [0, expect.closeTo(0.6)] });
    expect(staleness?.high).toMatchObject({ n: 50, max: 0 });
  });

  test.each([
    ['', 1],
    ['?passing', 0],
  ])(
    'of a service with "%s" is surely stale only if it would show the change that it lacks',
    async (query, stale) => {
      const [a, b] = await pair({ phases: new FakePhases(ruleOf('catalog', '', 'cutover')) });
      const Check = { Name: 'down', ServiceID: 'db', Status: 'critical' };
      const body = JSON.stringify({ Node: 'n', Address: '192.0.2.1', Service: { Service: 'db' }, Check });
      const { state } = a.gateway.base;
      // The fixture stores no origins.
      Object.assign(state.store, { origins: () => [{ ref: 1, id: a.gateway.ownHead().origin }] });
      state.request(rigRoutes, 'PUT', '/v1/catalog/register', body);
      a.gateway.base.committed(new Set([topic.node('n'), topic.nodes, topic.services, topic.checks]));
      await a.time.advance(500);
      const asker = { host: 'h', service: 'db', url: `/v1/health/service/db${query}` };
      must(b.shadow.responses()).add(
        { kind: 'catalog-read', outcome: 'ok', by: 'gateway', fromMs: 0, count: 1 },
        asker,
      );
      await a.time.advance(5000);
      const { low, high } = countsOf(b).staleReads;
      expect([low.count - low.zero, high.count - high.zero]).toEqual([stale, 1]);
    },
  );
});

describe('the evidence of a fleet', () => {
  test('has one secret, so that a key that two gateways saw counts once', async () => {
    const [a, b] = await pair();
    a.source.put('k', 'only at the source');
    await a.reads('/v1/kv/k');
    await b.reads('/v1/kv/k');
    await a.time.advance(40_000);
    const whole = await a.time.until(a.shadow.gatherEvidence());
    expect(whole.absent).toEqual([]);
    expect(new Set(whole.parts.map((part) => part.redaction.secretId)).size).toBe(1);
    const sum = sumCells(whole.parts.flatMap(({ cells }) => cells));
    expect(sum.counts).toMatchObject({ compared: 2, persistent: 2 });
    expect(sum.clusters).toEqual([{ key: sum.clusters[0]?.key, transient: 0, persistent: 2 }]);
    await a.stop();
    await b.stop();
  });

  test('gets the secret of its oldest gateway, also where gateways meet only after their start', async () => {
    const fleet = new FakeFleet();
    const time = new FakeTime();
    fleet.silent.add('old').add('new');
    const old = await new Rig({ fleet, time, name: 'old' }).start();
    const young = await new Rig({ fleet, time, name: 'new' }).start();
    const secretOf = (rig: Rig): string => rig.shadow.ownEvidence().redaction.secretId;
    const first = secretOf(old);
    expect(secretOf(young)).not.toBe(first);
    fleet.silent.clear();
    await time.advance(3_000);
    expect([secretOf(old), secretOf(young)]).toEqual([first, first]);
    await old.stop();
    await young.stop();
  });

  test('names gateways that did not answer, and makes no complete report then', async () => {
    const [a, b, fleet] = await pair();
    fleet.silent.add('gw-b');
    const whole = await a.time.until(a.shadow.gatherEvidence());
    expect(whole.parts.map(({ gateway }) => gateway.name)).toEqual(['gw-a']);
    expect(whole.absent).toEqual(['gw-b']);
    const report = buildReport(whole, facts({ atMs: a.time.clock.fleetMs() }));
    expect(report.gate?.find(({ name }) => name === 'complete')?.state).toBe('unknown');
    await a.stop();
    await b.stop();
  });
});

describe('a gateway that is started again', () => {
  function disk(): EvidenceStore & { text: string | undefined } {
    return {
      text: undefined,
      load(): Promise<string | undefined> {
        return Promise.resolve(this.text);
      },
      save(text): Promise<void> {
        this.text = text;
        return Promise.resolve();
      },
    };
  }

  test('goes on counting under the same secret, and ends open differences as indeterminate', async () => {
    const store = disk();
    const first = await new Rig({ disk: store }).start();
    first.put('k/1', 'x');
    await first.reads('/v1/kv/k/1');
    first.source.put('k/2', 'x');
    await first.reads('/v1/kv/k/2');
    const before = first.shadow.ownEvidence();
    await first.stop();
    const second = await new Rig({ disk: store, source: first.source }).start();
    second.copy(...second.source.entries.values());
    await second.reads('/v1/kv/k/1', '/v1/kv/k/2');
    const after = second.shadow.ownEvidence();
    expect(after).toMatchObject({ restarts: 1, sinceMs: before.sinceMs, redaction: before.redaction });
    expect(after.epoch).toBeGreaterThan(before.epoch);
    expect(sumCells(after.cells).counts).toMatchObject({
      compared: 4,
      matched: 3,
      indeterminate: 1,
      open: 0,
    });
    await second.stop();
  });

  test('takes what release 0.8 had counted for its gates, and for none of the new figures', async () => {
    const store = disk();
    const first = await new Rig({ disk: store }).start();
    acknowledge(first, 'k', 'x');
    await first.reads(...Array.from({ length: 40 }, () => '/v1/kv/k'));
    await first.stop();
    const reportOf = async () => {
      const rig = await new Rig({ disk: { ...store } }).start();
      return buildReport(rig.snapshot, facts());
    };
    expect(findingsOf(await reportOf()).join(' ')).toMatch(
      /fewer than 1 read in .*reads were stale \(40 samples/,
    );
    const isLater = (name: string): boolean => /^(staleReads|arrivals|drawable|excess|peers)$/.test(name);
    store.text = JSON.stringify(JSON.parse(must(store.text)), (name, value: unknown) =>
      isLater(name) ? undefined : value,
    );
    const report = await reportOf();
    expect(findingsOf(report).join(' ')).not.toContain('confidence');
    expect(findingsOf(report).join(' ')).toContain('Not seen: how many of 40 reads before the upgrade');
    expect(report.staleness?.high.n).toBe(40);
  });

  test('keeps what a release without periods had counted, until a window is restarted', async () => {
    const store = disk();
    const time = new FakeTime();
    const first = await new Rig({ disk: store, time }).start();
    first.source.put('k', 'only at Consul');
    await first.reads('/v1/kv/k');
    await time.advance(40_000);
    await first.stop();
    const { secret, part } = JSON.parse(store.text ?? '') as { secret: string; part: object };
    store.text = JSON.stringify({ secret, part: { ...part, differences: undefined, probes: undefined } });
    const { shadow } = await new Rig({ disk: store, time }).start();
    expect(sumCells(shadow.ownEvidence().cells).counts.persistent).toBe(1);
    expect(
      buildReport({ schema: 'evidence/1', parts: [shadow.ownEvidence()], absent: [] }, facts()).differences,
    ).toHaveLength(1);
    const atMs = time.clock.fleetMs() + 5;
    shadow.splitAt([{ rule: null, atMs }]);
    const restarts = [{ rule: null, atMs, reason: 'fixed', by: 'gateway' }];
    expect(shadow.ownEvidence({ fromMs: atMs, toMs: null, restarts }).cells).toEqual([]);
    await time.until(shadow.stop());
  });

  test.each([
    ['is equal', (rig: Rig) => rig.put('k', 'x'), { matched: 1 }],
    ['differs', (rig: Rig) => rig.source.put('k', 'x'), { persistent: 1 }],
  ])(
    'counts a read that %s, and is compared after a restart, in the window of the read',
    async (_, write, outcome) => {
      const rig = await new Rig().start();
      write(rig);
      rig.read('/v1/kv/k');
      const atMs = rig.time.clock.fleetMs() + 1;
      rig.shadow.splitAt([{ rule: null, atMs }]);
      await rig.idle();
      await rig.time.advance(40_000);
      const restarts = [{ rule: null, atMs, reason: 'fixed', by: 'gateway' }];
      const after = rig.shadow.ownEvidence({ fromMs: atMs, toMs: null, restarts });
      expect(sumCells(after.cells).counts).toMatchObject({ compared: 0, persistent: 0, open: 0 });
      expect(sumScopes(after.scopes).coverage).toMatchObject({ reads: 0, sampled: 0 });
      const before = rig.shadow.ownEvidence({ fromMs: 0, toMs: atMs, restarts: [] });
      expect(sumCells(before.cells).counts).toMatchObject({ compared: 1, ...outcome });
      expect(sumScopes(before.scopes).coverage).toMatchObject({ reads: 1, sampled: 1 });
      await rig.stop();
    },
  );

  test('has lost no more than half a minute of evidence after a crash', async () => {
    const store = disk();
    const first = await new Rig({ disk: store }).start();
    first.put('k', 'x');
    await first.reads('/v1/kv/k');
    await first.time.advance(31_000);
    const second = await new Rig({ disk: store }).start();
    expect(sumCells(second.shadow.ownEvidence().cells).counts.compared).toBe(1);
    await first.stop();
    await second.stop();
  });

  test('begins anew where the saved evidence is damaged, and logs it', async () => {
    const store = disk();
    store.text = '{"secret": 5, "part": {"cells": "no"}}';
    const rig = await new Rig({ disk: store }).start();
    expect(rig.shadow.ownEvidence().restarts).toBe(0);
    expect(rig.gateway.base.complaints).toEqual([
      'the stored evidence could not be read: starting with none',
    ]);
    await rig.stop();
  });

  test('does not go on from the evidence of another gateway', async () => {
    const store = disk();
    const other = await new Rig({ disk: store, name: 'other' }).start();
    other.put('k', 'x');
    await other.reads('/v1/kv/k');
    await other.stop();
    const rig = await new Rig({ disk: store }).start();
    expect(rig.shadow.ownEvidence().cells).toEqual([]);
    await rig.stop();
  });
});
