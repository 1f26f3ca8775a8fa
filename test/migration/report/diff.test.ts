import { describe, expect, test } from '@jest/globals';
import { parse, type DefaultTreeAdapterTypes } from 'parse5';
import { buildReport } from '../../../migration/report/build.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import { diffHtml } from '../../../migration/report/html/page.ts';
import { reportHtml } from '../../../migration/report/html/report-html.ts';
import { comparisonJunit, gatesJunit } from '../../../migration/report/junit.ts';
import type { Report } from '../../../migration/report/model.ts';
import { comparisonText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { facts, healthy, syntheticEvidence, type Process } from './synthetic.ts';
import { must } from '../../../src/kernel/assert.ts';

const report = (given: Partial<Process> = {}, id = 'run-1'): Report =>
  buildReport(syntheticEvidence(given), facts({ id }, { ...healthy, ...given }));
const base = report();

describe('two reports compared', () => {
  test('a report is the same as itself in every metric', () => {
    for (const each of [base, report({ persistent: 1e-3 }), report({ reads: 300 })]) {
      const comparison = compareReports(each, each, defaultThresholds);
      expect(comparison).toMatchObject({ result: 'same', exitCode: 0 });
      expect(comparison.metrics.filter((metric) => metric.verdict !== 'same' && !metric.isAbsent)).toEqual(
        [],
      );
    }
  });

  test('a report with more differences and slower answers is worse, and the other one better', () => {
    const bad = report({ seed: 2, persistent: 4e-4, transient: 4e-3, hereMs: 3 }, 'run-2');
    const worse = compareReports(base, bad, defaultThresholds);
    expect(worse).toMatchObject({ result: 'worse', exitCode: 1 });
    const names = worse.metrics.filter((metric) => metric.verdict === 'worse').map((metric) => metric.name);
    expect(names).toEqual(expect.arrayContaining(['persistent', 'latency:p50']));
    expect(compareReports(bad, base, defaultThresholds)).toMatchObject({ result: 'better', exitCode: 0 });
    expect(worse.keys.known && worse.keys.appeared.length).toBeGreaterThan(0);
  });

  test.each([
    [14, 24, 'same'],
    [2, 3.5, 'same'],
    [14, 300, 'worse'],
    [60, 900, 'worse'],
    [300, 14, 'better'],
  ])('changes that arrived after %d ms and now after %d ms are %s', (was, is, verdict) => {
    const { metrics } = compareReports(
      report({ stalenessMs: was }),
      report({ stalenessMs: is }, 'run-2'),
      defaultThresholds,
    );
    expect(metrics.find(({ name }) => name === 'spread')?.verdict).toBe(verdict);
  });

  test('the staleness of a report of 0.8 is not compared with that of today, and its sampling is no obstacle', () => {
    const old = { ...base, minor: 8, run: { ...base.run, sampling: { kind: 'key-hash', percent: 10 } } };
    expect(
      comparisonText(compareReports(old, report({ stalenessMs: 100 }, 'run-2'), defaultThresholds)),
    ).toMatch(/^NO REGRESSION[^]*measured them differently/);
  });

  test("times are not worse where Consul's own have risen alike", () => {
    const timed = (of: Report, slow: number): Report => {
      const row = { kind: 'kv-write', gateway: 'gw-1', by: 'gateway', outcome: 'ok' };
      return {
        ...of,
        responses: [
          { ...row, fromMs: 25, count: 1000 - slow },
          { ...row, fromMs: 200, count: slow },
        ],
      };
    };
    const worseOf = (sourceMs: number): readonly string[] =>
      compareReports(
        timed(base, 1),
        timed(report({ sourceMs, hereMs: 3, stalenessMs: 70 }, 'run-2'), 300),
        defaultThresholds,
      ).metrics.flatMap(({ name, verdict }) => (verdict === 'worse' ? name : []));
    expect(worseOf(5 * healthy.sourceMs)).toEqual([]);
    expect(worseOf(healthy.sourceMs)).toEqual(
      expect.arrayContaining(['responses:kv-write:slow', 'spread', 'latency:p50']),
    );
  });

  test.each([
    [6, 100, false],
    [6, 800, true],
    [30, 100, true],
  ])('after %d quick requests, registrations of %d ms are worse: %s', (quick, fromMs, isWorse) => {
    const row = { gateway: 'us-1', kind: 'agent', outcome: 'ok', by: 'gateway' };
    const { metrics } = compareReports(
      { ...base, responses: [{ ...row, fromMs: 0, count: quick }] },
      { ...report({}, 'run-2'), responses: [{ ...row, fromMs, count: 27 }] },
      defaultThresholds,
    );
    expect(metrics.some(({ name, verdict }) => name === 'responses:agent:slow' && verdict === 'worse')).toBe(
      isWorse,
    );
  });

  test.each([
    ['are no worse if a distant host has changed its gateway', 'agent', 'same'],
    ['are worse if another gateway has become slow', 'gateway', 'worse'],
  ])('as many slow DNS answers as before %s', (_, by, verdict) => {
    const slowAt = (of: Report, gateway: string): Report => {
      const row = { kind: 'dns', outcome: 'ok', by, count: 100 };
      const quick = ['gw-1', 'gw-2'].map((name) => ({ ...row, gateway: name, fromMs: 0 }));
      return { ...of, responses: [...quick, { ...row, gateway, fromMs: 100 }] };
    };
    const { metrics } = compareReports(
      slowAt(base, 'gw-1'),
      slowAt(report({}, 'run-2'), 'gw-2'),
      defaultThresholds,
    );
    expect(metrics.find(({ name }) => name === 'responses:dns:slow')?.verdict ?? 'same').toBe(verdict);
  });

  test("slow DNS answers at one gateway's hosts are worse, also if they are few in the fleet", () => {
    const row = { kind: 'dns', outcome: 'ok', by: 'agent', fromMs: 0, count: 100 };
    const quick = ['gw-1', 'gw-2', 'gw-3', 'gw-4', 'gw-5'].map((gateway) => ({ ...row, gateway }));
    const slow = { ...row, gateway: 'gw-1', fromMs: 200, count: 20 };
    const { metrics } = compareReports(
      { ...base, responses: quick },
      { ...report({}, 'run-2'), responses: [...quick, slow] },
      defaultThresholds,
    );
    expect(metrics.find(({ name }) => name === 'responses:dns:slow')?.verdict).toBe('worse');
  });

  test('a difference that awaits its second look turns no gate red', () => {
    const evidence = syntheticEvidence({ reads: 300 });
    const { counts } = must(evidence.parts[0]?.cells[0]);
    Object.assign(counts, { open: 20, matched: counts.matched - 20 });
    expect(buildReport(evidence, facts()).gate?.filter(({ state }) => state === 'red')).toEqual([]);
  });

  test('responses that have become too large to compare are worse', () => {
    const large = { ...report({}, 'run-2'), coverage: { ...base.coverage, tooLarge: 3 } };
    const comparison = compareReports(base, large, defaultThresholds);
    expect(comparison).toMatchObject({ result: 'worse', exitCode: 1 });
    expect(comparison.metrics.map(({ cause }) => cause)).toContain('responses are too large to compare');
    expect(compareReports(large, large, defaultThresholds).result).toBe('same');
  });

  test('the page shows before and after of what changed directly below the verdict', () => {
    const bad = report({ seed: 2, hereMs: 3 }, 'run-2');
    const comparison = compareReports(base, bad, defaultThresholds);
    const top = /id="verdict".*?id="runs"/s.exec(diffHtml(comparison, base, bad))?.[0];
    const { a, b } = must(comparison.metrics.find(({ name }) => name === 'latency:p50'));
    expect(top).toContain(a);
    expect(top).toContain(b);
  });

  test.each([
    [100, 'consul', 'worse'],
    [10, 'gateway', 'worse'],
    [10, 'consul', 'unknown'],
  ] as const)(
    'after a report without counts of responses, %i of 100 errors by %s are %s',
    (failed, by, result) => {
      const { responses: _, ...old } = { ...base, coverage: { ...base.coverage, failed: 0 } };
      const row = { kind: 'kv-write', gateway: 'g1', fromMs: 0, by };
      const responses = [
        { ...row, outcome: '500', count: failed },
        { ...row, outcome: 'ok', count: 100 - failed },
      ];
      expect(compareReports(old, { ...old, responses }, defaultThresholds).result).toBe(result);
    },
  );

  test('of 100 seeded pairs of clean windows at most 5 are called different, and none is unknown', () => {
    const small = { gateways: 1, prefixes: ['app/'], transient: 2e-3, hours: 1 };
    const results = Array.from({ length: 100 }, (_, pair) => {
      const a = report({ ...small, reads: 3_000, seed: 1000 + pair });
      const b = report({ ...small, reads: 1_000 + pair * 200, seed: 2000 + pair }, 'run-2');
      return compareReports(a, b, defaultThresholds).result;
    });
    expect(results.filter((result) => result === 'same').length).toBeGreaterThanOrEqual(95);
    expect(results).not.toContain('unknown');
  });

  test('different request rates are a note, not a refusal', () => {
    const comparison = compareReports(base, report({ reads: 20_000, seed: 7 }, 'run-2'), defaultThresholds);
    expect(comparison).toMatchObject({ exitCode: 0, obstacles: [] });
    expect(comparison.notes.join()).toContain('reads a second before');
  });

  const [difference] = report({ persistent: 1e-3 }).differences ?? [];
  const lasting = (of: Report, ...hashes: readonly string[]): Report => ({
    ...of,
    totals: { ...of.totals, persistent: hashes.length },
    differences: hashes.flatMap((hash) =>
      difference === undefined ? [] : [{ ...difference, key: { prefix: 'app/', hmac: hash.repeat(32) } }],
    ),
  });
  const next = report({ seed: 8 }, 'run-2');
  const swept = (next.coverage.sweeps ?? []).map((sweep) => ({ ...sweep, persistent: 1 }));

  test.each<readonly [what: string, before: Report, after: Report]>([
    ['one in a million reads', base, lasting(next, 'a')],
    ['after a handful of reads', report({ reads: 5, seed: 9 }), lasting(next, 'a')],
    ['of another key than before', lasting(base, 'a', 'b'), lasting(next, 'c')],
    ['that a sweep found', base, { ...next, coverage: { ...next.coverage, sweeps: swept } }],
    ['while a gateway is missing', base, lasting(report({ gateways: 2, seed: 3 }, 'run-2'), 'a')],
  ])('a new lasting difference is worse: %s', (_, before, after) => {
    expect(compareReports(before, after, defaultThresholds)).toMatchObject({ result: 'worse', exitCode: 1 });
  });

  test.each([
    ['monotonic-reads', 'reads that saw an older value again', 'New reads of outdated values'],
    ['read-your-writes', 'own writes not read', 'New reads of outdated values'],
    ['value', 'lasting differences', 'New lasting differences'],
  ])(
    'a new difference of the kind %s that no rate shows is named by its entries',
    (mismatch, title, heading) => {
      const after = { ...next, differences: [{ ...must(difference), mismatch, state: 'ended' as const }] };
      const comparison = compareReports(base, after, defaultThresholds);
      const text = comparisonText(comparison);
      expect(comparison.exitCode).toBe(1);
      expect(text.match(/^ +WORSE .*/gm)).toEqual([`  WORSE   ${title}: 0 entries -> 1 entry (1 new)`]);
      expect(text).toContain(`\n${heading}\n`);
    },
  );

  test('a rule that only divides the same keys is no obstacle, and a rule for other keys is one', () => {
    const of = (id: string, ...prefixes: string[]): Report => report({ prefixes }, id);
    const exitCode = (a: Report, b: Report): number => compareReports(a, b, defaultThresholds).exitCode;
    expect(exitCode(of('a', ''), of('b', '', 'app/'))).toBe(0);
    expect(exitCode(of('a', 'app/', 'app/x/', 'db/'), of('b', 'app/', 'db/'))).toBe(0);
    expect(exitCode(of('a', 'app/'), of('b', 'app/', 'db/'))).toBe(3);
  });

  test('a lasting difference that both reports have is not new', () => {
    expect(compareReports(lasting(base, 'a'), lasting(next, 'a'), defaultThresholds).result).not.toBe(
      'worse',
    );
  });

  test('reports of two phases are compared, since what a step changes is what is asked', () => {
    const phases = (base.run.phases ?? []).map((rule) => ({ ...rule, phase: 'local-reads' }));
    const after: Report = { ...base, run: { ...base.run, phases, id: 'run-2' } };
    const comparison = compareReports(base, after, defaultThresholds);
    expect(comparison).toMatchObject({ result: 'same', exitCode: 0, obstacles: [] });
    expect(comparisonText(comparison)).toMatch(/Phases: .*shadow.* -> .*local-reads/);
  });

  test('reports that were made differently are refused, and marked where the comparison is forced', () => {
    const other = report({ gateways: 2, seed: 3 }, 'run-3');
    expect(compareReports(base, other, defaultThresholds)).toMatchObject({
      result: 'incomparable',
      exitCode: 3,
    });
    const forced = compareReports(base, other, defaultThresholds, { force: true });
    expect(forced.forced).toBe(true);
    expect(diffHtml(forced, base, other)).toContain('FORCED');
  });

  test('too little data is unknown, never the same', () => {
    const [a, b] = [report({ reads: 50, seed: 4 }), report({ reads: 50, seed: 5 }, 'run-2')];
    expect(compareReports(a, b, defaultThresholds, { force: true })).toMatchObject({
      result: 'unknown',
      exitCode: 4,
    });
  });

  /** Compares two reports that differ in their prefixes alone. */
  const withPrefixes = (
    prefixes: readonly (readonly [name: string, compared: number])[],
    id: string,
  ): Report => {
    const [row] = base.prefixes;
    if (row === undefined) throw new Error('no prefix');
    const rows = prefixes.map(([prefix, compared]) => {
      const { rate: _left, ...counted } = { ...row, prefix, compared, matched: compared, transient: 0 };
      return { ...counted, indeterminate: 0, ignored: 0, persistent: 0 };
    });
    return { ...base, run: { ...base.run, id }, prefixes: rows };
  };

  test('a prefix with too few reads in both reports does not count, and is named with the result', () => {
    const [a, b] = [
      withPrefixes(
        [
          ['app/', 900_000],
          ['rare/', 20],
        ],
        'a',
      ),
      withPrefixes(
        [
          ['app/', 900_000],
          ['rare/', 30],
        ],
        'b',
      ),
    ] as const;
    const comparison = compareReports(a, b, defaultThresholds);
    expect(comparison).toMatchObject({ result: 'same', exitCode: 0 });
    expect(comparisonText(comparison)).toMatch(/Not enough data to judge: lasting differences, rare\//);
  });

  test('a prefix with too few reads in one report only makes the result unknown', () => {
    const a = withPrefixes(
      [
        ['app/', 900_000],
        ['once/', 80_000],
      ],
      'a',
    );
    for (const others of [
      [
        ['app/', 900_000],
        ['once/', 30],
      ],
      [['app/', 900_000]],
    ] as const) {
      const comparison = compareReports(a, withPrefixes(others, 'b'), defaultThresholds);
      expect(comparison).toMatchObject({ result: 'unknown', exitCode: 4 });
      expect(comparison.reasons.join()).toContain('once/');
    }
  });

  test('keys that were hashed under different secrets are not matched', () => {
    const other = report({ secretId: 'ffff', seed: 6 }, 'run-2');
    expect(compareReports(base, other, defaultThresholds).keys.known).toBe(false);
  });
});

describe('markup and scripts in a report', () => {
  const evil = `"><script>alert(1)</script><img src=x onerror=alert(1)>'&\u202e\u0000`;
  const hostile: Report = {
    ...report({ persistent: 1e-3 }),
    verdict: { result: 'different', reasons: [evil] },
    notes: [evil],
    marks: [{ at: base.run.startedAt, what: evil, detail: evil, gateway: evil }],
  };
  const [sample] = hostile.samples;
  const full: Report = {
    ...hostile,
    run: { ...hostile.run, id: evil, source: { ...hostile.run.source, address: evil } },
    prefixes: hostile.prefixes.map((row) => ({ ...row, prefix: evil, phase: evil, byKind: { [evil]: 3 } })),
    timeline: (hostile.timeline ?? []).map((row) => ({ ...row, prefix: evil, phase: evil })),
    differences: hostile.differences?.map((each) => ({
      ...each,
      key: { ...each.key, key: evil },
      clients: [{ accessor: evil, address: evil, description: evil }],
      cause: { name: evil, text: evil },
    })),
    gate: [{ name: evil, title: evil, state: 'red', observed: evil, limit: evil, why: evil }],
    samples:
      sample === undefined
        ? []
        : [{ ...sample, outcome: evil, mismatch: evil, fields: [evil], key: { ...sample.key, key: evil } }],
  };

  test('are text on the page: they add no element, attribute or script', () => {
    const pages = [
      reportHtml(full),
      diffHtml(compareReports(full, base, defaultThresholds, { force: true }), full, base),
    ];
    for (const page of pages) {
      const elements = elementsOf(parse(page));
      const tags = elements.map((element) => element.tagName);
      expect(tags.filter((tag) => tag === 'script')).toHaveLength(1);
      expect(tags.filter((tag) => ['img', 'iframe', 'object', 'link'].includes(tag))).toEqual([]);
      const attributes = elements.flatMap((element) => element.attrs.map((attr) => attr.name));
      expect(attributes.filter((name) => /^(?:on|style$|src$)/.test(name))).toEqual([]);
      expect(page).not.toContain('\u202e');
      expect(page).not.toContain('\u0000');
      expect(page).not.toMatch(/(?:src|href)="(?:https?:)?\/\//);
    }
  });

  test('are text in JUnit, too', () => {
    for (const xml of [
      gatesJunit(full.gate ?? [], evil),
      comparisonJunit(compareReports(full, base, defaultThresholds)),
    ]) {
      expect(xml).not.toContain('<script>');
      expect(xml).not.toContain('\u0000');
    }
  });
});

function elementsOf(node: DefaultTreeAdapterTypes.Node): readonly DefaultTreeAdapterTypes.Element[] {
  const own = 'tagName' in node ? [node] : [];
  return 'childNodes' in node ? [...own, ...node.childNodes.flatMap(elementsOf)] : own;
}
