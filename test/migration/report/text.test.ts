import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Sweep } from '../../../migration/report/compare/sweep.ts';
import { sweepReport } from '../../../migration/report/compare/sweep-report.ts';
import { buildReport } from '../../../migration/report/build.ts';
import { htmlCommand, showCommand, type ReportHost } from '../../../migration/report/command.ts';
import { compareReports } from '../../../migration/report/diff.ts';
import type { Report } from '../../../migration/report/model.ts';
import { reportHtml } from '../../../migration/report/html/report-html.ts';
import { nextCommands } from '../../../migration/report/next-commands.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import { comparisonText, gatesText, reportText } from '../../../migration/report/report-text.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { Redactor } from '../../../migration/report/rules/redactor.ts';
import { FakeReader } from '../fake-consul/reader.ts';
import { jumpingClock } from '../support.ts';
import { endMs, facts, healthy, syntheticEvidence } from './synthetic.ts';
import { clockText } from '../../../migration/report/number-text.ts';

const good = buildReport(syntheticEvidence(), facts());
const bad = buildReport(syntheticEvidence({ reads: 9000, persistent: 2e-3 }), facts());

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'report-text-'));
});
afterAll(() => rm(directory, { recursive: true }));

test('a report whose only names are those of bypassing writes is marked as revealed', () => {
  const bypassed = [{ key: 'payroll/salaries', at: new Date(endMs).toISOString(), deleted: false }];
  const report = buildReport(syntheticEvidence(), facts({ operations: { ...facts().operations, bypassed } }));
  expect([good, report].map(({ run }) => run.redaction.mode)).toEqual(['redacted', 'revealed']);
  expect(reportText(report)).toContain('REVEALED');
});

/** The report that `migrate compare` writes of two sides where `differ` of 60 keys differ. */
async function writtenReport(differ: number, reveal = false): Promise<Report> {
  const [source, target] = [new FakeReader(), new FakeReader()];
  for (let at = 0; at < 60; at += 1) {
    source.set(`app/${at}`, 'v');
    target.set(`app/${at}`, at < differ ? 'other' : 'v');
  }
  const self = { datacenter: 'dc1', nodeName: 'gateway', version: '', aclsEnabled: false };
  const shared = { prefixes: [''], kv: true, catalog: false, recheckDelaysMs: [1000] };
  const result = await new Sweep({
    ...shared,
    source,
    target,
    targetNode: 'gateway',
    reveal,
    clock: jumpingClock(),
  }).run();
  const written = sweepReport({
    ...shared,
    id: 'sweep',
    startedAtMs: 1_800_000_000_000,
    finishedAtMs: 1_800_000_001_000,
    toolVersion: '0',
    source: { address: 'http://10.0.0.1:8500', self },
    target: { address: 'http://10.0.0.2:8500', self },
    redactor: new Redactor(reveal ? 'revealed' : 'redacted', 'per-run', Buffer.from('secret')),
    retries: { source: 0, target: 0 },
    result,
  });
  const read = parseReport(JSON.stringify(written));
  if (!read.ok) throw new Error(read.error);
  return read.value;
}

describe('a report as text', () => {
  test('answers four questions in order, on one screen', () => {
    const text = reportText(bad);
    expect(text).toMatch(
      /^DIFFERENT: No, .* may not go to local-reads\. The gate report-persistent is red\.\n[^]*^What clients would notice[^]*^Which keys and clients[^]*^What to do next/m,
    );
    expect(text.split('\n').length).toBeLessThanOrEqual(30);
    expect(text).toContain('report-persistent: 308 of 148,500 compared reads met a lasting difference');
  });

  test('states a bound in plain words', () => {
    expect(reportText(good)).toMatch(/^EQUAL: Yes, .* may go to local-reads\./);
    expect(reportText(good)).toContain(
      'No lasting difference in 990,000 reads. With 95 % confidence fewer than 1 read in 330,000 would meet a lasting difference.',
    );
  });

  test('says for how long a cutover has to wait, and that too little evidence does not stop local-reads', () => {
    const process = { ...healthy, hours: 4, reads: 500, dropped: 0 };
    const known = facts({}, process);
    expect(reportText(buildReport(syntheticEvidence(process), known))).toMatch(
      /^NO LASTING DIFFERENCE SO FAR: Yes/,
    );
    const rules = known.rules.map((rule) => ({ ...rule, phase: 'local-reads' }));
    const report = buildReport(syntheticEvidence(process), { ...known, rules });
    expect(reportText(report)).toMatch(/^Not yet: .* may go to cutover in about 20 h/);
    expect(commandsOf(report)).toEqual([
      'grapevine migrate run app/ config/ locks/ -to cutover',
      'grapevine migrate run app/ config/ locks/ -to cutover -evidence 30m',
    ]);
  });

  test('never calls a difference lasting that is still being re-checked', () => {
    const report = { ...good, totals: { ...good.totals, open: 1, rate: { ...good.totals.rate, hits: 1 } } };
    expect(reportText(report)).toContain(
      'No lasting difference in 990,000 reads. 1 difference is still being re-checked.',
    );
    expect(reportHtml(report)).toContain('Lasting</span><b>0</b>');
  });

  test('states no time that was not measured', () => {
    const gateways = good.gateways?.map((each) => ({ ...each, arrivals: undefined }));
    expect(reportText({ ...good, gateways })).toContain('No change was timed');
    expect(reportHtml({ ...good, gateways })).not.toContain('Slowest gateway');
    expect(reportHtml(good)).toContain('Slowest gateway');
    expect(reportHtml(good).match(/class="tile"/g)?.length).toBeLessThanOrEqual(6);
  });

  test('says that keys are in clear, and who overrode which gate', () => {
    const override = { of: 'kv', prefix: 'app/', phase: 'cutover', at: good.run.finishedAt };
    const { run } = good;
    const text = reportText({
      ...good,
      run: {
        ...run,
        redaction: { ...run.redaction, mode: 'revealed' },
        overrides: [{ ...override, by: 'ann', reason: 'it is late', gates: ['sweep'] }],
      },
    });
    expect(text).toMatch(/OVERRIDE: ann skipped sweep for cutover of app\/: it is late/);
    expect(text).toContain('REVEALED');
  });

  test('escapes control characters of the file', () => {
    const evil = '\u001b[2Jgone\u202e';
    const text = reportText({ ...good, coverage: { ...good.coverage, absent: [evil] } });
    expect(text).not.toContain('\u001b');
    expect(text).toContain('\\u001b[2Jgone\\u202e');
  });

  test('lists red gates first, then unknown ones, each as a sentence', () => {
    const lines = gatesText(bad, bad.gate ?? []).split('\n');
    expect(lines[0]).toMatch(/^RED: \d+ of \d+ gates do not hold/);
    const states = lines.slice(1).map((line) => line.trim().split(' ')[0] ?? '');
    const order = ['RED', 'UNKNOWN', 'WAITING', 'GREEN', 'off'];
    expect(states).toEqual(states.toSorted((a, b) => order.indexOf(a) - order.indexOf(b)));
    expect(lines[1]).toMatch(/persistent +308 of 148,500 compared reads met a lasting difference; /);
  });

  test('shows the gates of a healthy site that only needs time and a rehearsal as waiting', () => {
    const run = facts();
    const rules = run.rules.map((rule) => ({ ...rule, phase: 'local-reads' }));
    const operations = { ...run.operations, rehearsals: [] };
    const early = buildReport(syntheticEvidence({ hours: 2 }), { ...run, rules, operations });
    const text = gatesText(early, early.gate ?? []);
    expect(text).toMatch(
      /Waiting for time or for migrate run: 2\.\n +WAITING +window .*\n +WAITING +rehearsed /,
    );
    expect(reportText(early)).toMatch(/report-window: .* \(waiting\)\n/);
  });

  test('begins a comparison with its result, and lists worse metrics first', () => {
    const text = comparisonText(compareReports(good, bad, defaultThresholds, { force: true }));
    expect(text).toMatch(/^WORSE: lasting differences: 0 before, \d+ after/);
    expect(text.split('\n')[1]).toContain('WORSE   lasting differences');
    expect(text.match(/Not enough data/g)).toHaveLength(1);
    const refused = comparisonText(
      compareReports(good, { ...bad, run: { ...bad.run, mode: 'sweep' } }, defaultThresholds),
    );
    expect(refused).toMatch(/^NOT COMPARABLE/);
    expect(refused).toContain('kind of report: shadow against sweep');
  });
});

function commandsOf(report: Report): readonly string[] {
  return nextCommands(report).map(({ command }) => command);
}

describe('the next command', () => {
  test.each([
    ['ongoing', /-reveal -json > differences\.json.*migrate repair -from=differences\.json.*-restart/],
    ['unknown', /^grapevine migrate verify \S+,grapevine migrate report -restart/],
    ['ended', /^grapevine migrate report -restart/],
  ])('fits differences whose state is %s', (state, commands) => {
    const differences = bad.differences?.map((each) => ({ ...each, state }));
    expect(commandsOf({ ...bad, differences }).join()).toMatch(commands);
  });

  test('is `migrate run` where the report allows it', () => {
    expect(commandsOf(good)).toEqual(['grapevine migrate run app/ config/ locks/ -to local-reads']);
  });

  test('quotes words of the file for the shell', () => {
    const { run } = good;
    const phases = (run.phases ?? []).map((rule) => ({ ...rule, prefix: "$(reboot)'; reboot" }));
    expect(commandsOf({ ...good, run: { ...run, phases } })[0]).toContain(`'$(reboot)'\\''; reboot'`);
  });
});

test('an override of the catalog is named so, in the text and among the caveats', () => {
  const override = {
    of: 'catalog',
    prefix: '',
    phase: 'cutover',
    atMs: endMs,
    by: 'ann',
    reason: 'late',
    gates: ['sweep'],
  };
  const report = buildReport(syntheticEvidence(), facts({ overrides: [override] }));
  expect(reportText(report)).toMatch(/OVERRIDE: ann skipped sweep for cutover of the catalog: late/);
  expect(report.notes?.join(' ')).toContain('for cutover of the catalog: sweep.');
});

describe('a report as a page', () => {
  test('groups marks that are too close, and shows a research measure only with a finding', () => {
    const marks = [0, 1000, 2000].map((ms) => ({
      atMs: endMs - 3_600_000 + ms,
      what: 'step',
      detail: `step ${ms}`,
      gateway: 'gw-1',
    }));
    const report = buildReport(syntheticEvidence(), facts({ marks }));
    const page = reportHtml({ ...report, gamma: { ...gammaOf(report), writes: 0, violations: 0 } });
    expect(page.match(/class="mark-number"[^>]*>\s*([^<]*?)\s*</g)?.at(-1)).toMatch(/\d+–\d+/);
    expect(page).not.toMatch(/Γ|φ|lineariz|woken/i);
    expect(reportHtml(report)).toContain('Γ');
  });

  test('shows a pause among hundreds of writes that bypassed the gateways', () => {
    const mark = (what: string, at: number) => ({
      atMs: endMs - 3_600_000 + at,
      what,
      detail: `${what} ${at}`,
      gateway: 'gw-1',
    });
    const marks = [mark('pause', 0), ...Array.from({ length: 300 }, (_, at) => mark('bypass', at + 1))];
    const page = reportHtml(buildReport(syntheticEvidence(), facts({ marks })));
    expect([page.includes('pause 0'), page.match(/<b>bypass<\/b>/g)?.length]).toEqual([true, 1]);
  });

  test('names both sides, also where a gateway has no address', () => {
    const target = { address: '', datacenter: 'dc1', node: 'gw-1', version: '0.1.0' };
    const report = buildReport(syntheticEvidence(), facts({ target }));
    expect(reportHtml(report)).toContain('http://10.0.0.1:8500 → gw-1</h1>');
    expect(reportText(report)).toContain('http://10.0.0.1:8500 (1.20.1) against gw-1');
  });
});

function gammaOf(report: Report): NonNullable<Report['gamma']> {
  if (report.gamma === undefined) throw new Error('it has none');
  return report.gamma;
}

describe('a report of `migrate compare`', () => {
  test('can be shown as text and as a page', async () => {
    const path = join(directory, 'sweep.json');
    await writeFile(path, JSON.stringify(await writtenReport(2)));
    const printed: string[] = [];
    const host = hostOf(printed);
    expect(await showCommand(path, {}, host)).toBe(0);
    expect(printed.join('\n')).toMatch(/^DIFFERENT: [^]*2 of 60 entries differ/);
    expect(printed.join('\n')).toContain('migrate copy -from=http://10.0.0.1:8500 -to=http://10.0.0.2:8500');
    expect(await htmlCommand(path, {}, host)).toBe(0);
    expect(await readFile(join(directory, 'sweep.html'), 'utf8')).toContain('DIFFERENT');
  });

  test('is the same as one with equally many differences, and worse with one more', async () => {
    const [none, one] = [await writtenReport(0), await writtenReport(1)];
    const again = { ...(await writtenReport(0)), run: { ...none.run, id: 'again' } };
    expect(compareReports(none, again, defaultThresholds)).toMatchObject({ result: 'same', exitCode: 0 });
    expect(compareReports(none, one, defaultThresholds)).toMatchObject({ result: 'worse', exitCode: 1 });
    expect(compareReports(one, again, defaultThresholds)).toMatchObject({ result: 'better', exitCode: 0 });
    const undecided = { ...again.totals, matched: 59, indeterminate: 1 };
    const prefixes = again.prefixes.map((row) => ({ ...row, matched: 59, indeterminate: 1 }));
    expect(compareReports(none, { ...again, totals: undecided, prefixes }, defaultThresholds)).toMatchObject({
      result: 'unknown',
      exitCode: 4,
    });
  });

  test('gives a page that only its owner may read where it shows keys in clear', async () => {
    const path = join(directory, 'revealed.json');
    await writeFile(path, JSON.stringify(await writtenReport(1, true)));
    const out = join(directory, 'revealed.html');
    expect(await htmlCommand(path, { out }, hostOf([]))).toBe(0);
    expect((await stat(out)).mode & 0o777).toBe(0o600);
    expect(await readFile(out, 'utf8')).toContain('REVEALED');
  });
});

function hostOf(printed: string[]): ReportHost {
  return {
    print: (line) => void printed.push(line),
    complain: (line) => void printed.push(line),
    wallMs: () => 1_800_000_002_000,
    stdin: () => Readable.from([]),
  };
}

test('a time on another day has its date', () => {
  const at = '2026-03-02T14:02:11.000Z';
  expect(clockText(at, '2026-03-02T01:00:00.000Z')).toBe('14:02:11 UTC');
  expect(clockText(at, '2026-03-01T14:02:11.000Z')).toBe('2026-03-02 14:02:11 UTC');
});
