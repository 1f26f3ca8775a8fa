import { expect, test } from '@jest/globals';
import type { Method } from '../../compat/wire/http.ts';
import type { Overview } from '../../migration/gates/gate-overview.ts';
import { type Gate, clearedBy } from '../../migration/gates/gates.ts';
import { compareReports } from '../../migration/report/diff.ts';
import type { Report } from '../../migration/report/model.ts';
import { comparisonText, reportText } from '../../migration/report/report-text.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { must } from '../../src/kernel/assert.ts';
import { Rng } from './lib/rng.ts';
import { cutOff, play, prefix, loseEntries } from './lib/scene.ts';
import { atSite, Site } from './lib/site.ts';

// The report of a group of three in `local-reads`, which compares every read.

test('twenty pairs of clean windows all pass the diff, with the default thresholds', async () => {
  await atSite(async (site) => {
    await site.work(500);
    const reports: Report[] = [];
    while (reports.length <= 20) {
      await site.restart();
      await site.work(1110);
      reports.push(await site.report());
    }
    const pairs = reports
      .slice(1)
      .map((after, at) => compareReports(must(reports[at]), after, defaultThresholds));
    expect(pairs).toHaveLength(20);
    expect(pairs.filter(({ result }) => result !== 'same').map(comparisonText)).toEqual([]);
  });
}, 300_000);

test('probes are no clients, and leave no key at Consul', async () => {
  await atSite(async (site) => {
    await site.step('shadow');
    await site.restart();
    await site.order('report-probe', { prefix, evidence: '1s' });
    expect(await site.report()).toMatchObject({
      probes: { differed: 0, writes: { n: 30 } },
      coverage: { reads: 0, writes: 0 },
      decision: { answer: 'yes' },
    });
    expect(site.scene.fleet.migration.source.ask('GET', '/v1/kv/_gw/probe/?keys')).not.toContain('probe');
    await site.step('local-reads');
  });
}, 120_000);

test('default reads of keys are compared in local-reads as in shadow, although Consul serves them', async () => {
  await atSite(async (site) => {
    const { fleet, pass } = site.scene;
    await site.work(300);
    const { coverage, totals, staleness } = await site.report();
    expect(coverage.reads).toBeGreaterThan(270);
    expect([totals.compared, staleness?.high.n]).toEqual([coverage.reads, coverage.reads]);

    await site.order('pause', { reason: 'test' });
    fleet.migration.source.put(`${prefix}app/missed`, 'x');
    expect(await site.request(site.scene.other, 'GET', 'app/missed')).toBe(200);
    await pass(60_000);
    expect((await site.report()).decision?.gates).toContain('persistent');
    await site.order('resume', {});
  });
}, 120_000);

/** A client writes a key, and at once reads it in turn from Consul and with `?stale`. Returns how many stale reads lacked the write. */
async function writeAndRead({ scene: { fleet, pass } }: Site, rounds: number): Promise<number> {
  let lacking = 0;
  for (let round = 0; round < rounds; round += 1) {
    const process = must(fleet.migration.process(must(fleet.gateways[round % 3])));
    const [url, value] = [`/v1/kv/${prefix}app/own-${round % 10}`, `${fleet.nowMs}`];
    const readStale = (): void =>
      process.request(
        'GET',
        `${url}?stale&raw`,
        undefined,
        ({ text }) => (lacking += Number(text !== value)),
      );
    process.request('PUT', url, value, () => {
      for (const ms of [0, 3, 6]) fleet.queue.after(ms, readStale);
      process.request('GET', `${url}?raw`, undefined, readStale);
    });
    await pass(150);
  }
  return lacking;
}

test('stale reads that lack the own write break no session guarantee, and are not WORSE', async () => {
  await atSite(async (site) => {
    await site.step('shadow');
    await site.restart();
    expect(await writeAndRead(site, 210)).toBe(0);
    const before = await site.report();
    await site.step('local-reads');
    await site.restart();
    expect(await writeAndRead(site, 210)).toBeGreaterThan(100);
    const after = await site.report();
    const kept = { violations: 0 };
    expect(after.sessions).toMatchObject({
      readYourWrites: kept,
      monotonicReads: kept,
      indexRegressions: kept,
    });
    expect(after.sessions?.readYourWrites.checked).toBeGreaterThan(200);
    expect((await site.gate('report-sessions', 'cutover', { evidence: '1s' })).state).toBe('green');
    expect(comparisonText(compareReports(before, after, defaultThresholds))).toMatch(
      /^(SAME|BETTER|NO REGRESSION FOUND)/,
    );
  });
}, 120_000);

test('a default read that lacks the own write closes the gate sessions', async () => {
  await atSite(async (site) => {
    await site.work(300);
    const clean = await site.report();
    await site.restart();
    await site.readThroughCache();
    const broken = await site.report();
    expect(reportText(broken)).toMatch(/^DIFFERENT: No[^]*report-sessions: .* missed the client's own write/);
    expect((await site.gate('report-sessions', 'cutover')).state).toBe('red');
    expect(comparisonText(compareReports(clean, broken, defaultThresholds))).toMatch(
      /^WORSE: .*Consul, or a cache before it, served old values/,
    );
  });
}, 120_000);

test("the report tells the errors that gateways made from Consul's own", async () => {
  await atSite(async (site) => {
    const { fleet, other } = site.scene;
    expect(await site.request(other, 'PUT', 'app/lock?acquire=adf4238a-882b-9ddc-4a9d-5b6758e4159e')).toBe(
      500,
    );
    expect((await site.report()).coverage.failed).toBe(0);
    fleet.migration.links.cut(other, 100_000);
    expect([
      await site.request(other, 'PUT', 'app/1', 'x'),
      await site.request(other, 'GET', 'app/2?consistent'),
    ]).toEqual([500, 500]);
    fleet.migration.links.heal();
    const report = await site.report();
    expect(report.coverage.failed).toBe(2);
    expect(reportText(report)).toMatch(/Writes of keys: 2 of \d+ got 500 from Consul or a gateway, at /);
  });
}, 120_000);

test('the gate of staleness passes for a healthy group, and not while the copy is seconds behind', async () => {
  await atSite(async (site) => {
    const gate = (): Promise<Gate> => site.gate('report-staleness', 'cutover', { evidence: '1s' });
    await site.work(300);
    expect(await gate()).toMatchObject({ state: 'green' });
    loseEntries(site.scene.fleet, site.scene.other, 4000);
    await site.work(400);
    expect(await gate()).toMatchObject({ state: 'red' });
  });
});

test('the gate of staleness judges the reads since the last direct write, and needs no new window', async () => {
  await atSite(async (site) => {
    const { fleet, other, pass } = site.scene;
    const gate = (): Promise<Gate> => site.gate('report-staleness', 'cutover', { evidence: '1s' });
    await pass(30_000);
    // A host that is not swapped adds jobs and takes them. Replication never sees those, so nothing tells how old they were.
    for (let job = 0; job < 30; job++) {
      fleet.migration.source.put(`${prefix}jobs/${job}`, 'x');
      await site.request(other, 'GET', `jobs/${job}`);
      fleet.migration.source.ask('DELETE', `/v1/kv/${prefix}jobs/${job}`);
    }
    await pass(20_000);
    await site.work(300);
    expect(await gate()).toMatchObject({ state: 'green', detail: expect.stringMatching(/ of 2\d\d reads/) });
    loseEntries(fleet, other, 4000);
    await site.work(400);
    expect(await gate()).toMatchObject({ state: 'red' });
  });
});

test('lag counts only while reads are compared, and its gate passes by the time that it names', async () => {
  await atSite(async (site) => {
    const { pass } = site.scene;
    await site.step('shadow');
    await site.step('dual');
    await site.cutLinks(12_000);
    await site.step('shadow');
    await pass(3000);
    expect((await site.gate('report-tail-lag', 'local-reads')).state).toBe('green');

    await site.cutLinks(12_000);
    const late = await site.gate('report-tail-lag', 'local-reads');
    expect([late.state, clearedBy(late)]).toEqual(['red', 'wait']);
    expect(late.detail).toMatch(
      /^replication was up to .* late .*, last at \d\d:\d\d:\d\d UTC; .* then wait 9 min/,
    );
    const askedMs = Date.parse((await site.report()).run.finishedAt);
    await pass(must(late.passesAtMs) - askedMs);
    expect((await site.gate('report-tail-lag', 'local-reads')).state).toBe('green');
    await site.step('local-reads');
  });
}, 120_000);

test("the report and the UI's gates follow the -evidence of a running command, and no other step does", async () => {
  await atSite(async (site) => {
    const shown = async (): Promise<string | undefined> =>
      (await site.ask<Overview>('gates')).rules
        .flatMap(({ ways }) => ways.flatMap(({ gates }) => gates))
        .find(({ evidence }) => evidence !== undefined)?.evidence;
    expect(await site.gate('report-window', 'cutover', { evidence: '30m' })).toMatchObject({
      state: 'unknown',
    });
    expect(await shown()).toBe('30m');
    expect(reportText(await site.report())).toContain(
      `grapevine migrate run ${prefix} -to cutover -evidence 30m`,
    );
    await site.scene.pass(61_000);
    expect([await shown(), (await site.report()).run.window?.evidenceMs]).toEqual([undefined, undefined]);

    await site.gate('report-window', 'cutover', { evidence: '30m' });
    expect((await site.gate('report-window', 'cutover')).evidence).toBeUndefined();
  });
}, 120_000);

test('after a rollback a dry run of the cutover compares nothing until the copy is complete', async () => {
  await atSite(async (site) => {
    const { fleet, pass, cutOver } = site.scene;
    await site.work(100);
    await cutOver();
    await pass(2000);

    fleet.migration.links.proxy = (_, request) => (request.includes('recurse') ? 8000 : undefined);
    await site.step('local-reads');
    const more = { evidence: '2s' };
    expect(await site.gate('report', 'cutover', more)).toMatchObject({ state: 'unknown' });
    fleet.migration.links.proxy = () => undefined;
    await pass(20_000);
    expect(await site.gate('report-sweep', 'cutover', more)).toMatchObject({ state: 'green' });
  });
}, 120_000);

test('a short shadow says how little it proves, and after the cutover the report keeps its figures', async () => {
  await atSite(async (site) => {
    await site.work(30);
    await site.scene.pass(2000);
    const { compared } = (await site.report()).totals;
    expect(await site.gate('report-persistent', 'cutover')).toMatchObject({
      warns: true,
      detail: expect.stringMatching(
        `^only ${compared} reads of clients were compared in .* could still differ \\(counted for lent-0/\\)$`,
      ),
    });
    await site.step('cutover');
    await site.work(30);
    await site.scene.pass(3_000);
    for (const query of [{}, { prefix }]) {
      const text = reportText(await site.ask<Report>('report', query));
      expect(text).toMatch(
        /^CUT OVER: The gateways are authoritative for lent-0\/, and a rollback is possible/,
      );
      expect(text).toContain(`No lasting difference in ${compared} reads`);
      expect(text).toContain(`grapevine migrate run ${prefix} -to local-reads`);
    }
  });
}, 120_000);

/** Each request names `subject`, by which a proxy before Consul knows it. */
const requestsByKind = {
  'Reads of keys': (subject) => ['GET', `/v1/kv/${prefix}${subject}`],
  'Writes of keys': (subject) => ['PUT', `/v1/kv/${prefix}${subject}`, 'x'],
  Transactions: (subject) => [
    'PUT',
    '/v1/txn',
    JSON.stringify([{ KV: { Verb: 'set', Key: prefix + subject, Value: 'eA==' } }]),
  ],
  'Reads of the catalog': (subject) => ['GET', `/v1/health/service/${subject}`],
  'Writes to the catalog': (Node) => [
    'PUT',
    '/v1/catalog/register',
    JSON.stringify({ Node, Address: '127.0.0.9' }),
  ],
  'Session requests': (subject) => ['GET', `/v1/session/node/${subject}`],
  'Prepared queries': (subject) => ['GET', `/v1/query?about=${subject}`],
} satisfies Record<string, (subject: string) => readonly [Method, string, string?]>;
const dns = 'DNS queries';
type KindName = keyof typeof requestsByKind | typeof dns;
const kindNames = [...Object.keys(requestsByKind), dns] as KindName[];

/** Sends a request for each subject, to the gateways in turn. Returns what the client got. */
async function send(
  { scene: { fleet, pass } }: Site,
  kind: KindName,
  subjects: readonly string[],
  everyMs = 60,
) {
  const got: { outcome: string; ms: number }[] = [];
  for (const [n, subject] of subjects.entries()) {
    const process = must(fleet.migration.process(must(fleet.gateways[n % 3])));
    const sinceMs = fleet.nowMs;
    const done = (outcome: string): void => void got.push({ outcome, ms: fleet.nowMs - sinceMs });
    if (kind === dns) process.lookUp(`${subject}.node.consul`, done);
    else {
      const [method, url, body] = requestsByKind[kind](subject);
      process.request(method, url, body, ({ status }) => done(String(status)));
    }
    await pass(everyMs);
  }
  while (got.length < subjects.length) await pass(500);
  return got;
}

const spared = (length: number): string[] => Array.from({ length }, (_, n) => `spared-${n}`);
const refusal = (status: number) => ({ status, headers: {}, body: Buffer.from('by the proxy') });

/** In `shadow`, with a tenth of the reads sampled. `diff` compares the present window with a clean one. */
function afterCleanWindow(
  script: (site: Site, diff: () => Promise<string>) => Promise<void>,
): Promise<unknown> {
  return play(
    async (scene) => {
      const site = new Site(scene);
      await site.step('shadow');
      await site.restart();
      for (const kind of kindNames) await send(site, kind, spared(90));
      const clean = await site.report();
      await site.restart();
      await script(site, async () =>
        comparisonText(compareReports(clean, await site.report(), defaultThresholds)),
      );
      await site.step('local-reads');
    },
    3,
    { shadowPercent: 10 },
  );
}

test("for drawn kinds, harms, shares and places, the diff agrees with the client's own count", async () => {
  await afterCleanWindow(async (site, diff) => {
    const { fleet, pass } = site.scene;
    const rng = new Rng('harms');
    const draw = (below: number): number => Math.floor(rng.range(0, below));
    for (let round = 0; round < 2 * kindNames.length; round += 1) {
      const kind = must(kindNames[round % kindNames.length]);
      const harm = must([refusal(502), refusal(429), refusal(403), 1500][draw(4)]);
      const place = fleet.gateways[draw(5)];
      const harmed = (9 + draw(2) * draw(20)) * (place === undefined ? 1 : 3);
      fleet.migration.links.proxy = (gateway, request) =>
        request.includes(`harmed-${round}-`) && gateway === (place?.name ?? gateway) ? harm : undefined;
      const got = await send(
        site,
        kind,
        spared(90).map((subject, n) => (n < harmed ? `harmed-${round}-${n}` : subject)),
      );
      const bad = got.filter(
        ({ outcome, ms }) => !['200', '404', 'ok', 'NXDOMAIN'].includes(outcome) || ms >= 100,
      );
      const hits = bad.length;
      const what =
        typeof harm === 'number'
          ? 'took .* or longer'
          : `got ${bad[0]?.outcome} from ${kind === dns ? 'a gateway' : 'Consul'}`;
      expect(hits).toBeGreaterThanOrEqual(9);
      expect(await diff()).toMatch(
        new RegExp(
          `^WORSE: (.+\\n)+  WORSE +${kind}: ${hits} of 90 ${what}, at ${place?.name ?? 'all gateways'}(, for .*)?\\. Before: 0 of 90`,
        ),
      );
      fleet.migration.links.proxy = () => undefined;
      await pass(5000);
      await site.restart();
    }
  });
}, 120_000);

test('the diff passes watchers that leave, requests of the UI that fail, and three times the rate', async () => {
  await afterCleanWindow(async (site, diff) => {
    const { fleet, other, pass } = site.scene;
    for (let n = 0; n < 20; n += 1)
      must(fleet.migration.process(other)).abandon(
        `/v1/kv/${prefix}quiet?index=${fleet.migration.source.index}`,
        2000,
      );
    for (let n = 0; n < 60; n += 1)
      must(fleet.migration.process(other)).browse(`/v1/kv/${prefix}page?index=x`);
    await pass(3000);
    for (const kind of kindNames) await send(site, kind, spared(270), 20);
    expect((await site.report()).responses).toContainEqual(
      expect.objectContaining({ outcome: 'left', fromMs: null, count: 20 }),
    );
    expect(await diff()).not.toContain('WORSE');
  });
}, 120_000);

test('wrong content in a drawn share of the reads, at a drawn place, is a new lasting difference', async () => {
  await afterCleanWindow(async (site, diff) => {
    const { fleet, pass } = site.scene;
    const rng = new Rng('content');
    // A tenth of the reads is sampled, so the harm must meet many.
    await send(site, 'Writes of keys', spared(600), 10);
    await site.restart();
    for (const place of [undefined, fleet.gateways[Math.floor(rng.range(0, 3))]]) {
      const digit = Math.floor(rng.range(0, 8));
      const harmed = new RegExp(`^GET .*spared-\\d*[${digit}-${place === undefined ? digit : digit + 2}]\\b`);
      const headers = { 'x-consul-index': `${fleet.migration.source.index}` };
      fleet.migration.links.proxy = (gateway, request) =>
        harmed.test(request) && gateway === (place?.name ?? gateway)
          ? { status: 404, headers, body: Buffer.alloc(0) }
          : undefined;
      const got = await send(site, 'Reads of keys', spared(600), 10);
      expect(got.filter(({ outcome }) => outcome === '404')).toHaveLength(60);
      await pass(40_000);
      expect(await diff()).toMatch(/^WORSE[^]*New lasting differences\n.*only at the gateways/);
      fleet.migration.links.proxy = () => undefined;
      await site.restart();
    }
  });
}, 120_000);

test('a report does not say Yes while a kind of request mostly fails, or a server is cut off', async () => {
  await atSite(async (site) => {
    const { fleet, pass } = site.scene;
    await site.step('shadow');
    fleet.migration.links.proxy = (_, request) => (request.includes('spared') ? refusal(502) : undefined);
    await send(site, 'Reads of the catalog', spared(12));
    expect(reportText(await site.report())).toMatch(
      /^NOT READY: No.*\n +report-responses: Reads of the catalog mostly fail: 12 of 12 got 502 from Consul[^]*Not seen: .*DNS queries/,
    );
    const step = (phase: string, more = {}): Promise<unknown> =>
      site.order('step', { prefix, phase, reason: 'test', ...more });
    expect(await step('local-reads')).toMatchObject({ result: 'blocked' });
    expect(await step('local-reads', { skip: ['report-responses'] })).toMatchObject({ result: 'done' });
    expect(await step('shadow')).toMatchObject({ result: 'done' });
    await site.restart();
    fleet.migration.links.proxy = (_, request) => (request.includes('spared') ? refusal(403) : undefined);
    await send(site, 'Reads of the catalog', spared(12));
    expect((await site.report()).decision?.answer).toBe('yes');
    await site.restart();
    const clean = await site.report();
    expect(clean.decision?.answer).toBe('yes');
    const server = must(fleet.gateways[1]);
    cutOff(fleet, server);
    await pass(30_000);
    expect(reportText(await site.report())).toMatch(
      new RegExp(`^.*Not yet.*\\n +gateways-act-on-this-step: ${server.name}`),
    );
    fleet.network.heal();
    await pass(60_000);
    expect(comparisonText(compareReports(clean, await site.report(), defaultThresholds))).toMatch(
      new RegExp(`^WORSE: gateways that were restarted or unreachable: .*${server.name}`),
    );
    await site.step('local-reads');
  });
}, 120_000);

test('at a healthy site every gate of the cutover that is not green is waiting, and has no second remedy', async () => {
  await atSite(async (site) => {
    await site.work(30);
    await site.gate('report-window', 'cutover', { evidence: '30m' });
    await site.restart();
    const { rules } = await site.ask<Overview>('gates');
    const open = must(rules.find((rule) => rule.prefix === prefix)?.ways[0]).gates.filter(
      ({ state }) => state !== 'green',
    );
    expect(open.length).toBeGreaterThan(4);
    expect(open.filter(({ isWaiting, remedy }) => !isWaiting || remedy)).toEqual([]);
  });
}, 120_000);
