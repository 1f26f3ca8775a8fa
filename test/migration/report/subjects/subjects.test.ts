import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { decisionOf } from '../../../../migration/report/decision.ts';
import { compareReports, type Comparison } from '../../../../migration/report/diff.ts';
import { diffHtml } from '../../../../migration/report/html/page.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { parseReport } from '../../../../migration/report/parse.ts';
import { comparisonText, reportText } from '../../../../migration/report/report-text.ts';
import {
  savedSubjectsSchema,
  subjectsMax,
  type Subjects,
} from '../../../../migration/report/subjects/subject-model.ts';
import { SubjectTable } from '../../../../migration/report/subjects/subject-table.ts';
import { subjectsLess } from '../../../../migration/report/remainder.ts';
import { allTime } from '../../../../migration/report/evidence/window.ts';
import { defaultThresholds } from '../../../../migration/report/thresholds.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { projectRoot } from '../../../support/agent-process.ts';
import { CountingFleet, type Sent } from './rig.ts';

const diff = (a: Report, b: Report): Comparison => compareReports(a, b, defaultThresholds);
const key = { host: '10.0.0.1', token: 'billing', path: '/v1/kv/a', got: '200' };

/** The text of the diff of two windows, each with other traffic that is served. */
function textOf(
  before: (fleet: CountingFleet) => void,
  after: (fleet: CountingFleet) => void,
  phase: CountingFleet['phase'] = 'shadow',
): string {
  const fleet = new CountingFleet();
  const window = (send: typeof before, of: typeof phase): Report => {
    fleet.send({ ...key, host: '10.9.9.9', token: 'busy' }, 3000);
    send(fleet);
    return fleet.report(of);
  };
  return comparisonText(diff(window(before, 'shadow'), window(after, phase)));
}

test('the text and the page begin with who is harmed, how, and where to look', () => {
  const fleet = new CountingFleet();
  const window = (got: string, times: number): Report => {
    fleet.send({ ...key, token: 'busy' }, 3000);
    fleet.send({ ...key, got }, times);
    return fleet.report();
  };
  const [a, b] = [window('200', 70), window('403', 64)];
  expect(comparisonText(diff(a, b))).toMatch(
    /^WORSE: Token billing…: 64 of 64 reads of keys got 403. Before: 0 of 70. Since .* for example GET \/v1\/kv, key a.* Likely cause: a token has lost/,
  );
  expect(diffHtml(diff(a, b), a, b)).toMatch(/Who is harmed[^]*Token billing[^]*The windows/);
  expect(reportText(b)).toContain(
    'Who is not served\n  NEW: Token billing…: 64 of 64 reads of keys got 403.',
  );
  expect([decisionOf(b), b.gate]).toEqual([decisionOf(a), a.gate]);
  expect(JSON.stringify(b)).not.toContain('secret-');
  expect(parseReport(JSON.stringify(b))).toMatchObject({ value: { subjects: b.subjects } });
});

test('many subjects with one cause make one line', () => {
  const hosts = (got: string) => (fleet: CountingFleet) => {
    for (let n = 0; n < 5; n += 1)
      fleet.send({ ...key, host: `10.0.0.${n}`, token: 'busy', path: 'PUT /v1/kv/a', got }, 30);
    fleet.send({ ...key, host: '10.9.9.9', token: 'busy', path: 'PUT /v1/kv/a' }, 4000);
  };
  expect(textOf(hosts('200'), hosts('403')).match(/^ +WORSE.*/gm)).toEqual([
    expect.stringMatching(/5 hosts \(.* and 2 more\): 150 of 150 writes of keys got 403/),
  ]);
});

test('a token that is refused in several kinds of requests makes one line, and so does a service that HTTP and DNS miss', () => {
  const send = (isHarmed: boolean) => (fleet: CountingFleet) => {
    for (const path of ['/v1/kv/a', 'PUT /v1/kv/a'])
      fleet.send({ ...key, path, got: isHarmed ? '403' : '200' }, 30);
    const other = { host: '10.9.9.9', token: 'busy' };
    fleet.send({ ...other, path: 'PUT /v1/kv/a', got: '200' }, 3000);
    for (const [path, got, miss] of [
      ['/v1/health/service/NAME', '200', 'empty'],
      ['NAME.service.consul', 'ok', 'NXDOMAIN'],
    ] as const) {
      fleet.send({ ...other, path: path.replace('NAME', 'web'), got }, 3000);
      fleet.send({ ...other, path: path.replace('NAME', 'db'), got: isHarmed ? miss : got }, 30);
    }
  };
  expect(textOf(send(false), send(true)).match(/^ +WORSE +(Token|Host|Service).*/gm)).toEqual([
    expect.stringMatching(
      /Token billing…: 30 of 30 reads of keys and 30 of 30 writes of keys got 403. Before: 0 of 60/,
    ),
    expect.stringMatching(/Service db: 30 of 30 .* and 30 of 30 .* got an empty answer or NXDOMAIN/),
  ]);
});

test.each([
  ['plain', (text: string) => text],
  ['indented', (text: string) => Buffer.from(JSON.stringify(JSON.parse(text), null, 4))],
  ['compressed', (text: string) => gzipSync(text)],
])('a %s result without nodes is empty, unless its service was deregistered', (_, encode) => {
  const fleet = new CountingFleet();
  const nodes = JSON.stringify(Array.from({ length: 500 }, (__, n) => ({ Node: { Node: `n${n * 7919}` } })));
  const ask = (path: string, body: string): void =>
    fleet.send({ ...key, path, body: encode(body), gateway: 0 });
  for (const service of ['web', 'old'])
    for (const found of [nodes, '[]', 'null'])
      ask('/v1/query/q/execute?near=_agent', `{"Service":"${service}","Nodes":${found},"DNS":{"TTL":""}}`);
  ask('/v1/query', '[]');
  ask('/v1/catalog/node-services/n', '{"Node":null,"Services":null}');
  ask('/v1/catalog/nodes', '[]');
  ask('/v1/catalog/nodes', nodes);
  fleet.unregistered.add('old');
  expect(fleet.report().subjects?.rows.find(({ type }) => type === 'token')?.counts).toEqual({
    'query:ok': 3,
    'query:empty': 2,
    'query:unregistered': 2,
    'catalog-read:empty': 2,
    'catalog-read:ok': 1,
  });
});

test('silence, a logout at another gateway and a deregistration are listed, and harm none of their clients', () => {
  const lookUp = { ...key, host: '10.0.0.2', path: 'old.service.consul', got: 'ok' };
  const text = textOf(
    (fleet) => {
      for (const each of [key, lookUp, { ...key, host: '10.0.0.3', token: 'quiet' }]) fleet.send(each, 300);
      fleet.send({ ...key, path: 'POST /v1/acl/logout', gateway: 0 });
    },
    (fleet) => {
      fleet.unregistered.add('old');
      fleet.send({ ...key, got: '403', gateway: 1 }, 300);
      fleet.send({ ...lookUp, got: 'NXDOMAIN' }, 300);
    },
  );
  expect(text).not.toContain('WORSE');
  expect(text).toMatch(
    /Gone silent: token quiet…, host 10.0.0.3.\n +Logged out.*billing.*\n +Deregistered.*service old/,
  );
});

test('a lost session counts once, with its host, unless its client has destroyed it', () => {
  const session = (verb: string, id: string, got: string): Sent => ({
    ...key,
    path: `PUT /v1/session/${verb}/${id}`,
    got,
    gateway: 0,
  });
  const text = textOf(
    (fleet) => fleet.send(session('renew', 'a', '200'), 500),
    (fleet) => {
      fleet.send(session('renew', 'a', '200'), 500);
      fleet.send(session('destroy', 'c', '200'));
      for (const id of ['a', 'b', 'c'])
        for (let n = 0; n < 3; n += 1) fleet.send(session('renew', id, '404'));
    },
  );
  expect(text).toMatch(/^WORSE: Lost sessions: 2 sessions were lost, with any locks, on host 10.0.0.1/);
});

test.each([
  ['renewed at every gateway', ['renew', 'renew', 'renew'], 1],
  ['destroyed by its client at another gateway', ['destroy', 'renew', 'renew'], 0],
  ['destroyed by its client after the loss', ['renew', 'destroy', 'renew'], 1],
  ['destroyed by an operator', ['end', 'renew', 'renew', 'renew'], 1],
  ['lost in the window before', ['renew', 'report', 'renew', 'renew'], 0],
])(
  'behind a balancer, a session that is %s is lost at most once, and only if its client did not end it',
  (_, steps, lost) => {
    const fleet = new CountingFleet();
    for (const step of steps) {
      fleet.pass(5);
      if (step === 'report') fleet.report();
      else if (step === 'renew') fleet.send({ ...key, path: 'PUT /v1/session/renew/a', got: '404' });
      else
        fleet.send({ ...key, path: 'PUT /v1/session/destroy/a', ...(step === 'end' && { token: 'root' }) });
    }
    const { rows } = must(fleet.report().subjects);
    const lostBy = (type: string): number =>
      rows.reduce((sum, row) => sum + (row.type === type ? (row.counts['session:lost'] ?? 0) : 0), 0);
    expect(['token', 'host', 'gateway'].map(lostBy)).toEqual([lost, lost, lost]);
  },
);

test('a clean pair across the cutover is judged by the responses, and shows them', () => {
  const text = textOf(
    () => undefined,
    () => undefined,
    'cutover',
  );
  expect(text).toMatch(
    /^(SAME|NO REGRESSION FOUND)[^]*requests +3,000 +3,000\n +failed +0 +0[^]*latency, p99/,
  );
  expect(text).not.toMatch(/Not enough data|Clients made/);
});

test('a second rule that enters shadow does not hide what is no longer measured', () => {
  const fleet = new CountingFleet();
  const window = (): Report => {
    fleet.send(key, 3000);
    return fleet.report();
  };
  const [a, b] = [window(), window()];
  const rules = must(a.run.phases);
  const before = {
    ...a,
    run: {
      ...a.run,
      phases: rules.map((rule, at) => (at === 0 ? { ...rule, phase: 'dual' as const } : rule)),
    },
  };
  const after = { ...b, operations: { ...must(b.operations), copyTroubles: null } };
  expect(rules.length).toBeGreaterThan(1);
  expect(compareReports(before, after, defaultThresholds, { force: true }).result).toBe('unknown');
});

test('a report of 0.5 compares with one that has subjects, which says who is not compared and blames nobody', () => {
  const read = parseReport(readFileSync(join(projectRoot(), 'test/released/1aedc18e/report.json'), 'utf8'));
  if (!read.ok) throw new Error(read.error);
  const fleet = new CountingFleet();
  fleet.send(key, 3000);
  fleet.send({ ...key, path: 'PUT /v1/session/renew/a', got: '404' });
  const today = fleet.report();
  for (const [a, b] of [
    [read.value, today],
    [today, read.value],
  ] as const) {
    const comparison = compareReports(a, b, defaultThresholds, { force: true });
    expect(comparison.harmed).toEqual([]);
    expect(comparison.metrics.find(({ name }) => name === 'lost-sessions')?.verdict).not.toBe('worse');
    for (const shown of [comparisonText(comparison), diffHtml(comparison, a, b)])
      expect(shown).toContain('Tokens, hosts and services are not compared');
  }
});

test('5,000 hosts and 10,000 tokens fit, and made-up names and short-lived tokens push none of them out', () => {
  const fleet = new CountingFleet();
  const steady = (): void => {
    for (let n = 0; n < 10_000; n += 1)
      fleet.send(
        { host: `h${n % 5000}`, token: `t${n}`, path: '/v1/health/service/web', got: '200', gateway: 0 },
        2,
      );
  };
  steady();
  fleet.pass(60_000);
  steady();
  for (let n = 0; n < 20_000; n += 1) {
    fleet.send({
      host: `x${n}`,
      token: `x${n}`,
      path: `/v1/health/service/x${n}`,
      got: n % 2 === 0 ? 'empty' : '200',
      gateway: 0,
    });
    if (n % 1000 === 0) fleet.pass(3000);
  }
  const report = fleet.report();
  const { rows } = must(report.subjects);
  expect(rows.filter(({ name = '' }) => /^([ht]\d+|web)$/.test(name))).toHaveLength(15_001);
  expect(rows.length).toBeLessThanOrEqual(subjectsMax.token + subjectsMax.host + subjectsMax.service + 1);
  expect(reportText(report)).toMatch(/Not seen: the tokens of [\d,]+ responses/);
}, 60_000);

test('busy short-lived tokens at one gateway do not push the quiet steady ones of another out of the sum', () => {
  const fleet = new CountingFleet();
  for (const ms of [0, 3_600_000]) {
    fleet.pass(ms);
    for (let n = 0; n < 100; n += 1) fleet.send({ ...key, token: `t${n}`, gateway: 0 });
  }
  for (let n = 0; n < subjectsMax.token; n += 1) fleet.send({ ...key, token: `x${n}`, gateway: 1 }, 3);
  const { rows, dropped } = must(fleet.report().subjects);
  expect(rows.filter(({ name = '' }) => /^t\d+$/.test(name))).toHaveLength(100);
  expect(dropped).toEqual({ token: 300 });
}, 60_000);

test('look-ups of a service that was registered between two nested reports are not new in the second', () => {
  const subjectsOf = (counts: Record<string, number>): Subjects => ({
    since: '',
    until: '',
    rows: [{ type: 'service', id: 'web', counts }],
    dropped: {},
    uncounted: [],
  });
  const rest = subjectsLess(
    subjectsOf({ 'dns:ok': 50, 'dns:NXDOMAIN': 42 }),
    subjectsOf({ 'dns:ok': 20, 'dns:unregistered': 40 }),
  );
  expect(rest?.rows[0]?.counts).toEqual({ 'dns:ok': 30, 'dns:NXDOMAIN': 2 });
});

test('lost sessions are not WORSE if a gateway of the first report could not count them', () => {
  const fleet = new CountingFleet();
  fleet.send(key, 3000);
  const first = fleet.report();
  fleet.send(key, 3000);
  fleet.send({ ...key, path: 'PUT /v1/session/renew/a', got: '404' });
  const subjects = { ...must(first.subjects), uncounted: ['gw-old'] };
  const { metrics } = diff({ ...first, subjects }, fleet.report());
  expect(metrics.find(({ name }) => name === 'lost-sessions')?.verdict).toBe('unknown');
});

test('a service is one subject in any case, and keeps the spelling by which its permission is checked', () => {
  const fleet = new CountingFleet();
  for (const name of ['Billing', 'billing'])
    fleet.send({ ...key, path: `/v1/health/service/${name}`, gateway: 0 });
  expect(fleet.report().subjects?.rows.filter(({ type }) => type === 'service')).toMatchObject([
    { name: 'Billing', counts: { 'catalog-read:ok': 2 } },
  ]);
});

test('counts survive the merging of spans and a restart of the gateway', () => {
  const fleet = new CountingFleet();
  for (let n = 0; n < 200; n += 1) {
    fleet.send({ ...key, gateway: 0 });
    fleet.pass(10_000);
  }
  const saved = savedSubjectsSchema.parse(
    JSON.parse(JSON.stringify(must(fleet.gateways[0]).counter.table.saved(fleet.nowMs))),
  );
  expect(saved.spans.length).toBeLessThanOrEqual(65);
  const table = new SubjectTable(fleet.nowMs, () => undefined);
  table.resume(saved);
  expect(table.within(allTime, fleet.nowMs).rows.map(({ counts }) => counts)).toEqual(
    [1, 2, 3].map(() => ({ 'kv-read:ok': 200 })),
  );
});

test('a report names contested keys, and does not recommend finish', () => {
  const report = new CountingFleet().report('cutover');
  const text = reportText({
    ...report,
    operations: { ...must(report.operations), contested: { count: 1, keys: ['app/a'] } },
  });
  expect(text).toMatch(/Contested keys\n.*\n +app\/a[^]*migrate contested/);
  expect(text).not.toContain('migrate finish');
});

test('a report from passthrough is a baseline for that of one prefix', () => {
  const fleet = new CountingFleet();
  fleet.send(key, 3000);
  const before = fleet.report('passthrough');
  const baseline = { ...before, coverage: { ...before.coverage, prefixes: [''], catalog: true } };
  fleet.send(key, 3000);
  const after = fleet.report('shadow');
  const ofPrefix = { ...after, run: { ...after.run, scope: { of: 'kv', prefix: 'app/' } } };
  expect(diff(baseline, ofPrefix)).toMatchObject({ obstacles: [], exitCode: 0 });
});

test('a locked-out client is named before many slow responses, in the headline of a diff and in one report', () => {
  const fleet = new CountingFleet();
  const window = (got: string, tookMs: number): Report => {
    fleet.send({ ...key, host: '10.9.9.9', token: 'busy', path: 'PUT /v1/kv/b', body: 'true', tookMs }, 3000);
    fleet.send({ ...key, got }, 40);
    return fleet.report();
  };
  const [a, b] = [window('200', 0), window('403', 2000)];
  const text = comparisonText(diff(a, b));
  expect(text).toMatch(
    /^WORSE: Token billing…: 40 of 40 reads of keys got 403.* Likely cause: a token has lost/,
  );
  expect(text).toMatch(/WORSE .*3,000 of 3,000 writes of keys got their response after 800 ms/);
  expect(reportText(b)).toMatch(/Who is not served\n.*got 403.*\n.*after 800 ms/);
});

test.each(['127.0.0.1', '::ffff:127.0.0.1', '::1', ''])(
  'a client at the address "%s" counts for the server that it runs on, also where names are hidden',
  (host) => {
    const fleet = new CountingFleet();
    fleet.mayName = false;
    fleet.send({ ...key, host, gateway: 0 }, 20);
    fleet.send({ ...key, host, gateway: 1 }, 10);
    const hosts = must(fleet.report().subjects).rows.filter(({ type }) => type === 'host');
    expect(hosts.map(({ name }) => name)).toEqual(
      fleet.gateways.slice(0, 2).map(({ gateway }) => gateway.name),
    );
  },
);
