import { describe, expect, test } from '@jest/globals';
import { allowsAll, type Authorizer } from '../../../../compat/acl/authorizer.ts';
import { compareReports, type Comparison } from '../../../../migration/report/diff.ts';
import { diffHtml } from '../../../../migration/report/html/page.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { comparisonText, reportText } from '../../../../migration/report/report-text.ts';
import { responseMetricsOf } from '../../../../migration/report/response-metrics.ts';
import { defaultThresholds } from '../../../../migration/report/thresholds.ts';
import { failingKinds } from '../../../../migration/report/responses.ts';
import { mixedTxn } from '../../../../migration/routing/mixed-authority.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { CountingFleet, type Sent } from './rig.ts';

const billing = { host: '10.0.0.1', token: 'billing', path: '/v1/kv/app/a', got: '200' };
const blind: Authorizer = {
  ...allowsAll,
  allows: (resource, name) => resource !== 'node' || name === 'n',
  allowsEvery: () => false,
};
const diff = (a: Report, b: Report): Comparison => compareReports(a, b, defaultThresholds);

type Window = Partial<Sent> | ((fleet: CountingFleet) => void);

/** Two windows with 60 requests of one client, beside a busy one. */
function reportsOf(
  before: Window,
  after: Window,
  phase: CountingFleet['phase'] = 'shadow',
): readonly [Report, Report] {
  const fleet = new CountingFleet();
  fleet.write('PUT', 'kv/app/a');
  fleet.register('web');
  fleet.register('web', 'secret-node');
  fleet.register('db', 'secret-node');
  const reportOf = (window: Window): Report => {
    fleet.send({ host: '10.9.9.9', token: 'busy', path: '/v1/kv/busy/a', got: '200' }, 30_000);
    if (typeof window === 'function') window(fleet);
    else for (let n = 0; n < 60; n += 1) fleet.send({ ...billing, ...window });
    return fleet.report(phase);
  };
  return [reportOf(before), reportOf(after)];
}

const txn = (Verb: string, What: string): Partial<Sent> => ({
  path: 'PUT /v1/txn',
  got: '409',
  sent: JSON.stringify([
    { KV: { Verb: 'get', Key: 'x' } },
    { KV: { Verb, Key: 'app/a', Index: 2 ** 31 - 1 } },
  ]),
  body: JSON.stringify({ Results: null, Errors: [{ OpIndex: 1, What }] }),
});

describe.each<readonly [string, Partial<Sent>, string]>([
  [
    'a compare-and-set with an index of 32 bits',
    { path: 'PUT /v1/kv/app/a?cas=2147483647', body: 'false' },
    '`false`',
  ],
  ['such a deletion', { path: 'DELETE /v1/kv/app/a?cas=2147483647', body: 'false' }, '`false`'],
  ['such a transaction', txn('cas', 'index is stale'), '`false`'],
  ['a transaction without a permission', txn('set', 'Permission denied'), '"Permission denied"'],
  [
    'fewer instances, from a Consul that does not say so',
    { path: '/v1/health/service/web', permissions: blind },
    'ACLs have filtered',
  ],
  [
    'fewer instances in DNS',
    { path: 'web.service.consul', got: 'ok', permissions: blind },
    'ACLs have filtered',
  ],
  [
    'no instance, because of ACLs',
    { path: '/v1/health/service/db', got: 'empty', permissions: blind },
    'an empty answer',
  ],
  ['a watch whose index is always too low', { path: '/v1/kv/app/a?index=5' }, 'without blocking'],
  ['a server without a leader', { headers: ['X-Consul-Knownleader', 'false'] }, 'knew it was behind'],
  ['403', { got: '403' }, '403'],
])('%s', (_, harm, text) => {
  const path = harm.path ?? billing.path;
  const served = { path, got: path.includes('/') ? '200' : 'ok', tookMs: path.includes('index=') ? 5000 : 0 };

  test('is WORSE, with its time and an example, also for a client without a first window', () => {
    for (const before of [served, () => undefined]) {
      const [headline] = comparisonText(diff(...reportsOf(before, harm))).split('\n');
      expect(headline).toMatch(
        /^WORSE: (Token billing|Host 10.0.0.1).*Since 20.*for example .*(key app\/a|service|txn)/,
      );
      expect(headline).toContain(text);
    }
  });

  test('is BETTER when it ends, and nothing new while it lasts', () => {
    expect(diff(...reportsOf(harm, served)).result).toBe('better');
    const lasting = (fleet: CountingFleet): void => {
      for (let n = 0; n < 300; n += 1) fleet.send({ ...billing, ...harm });
    };
    expect(diff(...reportsOf(lasting, lasting)).harmed).toEqual([]);
  });
});

test.each([
  [
    'zones',
    `key "${'k'.repeat(500)}" belongs to b, but key "x" to a: a transaction needs all of its keys under one owner`,
  ],
  ['sides', JSON.parse(String(mixedTxn([], []).body)).Errors[0].What as string],
])('six transactions that are refused for keys of two %s have failed, and stop no step', (_, what) => {
  const refuse: Window = (fleet) => {
    fleet.phase = 'cutover';
    fleet.send({ ...billing, ...txn('cas', what) }, 6);
  };
  const [before, after] = reportsOf({}, refuse, 'cutover');
  expect(comparisonText(diff(before, after))).toMatch(
    /^WORSE: Transactions: 6 of 6 got 409 for keys of two owners .*token billing.*Likely cause: a transaction has keys of two[^]*failed +0 +6\n/,
  );
  const many = must(after.responses).map((row) => ({ ...row, count: 100 * row.count }));
  expect(failingKinds({ ...after, responses: many })).toEqual([]);
});

test('without tokens and behind a balancer, the prefix names the client', () => {
  const balanced = { host: '10.9.9.9', token: 'busy' };
  expect(comparisonText(diff(...reportsOf(balanced, { ...balanced, got: '403' })))).toMatch(
    /^WORSE: Prefix app\/: 60 of 60/,
  );
});

test.each<Partial<Sent>>([
  { path: '/v1/kv/app/never', got: '404' },
  { path: '/v1/kv/app/never/?keys', got: '404' },
  { path: '/v1/health/service/web?tag=canary', got: 'empty' },
  { path: 'canary.web.service.consul', got: 'NXDOMAIN' },
])('a known client that begins to ask for $path, which it never found, is not harmed', (miss) => {
  const served = { path: miss.path?.replace(/never.*/, 'a').replace(/\?tag=canary|canary\./, '') ?? '' };
  const before = { ...served, got: miss.got === 'NXDOMAIN' ? 'ok' : '200' };
  expect(diff(...reportsOf(before, miss)).exitCode).toBe(0);
});

test.each([
  ['primary.web.service.consul', 'ok', 'typo.service.consul', 'NXDOMAIN'],
  ['_web._primary.service.consul', 'ok', 'typo.service.consul', 'NXDOMAIN'],
  ['/v1/health/service/web?tag=primary', '200', '/v1/health/service/typo', 'empty'],
  ['/v1/kv/app/lost', '200', '/v1/kv/app/typo', '404'],
])('typing errors do not hide that %s is no longer found', (path, served, typo, missed) => {
  const window = (got: string) => (fleet: CountingFleet) => {
    fleet.phase = 'local-reads';
    fleet.send({ ...billing, path: typo, got: missed }, 60);
    fleet.send({ ...billing, path, got }, 60);
  };
  expect(comparisonText(diff(...reportsOf(window(served), window(missed))))).toMatch(
    /^WORSE: .* for a name that was found before/,
  );
});

test('a result that Consul has streamed is not behind, although it names no leader', () => {
  const headers = ['X-Consul-Knownleader', 'false', 'X-Consul-Query-Backend', 'streaming'];
  expect(diff(...reportsOf({}, { headers })).result).toBe('same');
});

test.each([
  ['local-reads', '/v1/health/service/web?stale', 'same'],
  ['local-reads', '/v1/kv/app/a?stale', 'worse'],
  ['cutover', '/v1/health/service/web?stale', 'worse'],
] as const)(
  'in %s, %s with an age of a minute, as the scan of a large catalog has, is %s',
  (phase, path, result) => {
    const aged = (fleet: CountingFleet): void => {
      fleet.phase = phase;
      fleet.send({ ...billing, path, headers: ['X-Consul-Lastcontact', '60000'] }, 60);
    };
    expect(diff(...reportsOf({ path }, aged, phase)).result).toBe(result);
  },
);

test('a service that has instances and no healthy one is WORSE, although its client often finds nothing', () => {
  const window = (got: string) => (fleet: CountingFleet) => {
    fleet.send({ ...billing, path: '/v1/health/service/typo', got: 'empty' }, 60);
    fleet.send({ ...billing, path: '/v1/health/service/web?passing', got }, 60);
  };
  expect(diff(...reportsOf(window('200'), window('empty'))).harmed).toContainEqual(
    expect.objectContaining({ name: 'web' }),
  );
});

test.each([
  ['db', 'worse'],
  ['typo', 'same'],
])(
  'a swapped host whose look-ups of %s find nothing is judged by the reads behind them: %s',
  (name, result) => {
    const arrives = (fleet: CountingFleet): void => {
      // The agent reuses one read for many answers.
      fleet.send({
        ...billing,
        path: `/v1/health/service/${name}`,
        got: 'empty',
        permissions: blind,
        isForDns: true,
        gateway: 0,
      });
      must(fleet.gateways[0]).sink.add(
        { kind: 'dns', outcome: 'NXDOMAIN', by: 'agent', fromMs: 0, count: 60 },
        { host: billing.host },
      );
    };
    expect(diff(...reportsOf(() => undefined, arrives)).result).toBe(result);
  },
);

test.each([
  ['primary', 'worse'],
  ['typo', 'same'],
])('a swapped host that has found primary.web, and now misses %s.web, is judged %s', (tag, result) => {
  const asks = (name: string, got: string, outcome: string) => (fleet: CountingFleet) => {
    fleet.send({
      ...billing,
      path: `/v1/health/service/web?stale&tag=${name}`,
      got,
      isForDns: true,
      gateway: 0,
    });
    must(fleet.gateways[0]).sink.add(
      { kind: 'dns', outcome, by: 'agent', fromMs: 0, count: 60 },
      { host: billing.host },
    );
  };
  expect(diff(...reportsOf(asks('primary', '200', 'ok'), asks(tag, 'empty', 'NXDOMAIN'))).result).toBe(
    result,
  );
});

test('an explained change leaves the exit code 0, and neither the text nor the page says that nothing has changed', () => {
  const reports = reportsOf({}, (fleet) => {
    fleet.write('DELETE', 'kv/app/a');
    fleet.send({ ...billing, got: '404' }, 60);
  });
  const comparison = diff(...reports);
  expect(comparison.exitCode).toBe(0);
  expect(comparisonText(comparison)).toMatch(
    /^NO REGRESSION FOUND[^]*Deleted, and still asked for. Token billing/,
  );
  expect(diffHtml(comparison, ...reports)).not.toContain('served as in the first');
});

test('what release 0.6 did not count is not compared, and the diff says so', () => {
  const harm = { path: 'PUT /v1/kv/app/a?cas=2147483647', body: 'false' };
  const [a, b] = reportsOf(harm, harm);
  const { rows, prefixes: _, isDetailed: __, ...rest } = must(a.subjects);
  const old = {
    ...a,
    subjects: { ...rest, rows: rows.map(({ type, id, name, counts }) => ({ type, id, name, counts })) },
  };
  for (const comparison of [diff(old, b), diff(b, old)])
    expect(comparison).toMatchObject({
      result: 'same',
      listed: [expect.stringContaining('release 0.6 did not count')],
    });
});

test.each([
  ['web', 'worse'],
  ['old', 'same'],
])('without details, a rise of NXDOMAIN for the service %s is %s', (name, verdict) => {
  const path = `${name}.service.consul`;
  const reports = reportsOf({ path, got: 'ok' }, (fleet) => {
    fleet.unregistered.add('old');
    fleet.send({ ...billing, path, got: 'NXDOMAIN' }, 60);
  });
  const old = (report: Report): Report => ({
    ...report,
    subjects: { ...must(report.subjects), isDetailed: false },
  });
  const metrics = responseMetricsOf(old(reports[0]), old(reports[1]), defaultThresholds.diff);
  expect(metrics.find((each) => each.name === 'responses:dns:unknown-names')?.verdict ?? 'same').toBe(
    verdict,
  );
});

test('an example has no secret, and only the first segment of a key that its reader may not see', () => {
  const [, report] = reportsOf({}, (fleet) => {
    fleet.mayName = false;
    const paths = [
      'kv/app/hush?token=hush',
      'health/service/hush',
      'session/info/hush',
      'acl/info/hush',
      'query/hush/execute',
      'agent/service/hush',
    ];
    for (const path of paths) fleet.send({ ...billing, path: `/v1/${path}`, got: '500' });
  });
  expect(JSON.stringify(report)).toContain('GET /v1/kv, key app/…');
  expect(JSON.stringify(report)).not.toContain('hush');
});

test('one report puts a new failure before a larger one that was always there, and then does not recommend finish', () => {
  const window = (got: string) => (fleet: CountingFleet) => {
    fleet.send({ host: '10.0.0.2', token: 'legacy', path: '/v1/agent/self', got: '403' }, 900);
    fleet.send(billing, 9000);
    fleet.send({ ...billing, got }, 30);
  };
  const [before, after] = reportsOf(window('200'), window('403'), 'cutover').map(reportText);
  expect(before).toContain('migrate finish');
  expect(after).toMatch(/Who is not served\n +NEW: Token billing.*\n +Token legacy/);
  expect(after).not.toContain('migrate finish');
});
