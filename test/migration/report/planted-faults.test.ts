import { describe, expect, test } from '@jest/globals';
import { callerWith, unrestricted } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { allTime, type EvidenceWindow } from '../../../migration/report/evidence/window.ts';
import { buildReport } from '../../../migration/report/build.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { nextCommands } from '../../../migration/report/next-commands.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import { comparisonText, reportText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { FakeTime } from './shadow/fake-time.ts';
import { FakeFleet, Rig, type RigOptions } from './shadow/rig.ts';
import { SourceDouble } from './shadow/source-double.ts';
import { facts, healthy } from './synthetic.ts';

// Two gateways with their real state, routes and comparisons, before a Consul in memory and in virtual time.

const key = 'app/3';
const keys = Array.from({ length: 10 }, (_, at) => `app/${at}`);
/** Longer than all re-checks. */
const settleMs = 35_000;
const denied = callerWith(authorizerOf([], 'deny'), 'accessor-1');

class Site {
  readonly a: Rig;
  readonly b: Rig;
  readonly source = new SourceDouble();
  readonly time = new FakeTime();
  /** The token `denied` loses its permissions at the gateways. */
  isDenying = false;

  constructor(options: RigOptions = {}) {
    const shared: RigOptions = {
      fleet: new FakeFleet(),
      time: this.time,
      source: this.source,
      phases: new FakePhases(ruleOf('kv', 'app/', 'shadow')),
      callerOf: (token) => (token === 'denied' && this.isDenying ? denied : unrestricted),
      ...options,
    };
    this.a = new Rig({ ...shared, name: 'a' });
    this.b = new Rig({ ...shared, name: 'b' });
  }

  /** Starts both gateways with the same keys as Consul, and lets clients read them all. */
  async start(): Promise<this> {
    await Promise.all([this.a.start(), this.b.start()]);
    for (const each of keys) this.b.copy(this.a.put(each, 'old'));
    await this.readAll();
    return this;
  }

  async readAll(): Promise<void> {
    for (const rig of [this.a, this.b]) {
      for (const each of keys) rig.read(`/v1/kv/${each}`, { client: 'denied' });
    }
    await this.time.advance(settleMs);
  }

  /** As the gateway responds with it and a command reads it. */
  async report(window: Partial<EvidenceWindow> = {}, reveal = true): Promise<Report> {
    const evidence = await this.time.until(this.a.shadow.gatherEvidence({ ...allTime, ...window }));
    const atMs = this.time.clock.fleetMs();
    const known = facts(
      { id: `run-${atMs}`, atMs, gateways: [], mayReveal: () => reveal },
      { ...healthy, prefixes: ['app/'] },
    );
    const read = parseReport(JSON.stringify(buildReport(evidence, known)));
    if (!read.ok) throw new Error(read.error);
    return read.value;
  }

  async stop(): Promise<void> {
    await this.a.stop();
    await this.b.stop();
  }
}

type Fault = readonly [
  fault: string,
  mismatch: string,
  cause: string | undefined,
  plant: (site: Site) => void,
];

const faults: readonly Fault[] = [
  [
    'a paused copier',
    'value',
    'paused',
    ({ a, source }) => {
      a.shadow.mark('pause', 'maintenance');
      source.put(key, 'new');
    },
  ],
  ['a lost delete', 'extra', undefined, ({ source }) => source.delete(key)],
  [
    'a delete that the breaker holds back',
    'extra',
    'mass-delete',
    ({ a, source }) => {
      source.delete(key);
      a.shadow.mark('mass-delete', 'held back');
    },
  ],
  [
    'a key that was deleted by mistake',
    'missing',
    undefined,
    ({ a, b, source }) => {
      const { modifyIndex } = source.put(key, 'new');
      for (const rig of [a, b]) rig.remove(key, modifyIndex);
    },
  ],
  [
    'wrong flags',
    'flags',
    undefined,
    ({ a, b, source }) => {
      const entry = source.put(key, 'old', { flags: 7n });
      for (const rig of [a, b]) rig.copy({ ...entry, flags: 0n });
    },
  ],
  [
    'a corrupted value',
    'value',
    undefined,
    ({ a, b, source }) => {
      const entry = source.put(key, 'new');
      for (const rig of [a, b]) rig.copy({ ...entry, value: Buffer.from('wen') });
    },
  ],
  [
    'a lost lock',
    'session',
    undefined,
    ({ a, b, source }) => {
      const entry = source.put(key, 'old', { session: 'adf4238a-882b-9ddc-4a9d-5b6758e4159e' });
      for (const rig of [a, b]) rig.copy({ ...entry, session: '' });
    },
  ],
  [
    'a stale gateway',
    'value',
    'gateway-down',
    ({ a }) => {
      a.shadow.mark('gateway-down', 'b');
      a.put(key, 'new');
    },
  ],
  [
    'a write that bypasses the gateways',
    'value',
    'bypass',
    ({ a, source }) => {
      source.put(key, 'new');
      a.shadow.mark('bypass', 'a key was written');
    },
  ],
  [
    'a restored Consul',
    'target-newer',
    'fork',
    ({ a, b, source }) => {
      const [before, index] = [source.entries.get(key), source.index];
      b.copy(a.put(key, 'new'));
      if (before !== undefined) source.entries.set(key, before);
      source.index = index;
      a.shadow.mark('fork', 'timeline 1');
    },
  ],
  ['a denied token', 'access', 'access', (site) => (site.isDenying = true)],
];

test.each(faults)(
  '%s stops the next step, is named with its key, and makes the diff WORSE',
  async (_, mismatch, cause, plant) => {
    const site = await new Site().start();
    const clean = await site.report();
    expect(clean.decision?.answer).toBe('yes');
    const fromMs = site.time.clock.fleetMs();
    plant(site);
    await site.time.advance(10_000);
    await site.readAll();

    const report = await site.report();
    expect([report.verdict.result, report.decision?.answer]).toEqual(['different', 'no']);
    const named = report.differences?.find((each) => each.key.key === key);
    expect([named?.mismatch, named?.state, named?.cause?.name]).toEqual([mismatch, 'ongoing', cause]);
    expect(report.differences).toHaveLength(mismatch === 'access' ? keys.length : 1);
    expect(reportText(report)).toMatch(/^DIFFERENT: No, app\/ may not go to local-reads\./);
    // Against a report that contains the clean one, and against one of the later window alone.
    for (const after of [report, await site.report({ fromMs })]) {
      const comparison = compareReports(clean, after, defaultThresholds);
      expect([comparison.exitCode, comparison.b.compared]).toEqual([1, 20]);
      expect(comparisonText(comparison)).toMatch(/^WORSE: lasting differences: 0 before[^]*app\/\d: /);
    }
    await site.stop();
  },
);

test('the diff names different permissions as the cause if only the gateways deny a token', async () => {
  const site = await new Site().start();
  const clean = await site.report();
  site.isDenying = true;
  await site.readAll();
  const comparison = compareReports(clean, await site.report(), defaultThresholds);
  expect(comparisonText(comparison)).toMatch(/give this client's token different permissions/);
  await site.stop();
});

describe('a lasting difference', () => {
  test('has its client, its beginning and its end, and counts until the window is restarted', async () => {
    const site = await new Site().start();
    const { a, b, source, time } = site;
    a.shadow.mark('pause', 'maintenance');
    const entry = source.put(key, 'new');
    const beganAt = new Date(time.clock.fleetMs()).toISOString();
    await a.reads('/v1/kv/app/?recurse');
    await time.advance(settleMs);
    expect(nextCommands(await site.report())[0]?.command).toBe('grapevine migrate resume');

    a.shadow.mark('resume', '');
    for (const rig of [a, b]) rig.copy(entry);
    const fixedMs = time.clock.fleetMs();
    await time.advance(10_000);
    const healed = await site.report();
    const [difference] = healed.differences ?? [];
    expect(difference).toMatchObject({
      key: { key },
      state: 'ended',
      beganAt,
      reads: 1,
      clients: [{ address: '127.0.0.1', host: 'a' }],
    });
    expect(Date.parse(difference?.endedAt ?? '') - fixedMs).toBeLessThanOrEqual(6_000);
    expect(healed.decision?.answer).toBe('no');
    expect(nextCommands(healed).map(({ command }) => command)).toEqual([expect.stringContaining('-restart')]);

    const atMs = time.clock.fleetMs();
    for (const rig of [a, b]) rig.shadow.splitAt([{ rule: null, atMs }]);
    await site.readAll();
    const fresh = await site.report({
      fromMs: atMs,
      restarts: [{ rule: null, atMs, reason: 'resumed', by: 'a' }],
    });
    expect(fresh).toMatchObject({
      decision: { answer: 'yes' },
      differences: [],
      samples: [],
      totals: { compared: 20 },
    });
    await site.stop();
  });

  test('that still exists counts again after a restart, though no client reads it', async () => {
    const site = await new Site().start();
    site.source.put(key, 'new');
    await site.readAll();
    const atMs = site.time.clock.fleetMs();
    for (const rig of [site.a, site.b]) rig.shadow.splitAt([{ rule: null, atMs }]);
    await site.time.advance(10_000);
    const report = await site.report({
      fromMs: atMs,
      restarts: [{ rule: null, atMs, reason: 'hope', by: 'a' }],
    });
    expect([report.totals.compared, report.decision?.answer]).toEqual([0, 'no']);
    await site.stop();
  });

  test.each([
    ['parameters', `/v1/kv/${key}?odd`],
    ['token', `/v1/kv/${key}`],
  ])(
    "that only a client's %s caused ends with a restart, also for probes, until the client asks again",
    async (cause, url) => {
      const site = await new Site().start();
      site.isDenying = cause === 'token';
      site.source.tamper = (path, reply) =>
        path.includes('odd') ? site.source.answer('/v1/kv/app/none') : reply;
      const ask = (): Promise<void> => {
        site.a.read(url, { client: 'denied' });
        return site.time.advance(settleMs);
      };
      await ask();
      expect((await site.report()).decision?.answer).toBe('no');
      await site.time.advance(1);
      const restart = {
        rule: null,
        atMs: site.time.clock.fleetMs(),
        reason: 'the script was changed',
        by: 'a',
      };
      const answer = async (): Promise<unknown> =>
        (await site.report({ fromMs: restart.atMs, restarts: [restart] })).decision?.answer;
      for (const rig of [site.a, site.b]) rig.shadow.splitAt([restart]);
      await site.time.until(site.a.shadow.repeatReads('kv', 'app/'));
      await site.time.advance(10_000);
      expect(await answer()).toBe('yes');
      await ask();
      expect(await answer()).toBe('no');
      await site.stop();
    },
  );

  test('is not blamed on a pause that was over, and its key stays hashed unless it is revealed', async () => {
    const site = await new Site().start();
    site.a.shadow.mark('pause', 'long ago');
    site.a.shadow.mark('resume', '');
    await site.time.advance(1_000);
    site.source.put(key, 'new');
    await site.readAll();
    const report = await site.report({}, false);
    expect(report.differences?.map(({ cause }) => cause)).toEqual([undefined]);
    expect(JSON.stringify(report)).not.toContain(key);
    await site.stop();
  });
});

test('a report waits for the differences that it has seen to settle', async () => {
  const { a, b, source, time } = await new Site().start();
  const entry = source.put(key, 'new');
  await b.reads(`/v1/kv/${key}`);
  const gathered = a.shadow.gatherEvidence(allTime, 6_000);
  await time.advance(500);
  b.copy(entry);
  // It differs, too, and came after the report was asked for.
  source.put('app/4', 'new');
  await b.reads('/v1/kv/app/4');
  const { totals } = buildReport(await time.until(gathered), facts());
  expect(totals).toMatchObject({ compared: 21, transient: 1, open: 0 });
  await a.stop();
  await b.stop();
});

test("probes find a difference in reads that are not sampled, with the migration token, and add no client's read", async () => {
  const site = await new Site({ settings: { shadowPercent: 0 } }).start();
  const { a, source, time } = site;
  expect((await site.report()).coverage.shares?.requests).toEqual({ seen: 10, compared: 0 });
  source.put(key, 'new');
  // The client's token would be refused.
  site.isDenying = true;
  expect(await time.until(a.shadow.repeatReads('kv', 'app/'))).toEqual({
    repeated: 10,
    differed: 1,
    undecided: 0,
  });
  const report = await site.report();
  expect(report).toMatchObject({
    totals: { compared: 0 },
    decision: { answer: 'no' },
    differences: [{ key: { key }, mismatch: 'value', foundBy: 'probe', clients: [] }],
    coverage: { shares: { requests: { seen: 10, compared: 10 }, clients: { seen: 1, compared: 0 } } },
  });
  await site.stop();
});
