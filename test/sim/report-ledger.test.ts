import { expect, test } from '@jest/globals';
import { compareReports } from '../../migration/report/diff.ts';
import type { Report } from '../../migration/report/model.ts';
import { comparisonText } from '../../migration/report/report-text.ts';
import { quantileRange, slowestGateway, type Bounded } from '../../migration/report/staleness.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { must } from '../../src/kernel/assert.ts';
import { ReadLedger, type Traffic } from './lib/read-ledger.ts';
import type { Plan } from './lib/plan.ts';
import { Rng } from './lib/rng.ts';
import { loseEntries, play } from './lib/scene.ts';
import { Site } from './lib/site.ts';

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
          override: true,
          reason: 'test',
        }),
      ).toMatchObject({ result: 'done' });
  }

  async window(seed: string, traffic: Traffic, meanwhile?: () => Promise<unknown>): Promise<Window> {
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

/** Each figure's truth, and the range that the report gives. A histogram is 2 % off, and a response takes some milliseconds. */
function figuresOf({
  ledger,
  report,
}: Window): Record<string, readonly [truth: number, low: number, high: number]> {
  const time = (all: readonly number[], times: Bounded, q: number) => {
    const [low, high] = quantileRange(times, q);
    return [quantileOf(all, q), 0.98 * low - 15, 1.02 * high + 15] as const;
  };
  const { name, arrivals } = must(slowestGateway(report));
  const p99s = must(report.gateways).map((each) => quantileOf(ledger.arrivals(each.name), 0.99));
  const near = must(report.gateways?.find((each) => each.name === 'g1')?.arrivals);
  const visible = must(report.tvis?.find(({ where, tMs }) => where === 'all' && tMs === 100));
  const far = ledger.arrivals('g3');
  return {
    'stale share': [staleShare(ledger), ...must(report.totals.firstLook?.interval95)],
    'staleness, p99': time(ledger.staleness, must(report.histograms).staleness, 0.99),
    'slowest gateway': time(p99s, arrivals, 0.99),
    'its p50': time(ledger.arrivals(name), arrivals, 0.5),
    'its p90': time(ledger.arrivals(name), arrivals, 0.9),
    'a near gateway, p99': time(ledger.arrivals('g1'), near, 0.99),
    'visible after 100 ms': [far.filter((ms) => ms <= 100).length / far.length, ...visible.wilson95],
    'lasting differences': [0, report.totals.persistent, report.totals.persistent],
  };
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
    };
    const plan = { migratesCatalog: of === 'services', skewMs: rng.pick([0, 10, 500]) };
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
      for (const [phase, window] of Object.entries({ before, after }))
        for (const [name, [truth, low, high]] of Object.entries(figuresOf(window))) {
          if (name === 'stale share') widths.push(high - low);
          if (!(low <= truth && truth <= high))
            (misses[`${name}, ${phase}`] ??= []).push(`seed ${seed}: ${truth} is not in ${low} to ${high}`);
        }
    });
  }
  expect(Object.entries(misses).filter(([, { length }]) => length > seeds / 10)).toEqual([]);
  expect(quantileOf(widths, 0.5)).toBeLessThan(0.06);
}, 900_000);

const steady = { seconds: 29, readsPerSecond: [8, 8, 8, 35], busyShare: 0.5, busyEveryMs: 500 };

test.each(['local-reads', 'cutover'])(
  'in %s clean pairs pass, and a rise of stale reads from 1 to 10 % in 2,000 reads is WORSE',
  async (phase) => {
    await atFarSite('1', {}, async (site) => {
      if (phase === 'cutover') await site.cutOver();
      site.delay(17);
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
    const traffic = { ...steady, writesAt: 3 };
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
