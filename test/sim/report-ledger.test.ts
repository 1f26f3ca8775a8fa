import { expect, test } from '@jest/globals';
import { compareReports } from '../../migration/report/diff.ts';
import { boundText, findingsOf } from '../../migration/report/findings.ts';
import { trafficOf } from '../../migration/report/responses.ts';
import type { Report } from '../../migration/report/model.ts';
import { comparisonText } from '../../migration/report/report-text.ts';
import { quantileRange, slowestGateway, type Bounded } from '../../migration/report/staleness.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { must } from '../../src/kernel/assert.ts';
import { ReadLedger, type Traffic } from './lib/read-ledger.ts';
import type { Plan } from './lib/plan.ts';
import { Rng } from './lib/rng.ts';
import { loseEntries, play, prefix } from './lib/scene.ts';
import { Site } from './lib/site.ts';
import { mostGates } from '../support/skips.ts';

// The report's figures are held against the clients' own ledger, with the default sampling. The last gateway is in another region.

interface Window {
  readonly ledger: ReadLedger;
  readonly report: Report;
}

class FarSite extends Site {
  delay(oneWayMs: number): void {
    const { network } = this.scene.fleet;
    network.faults.slowness = oneWayMs / network.delayMs(0, 1);
  }

  async cutOver(): Promise<void> {
    await this.step('cutover');
    if (this.scene.fleet.plan.migratesCatalog)
      expect(
        await this.order('step', {
          kind: 'catalog',
          prefix: '',
          phase: 'cutover',
          skip: mostGates,
          reason: 'test',
        }),
      ).toMatchObject({ result: 'done' });
  }

  async window(
    seed: string,
    traffic: Traffic,
    meanwhile?: (ledger: ReadLedger) => Promise<unknown>,
  ): Promise<Window> {
    // The watchers of the last window end, and the round trips are measured anew.
    await this.scene.pass(25_000);
    await this.order('report-restart', { reason: 'a new window' });
    const ledger = await new ReadLedger(this.scene, new Rng(seed), traffic).run(meanwhile);
    return { ledger, report: await this.ask<Report>('report', { settle: '6s' }) };
  }
}

const atFarSite = (
  seed: string,
  plan: Partial<Plan>,
  script: (site: FarSite) => Promise<void>,
): Promise<unknown> =>
  play(
    async (scene) => {
      const site = new FarSite(scene);
      await script(site);
      site.delay(10);
    },
    3,
    { gateways: 4, regions: 2, shadowPercent: undefined, lagMsMax: 5000, ...plan },
    seed,
  );

const staleShare = ({ staleness }: ReadLedger): number =>
  staleness.filter((ms) => ms > 0).length / staleness.length;
const quantileOf = (all: readonly number[], q: number): number =>
  must(all.toSorted((a, b) => a - b)[Math.ceil(q * all.length) - 1]);
const diff = (a: Window, b: Window): string =>
  comparisonText(compareReports(a.report, b.report, defaultThresholds));

/** By name: the truth, and the range that the report gives. */
type Figures = Record<string, readonly [truth: number, low: number, high: number]>;

/** A histogram is 2 % off, and a response takes some milliseconds. */
function time(all: readonly number[], times: Bounded, q: number): Figures[string] {
  const [low, high] = quantileRange(times, q);
  return [quantileOf(all, q), 0.98 * low - 15, 1.02 * high + 15];
}

function figuresOfReads({ ledger, report }: Window): Figures {
  const { staleness } = must(report.histograms);
  const [stalest, low, high] = time(ledger.staleness, staleness, 1);
  const isEveryRead = staleness.exact + staleness.bounded >= ledger.staleness.length;
  return {
    'stale share': [staleShare(ledger), ...must(report.totals.firstLook?.interval95)],
    'staleness, p99': time(ledger.staleness, staleness, 0.99),
    // The page speaks of the stalest sample, so a read that was not sampled may be staler.
    'stalest sample': [stalest, low, isEveryRead ? high : Infinity],
  };
}

function figuresOf({ ledger, report }: Window): Figures {
  const gateways = must(report.gateways);
  const { arrivals } = must(slowestGateway(report));
  const p99s = gateways.map((each) => quantileOf(ledger.arrivals(each.name), 0.99));
  const { requests, failed } = trafficOf(must(report.responses).filter(({ kind }) => kind.endsWith('read')));
  const sentences = findingsOf(report).join(' ');
  const { ownWrites, olderValues } = ledger.brokenSessions;
  const session = (truth: number, claim: string, { violations }: { violations: number }) =>
    [truth, violations, sentences.includes(claim) ? 0 : Infinity] as const;
  const { readYourWrites, monotonicReads } = must(report.sessions);
  return {
    ...figuresOfReads({ ledger, report }),
    ...Object.fromEntries(
      gateways.flatMap(({ name, arrivals: own }) =>
        [0.5, 0.9, 0.99, 1].map((q) => [`${name}, quantile ${q}`, time(ledger.arrivals(name), must(own), q)]),
      ),
    ),
    'slowest gateway': time(p99s, arrivals, 0.99),
    'lasting differences': [0, report.totals.persistent, report.totals.persistent],
    // The 16 watchers may return once more while the report is made.
    requests: [ledger.staleness.length, requests - 16, requests],
    failed: [0, failed, failed],
    'own writes': session(ownWrites, 'read their own writes', readYourWrites),
    'older values': session(olderValues, 'saw no older value', monotonicReads),
  };
}

function missesOf(figures: Figures): readonly (readonly [name: string, text: string])[] {
  return Object.entries(figures)
    .filter(([, [truth, low, high]]) => !(low <= truth && truth <= high))
    .map(([name, [truth, low, high]]) => [name, `${truth} is not in ${low} to ${high}`]);
}

test('each figure contains the truth in at least 90 % of the seeds, before and after a cutover', async () => {
  const seeds = Number(process.env['SEEDS'] ?? 20);
  const misses: Record<string, string[]> = {};
  const widths: number[] = [];
  for (let seed = 0; seed < seeds; seed += 1) {
    const rng = new Rng(`ledger ${seed}`);
    const of = must((['keys', 'lists', 'services'] as const)[seed % 3]);
    const fault = must((['none', 'pause', 'loss', 'bypass', 'none'] as const)[seed % 5]);
    const traffic = {
      of,
      seconds: 30,
      readsPerSecond: rng.pick([
        [4, 4, 4, 4],
        [20, 20, 20, 20],
        [60, 2, 2, 4],
      ]),
      busyShare: rng.range(0.1, 0.9),
      busyEveryMs: rng.pick([200, 1000]),
      writesAt: seed % 2 === 0 ? [0] : [0, 1, 2],
    };
    // The watchers measure the copy, so they must stay at it: the limit of its age is above every fault.
    const plan = { migratesCatalog: of === 'services', skewMs: rng.pick([0, 10, 500]), lagMsMax: 30_000 };
    await atFarSite(`${seed}`, plan, async (site) => {
      const { fleet, pass } = site.scene;
      const disturb = async (): Promise<void> => {
        await pass(10_000);
        if (fault === 'loss') loseEntries(fleet, must(fleet.gateways[3]), 3000);
        if (fault !== 'pause') return;
        await site.order('pause', { reason: 'test' });
        await pass(4000);
        await site.order('resume', {});
      };
      // Without any key a gateway returns the index 1. That may be Consul's, so a watch with it goes to Consul.
      await site.request(site.scene.owner, 'PUT', 'first', 'x');
      const oneWayMs = rng.pick([40, 150, 300, 700]);
      site.delay(oneWayMs);
      const before = await site.window(
        `a${seed}`,
        { ...traffic, bypasses: fault === 'pause' || fault === 'bypass' },
        disturb,
      );
      site.delay(10);
      await site.cutOver();
      site.delay(oneWayMs);
      const after = await site.window(`b${seed}`, traffic, disturb);
      for (const [phase, window] of Object.entries({ before, after })) {
        const [low, high] = must(window.report.totals.firstLook?.interval95);
        widths.push(high - low);
        for (const [name, text] of missesOf(figuresOf(window)))
          (misses[`${name}, ${phase}`] ??= []).push(`seed ${seed}: ${text}`);
      }
    });
  }
  expect(Object.entries(misses).filter(([, { length }]) => length > seeds / 10)).toEqual([]);
  expect(quantileOf(widths, 0.5)).toBeLessThan(0.06);
}, 900_000);

const quiet = { seconds: 30, readsPerSecond: [2, 2, 2, 8], busyShare: 0.5 };

test('the figures contain the reads that lack an import of more keys than are timed', async () => {
  await atFarSite('1', {}, async (site) => {
    const { fleet, owner, pass } = site.scene;
    await site.cutOver();
    site.delay(40);
    const window = await site.window('a', quiet, async (ledger) => {
      await pass(5000);
      loseEntries(fleet, must(fleet.gateways[3]), 20_000);
      for (let part = 0; part < 40; part += 1) {
        const sets = Array.from({ length: 64 }, (_, n) => ({
          KV: { Verb: 'set', Key: `${prefix}import/${part}/${n}` },
        }));
        must(fleet.migration.process(owner)).request('PUT', '/v1/txn', JSON.stringify(sets), () => {});
        if (part === 30) ledger.write('busy');
        await pass(10);
      }
    });
    expect(quantileOf(window.ledger.staleness, 1)).toBeGreaterThan(15_000);
    expect(missesOf(figuresOfReads(window))).toEqual([]);
    expect(must(window.report.gateways).map(({ arrivals }) => arrivals?.high.count)).toEqual([
      2561, 2561, 2561, 2561,
    ]);
  });
}, 120_000);

test('the figures contain stale reads whose responses are too large to compare', async () => {
  await atFarSite('1', {}, async (site) => {
    for (const key of ['busy/x', 'busy/y'])
      await site.request(site.scene.owner, 'PUT', key, 'x'.repeat(250_000));
    site.delay(700);
    const window = await site.window('a', { ...quiet, seconds: 15, of: 'lists', busyEveryMs: 1000 });
    expect(window.report.coverage.tooLarge).toBeGreaterThan(100);
    expect(must(window.report.totals.firstLook?.interval95)[0]).toBeGreaterThan(0.05);
    expect(missesOf(figuresOfReads(window))).toEqual([]);
  });
}, 120_000);

test('"fewer than 1 read in N" bounds the reads that meet a lasting difference in at least 90 % of the seeds', async () => {
  const misses: string[] = [];
  let found = 0;
  for (let seed = 0; seed < 10; seed += 1)
    await atFarSite(`${seed}`, {}, async (site) => {
      await site.step('shadow');
      await site.order('pause', { reason: 'test' });
      const traffic = {
        seconds: 20,
        readsPerSecond: [40, 2, 2, 4],
        busyShare: 0.01 * (seed + 1),
        bypasses: true,
      };
      const { ledger } = await site.window(`${seed}`, traffic, async (each) => each.write('busy'));
      await site.scene.pass(40_000);
      const report = await site.ask<Report>('report', { settle: '6s' });
      const [truth, bound] = [ledger.shareOf('busy'), must(boundText(report))];
      found += report.totals.persistent;
      if (truth > 1 / Number(bound.replace('1 read in ', '')))
        misses.push(`seed ${seed}: ${truth} is above ${bound}`);
      await site.order('resume', {});
    });
  expect(found).toBeGreaterThan(50);
  expect(misses.slice(1)).toEqual([]);
}, 300_000);

const steady = { seconds: 29, readsPerSecond: [8, 8, 8, 35], busyShare: 0.5, busyEveryMs: 500 };

test.each(['local-reads', 'cutover'])(
  'in %s clean pairs pass, and a rise of stale reads from 1 to 10 % in 2,000 reads is WORSE',
  async (phase) => {
    await atFarSite('1', {}, async (site) => {
      if (phase === 'cutover') await site.cutOver();
      site.delay(25);
      let clean = await site.window('0', steady);
      for (const seed of ['1', '2', '3']) {
        const next = await site.window(seed, steady);
        expect(diff(clean, next)).toMatch(/^(SAME|NO REGRESSION FOUND)/);
        clean = next;
      }
      site.delay(270);
      const slow = await site.window('4', steady);
      expect(staleShare(clean.ledger)).toBeGreaterThan(0.008);
      expect(staleShare(slow.ledger)).toBeLessThan(0.11);
      expect(slow.ledger.staleness.length).toBeLessThan(2200);
      expect(diff(clean, slow)).toMatch(
        /^WORSE: stale reads: .*Likely cause: g3, or the link[^]*slowest gateway, p99 +g3: .* g3: /,
      );
      expect(diff(clean, slow)).not.toContain('Likely causes');
    });
  },
  120_000,
);

test('after a cutover the delay that the round trip predicts is listed, and a longer one is WORSE', async () => {
  await atFarSite('1', {}, async (site) => {
    const traffic = { ...steady, writesAt: [3] };
    site.delay(150);
    const before = await site.window('a', traffic);
    await site.cutOver();
    expect(diff(before, await site.window('b', traffic))).toMatch(
      /^(NO REGRESSION FOUND|BETTER)[^]*The owner is now farther from g3: .* round trip of 30\d ms/,
    );
    site.delay(700);
    expect(diff(before, await site.window('c', traffic))).toMatch(/WORSE +time until changes reach g3/);
  });
}, 120_000);

test('a change of the catalog through a gateway has a known time, so a far region that gets it late after the cutover is WORSE', async () => {
  await atFarSite('1', { migratesCatalog: true }, async (site) => {
    const traffic = { ...steady, of: 'services', writesAt: [0, 1, 2] } as const;
    site.delay(10);
    const before = await site.window('a', traffic);
    const [, high] = quantileRange(must(slowestGateway(before.report)).arrivals, 0.99);
    expect(high).toBeLessThan(2 * quantileOf(before.ledger.arrivals('g3'), 1) + 15);
    await site.cutOver();
    site.delay(600);
    expect(diff(before, await site.window('b', traffic))).toMatch(/WORSE +time until changes reach g3/);
  });
}, 120_000);
