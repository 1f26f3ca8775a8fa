import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { Timings } from '../../../compat/agent/metric-series.ts';
import { Metrics, type MetricsOptions } from '../../../compat/agent/metrics.ts';
import { processMetrics } from '../../../compat/agent/process-metrics.ts';
import { countedRequests, timedRequests } from '../../../compat/agent/request-metrics.ts';
import { timedWrites } from '../../../compat/agent/write-metrics.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { renderJson } from '../../../compat/wire/go-json.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Command } from '../../../src/state/command.ts';

function metricsAt(options: Partial<MetricsOptions> = {}) {
  let now = 1_000_000_005;
  const metrics = new Metrics({ prefix: 'consul', prometheusRetentionMs: 0, wallMs: () => now, ...options });
  const shown = () => JSON.parse(renderJson(metrics.snapshot())) as Record<string, { Name: string }[]>;
  const advance = (ms: number): void => {
    now += ms;
    metrics.tick();
  };
  return { metrics, shown, advance };
}

test('the lines that SIGUSR1 prints are those of a real Consul, without the times of the last updates', () => {
  const { metrics, advance } = metricsAt({ hostname: 'host' });
  metrics.gauge('session_ttl.active', () => 3);
  metrics.counter('client.rpc').add(13);
  const apply = metrics.timings('kvs.apply', { op: 'a set' });
  apply.observe(2);
  apply.observe(4);
  advance(10_000);
  expect(metrics.text()).toBe(
    [
      "[1970-01-12 13:46:40 +0000 UTC][G] 'consul.host.session_ttl.active': 3.000",
      "[1970-01-12 13:46:40 +0000 UTC][C] 'consul.client.rpc': Count: 13 Sum: 13.000",
      "[1970-01-12 13:46:40 +0000 UTC][S] 'consul.kvs.apply.a_set': Count: 2 Min: 2.000 Mean: 3.000 Max: 4.000 Stddev: 1.414 Sum: 6.000",
      '',
    ].join('\n'),
  );
});

describe('the JSON form', () => {
  test('metrics are still counted after the clock was set back', () => {
    const { metrics, shown, advance } = metricsAt();
    metrics.counter('client.rpc').add(2);
    advance(-3_600_000);
    expect(shown()).toMatchObject({ Counters: [{ Name: 'consul.client.rpc', Count: 2 }] });
  });

  test('the last complete interval is shown, with the statistics that Consul computes', () => {
    const { metrics, shown, advance } = metricsAt();
    const rpc = metrics.counter('client.rpc');
    const apply = metrics.timings('kvs.apply', { op: 'set' });
    rpc.add(2);
    apply.observe(2);
    apply.observe(4);
    advance(10_000);
    rpc.add();
    expect(shown()).toEqual({
      Timestamp: '1970-01-12 13:46:40 +0000 UTC',
      Gauges: [],
      Points: [],
      Counters: [
        {
          Name: 'consul.client.rpc',
          Count: 2,
          Rate: 0.2,
          Sum: 2,
          Min: 1,
          Max: 1,
          Mean: 1,
          Stddev: 0,
          Labels: {},
        },
      ],
      Samples: [
        {
          Name: 'consul.kvs.apply',
          Count: 2,
          Rate: 0.6,
          Sum: 6,
          Min: 2,
          Max: 4,
          Mean: 3,
          Stddev: Math.SQRT2,
          Labels: { op: 'set' },
        },
      ],
    });
  });

  test('the current interval is shown until one is complete', () => {
    const { metrics, shown } = metricsAt();
    metrics.counter('client.rpc').add();
    expect(shown()['Counters']).toMatchObject([{ Name: 'consul.client.rpc', Count: 1 }]);
  });

  test('an interval without events shows no counters', () => {
    const { metrics, shown, advance } = metricsAt();
    metrics.counter('client.rpc').add();
    advance(60_000);
    expect(shown()).toMatchObject({ Counters: [], Samples: [] });
  });

  test('gauges are read at the request, and their names contain the host name if there is one', () => {
    let value = 1;
    const { metrics, shown } = metricsAt({ hostname: 'vm' });
    metrics.gauge('runtime.alloc_bytes', () => value);
    metrics.gauge('grapevine.index', () => 3);
    value = 7;
    expect(shown()['Gauges']).toEqual([
      { Name: 'consul.vm.runtime.alloc_bytes', Value: 7, Labels: {} },
      { Name: 'grapevine.vm.index', Value: 3, Labels: {} },
    ]);
  });

  test('a followed counter shows how much it rose in the interval', () => {
    let commits = 5;
    const { metrics, shown, advance } = metricsAt();
    metrics.follow('grapevine.commits', () => commits);
    advance(10_000);
    commits = 8;
    advance(10_000);
    expect(shown()['Counters']).toMatchObject([{ Name: 'grapevine.commits', Count: 3 }]);
  });
});

describe('the Prometheus form', () => {
  test("the gateway's own counters are shown with 0 before the first event", async () => {
    const { metrics } = metricsAt({ prometheusRetentionMs: 60_000 });
    metrics.follow('grapevine.divergence_found', () => 0);
    metrics.counter('api.http', { method: 'GET' });
    const rendered = await metrics.prometheus();
    expect(rendered?.body).toContain('\ngrapevine_divergence_found 0\n');
    expect(rendered?.body).not.toContain('\nconsul_api_http{');
  });

  test('counters, summaries and gauges have the text format of Prometheus', async () => {
    const { metrics } = metricsAt({ prometheusRetentionMs: 60_000, hostname: 'vm' });
    metrics.counter('api.http', { method: 'GET' }).add();
    metrics.counter('api.http', { method: 'PUT' }).add(2);
    metrics.counter('api.http', { method: 'DELETE' });
    metrics.timings('kvs.apply').observe(2);
    metrics.gauge('zones', () => 3, { name: 'a"b' });
    const rendered = await metrics.prometheus();
    expect(rendered?.contentType).toBe('text/plain; version=0.0.4; charset=utf-8');
    expect(rendered?.body).toBe(`# HELP consul_zones zones
# TYPE consul_zones gauge
consul_zones{name="a\\"b"} 3
# HELP consul_api_http Requests that reached an endpoint. \`path\` is the endpoint with underscores: \`v1_kv_\`.
# TYPE consul_api_http counter
consul_api_http{method="GET"} 1
consul_api_http{method="PUT"} 2
# HELP consul_kvs_apply Writes and deletes of keys: from the request until they are on disk.
# TYPE consul_kvs_apply summary
consul_kvs_apply{quantile="0.5"} 2
consul_kvs_apply{quantile="0.9"} 2
consul_kvs_apply{quantile="0.99"} 2
consul_kvs_apply_sum 2
consul_kvs_apply_count 1
`);
  });

  test('sums cover all intervals, quantiles only the last one', async () => {
    const { metrics, advance } = metricsAt({ prometheusRetentionMs: 1 });
    const apply = metrics.timings('kvs.apply');
    apply.observe(1);
    advance(10_000);
    apply.observe(2);
    advance(20_000);
    const body = (await metrics.prometheus())?.body;
    expect(body).toContain('consul_kvs_apply_sum 3\nconsul_kvs_apply_count 2\n');
    expect(body).toContain('consul_kvs_apply{quantile="0.5"} NaN\n');
  });

  test('without a retention time there is no Prometheus form', () => {
    expect(metricsAt().metrics.prometheus()).toBeUndefined();
  });

  test('metrics of the process are included', async () => {
    const { metrics } = metricsAt({ prometheusRetentionMs: 1, processMetrics: processMetrics() });
    expect((await metrics.prometheus())?.body).toContain('process_resident_memory_bytes ');
    expect((await metrics.prometheus())?.body).toContain('nodejs_eventloop_lag_seconds ');
  });
});

describe('the filter', () => {
  test('the longest matching prefix decides, in both forms', async () => {
    let allowedPrefixes = ['consul.kvs.apply'];
    const { metrics, shown } = metricsAt({
      prometheusRetentionMs: 1,
      filter: () => ({ allowedPrefixes, blockedPrefixes: ['consul.kvs'], filterDefault: true }),
    });
    for (const name of ['kvs.apply', 'kvs.other', 'txn.apply']) metrics.counter(name).add();
    const names = () => shown()['Counters']?.map(({ Name }) => Name);
    expect(names()).toEqual(['consul.kvs.apply', 'consul.txn.apply']);
    expect((await metrics.prometheus())?.body).not.toContain('consul_kvs_other');
    allowedPrefixes = [];
    expect(names()).toEqual(['consul.txn.apply']);
  });
});

describe('timings', () => {
  test('quantiles are within an eighth of the exact value, and within the observed range', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.double({ min: 0.004, max: 1e5, noNaN: true }), { minLength: 1, maxLength: 50 }),
        fc.constantFrom(0.5, 0.9, 0.99),
        (values, share) => {
          const timings = new Timings({});
          for (const value of values) timings.observe(value);
          const sorted = values.toSorted((a, b) => a - b);
          const exact = must(sorted[Math.max(Math.ceil(share * sorted.length) - 1, 0)]);
          const shown = timings.quantile(share, true);
          expect(Math.abs(shown - exact)).toBeLessThanOrEqual(exact / 8 + 0.001);
          expect(shown).toBeGreaterThanOrEqual(must(sorted[0]));
          expect(shown).toBeLessThanOrEqual(must(sorted.at(-1)));
        },
      ),
    );
  });

  test('negative, zero and huge durations are counted', () => {
    const timings = new Timings({});
    for (const odd of [-1, 0, 1e12]) timings.observe(odd);
    expect(timings.count).toBe(3);
    expect(timings.quantile(0.99, true)).toBeGreaterThan(0);
  });
});

describe('counting', () => {
  test('every request is counted by the route that serves it', () => {
    const { metrics, shown } = metricsAt();
    const onRequest = countedRequests(metrics, routeTable);
    const kv = routeTable.find(({ path }) => path === '/v1/kv/');
    onRequest(kv, 'GET');
    onRequest(kv, 'GET');
    onRequest(kv, 'PATCH');
    onRequest(undefined, 'GET');
    expect(shown()['Counters']).toMatchObject([
      { Name: 'consul.api.http', Count: 2, Labels: { method: 'GET', path: 'v1_kv_' } },
      { Name: 'grapevine.http.unknown_endpoint', Count: 2 },
    ]);
  });

  test('every write is counted, with the time until it is on disk', () => {
    const { metrics, shown } = metricsAt();
    let now = 0;
    const propose = timedWrites(
      metrics,
      () => now,
      (_command, done) => {
        now += 3;
        done({ kind: 'local' });
      },
    );
    const command = (kind: Command['kind']) => ({ kind }) as Command;
    let answered = 0;
    for (const kind of ['kv-put', 'kv-delete', 'session-destroy'] as const) {
      propose(command(kind), () => (answered += 1));
    }
    expect(answered).toBe(3);
    expect(shown()['Samples']).toMatchObject([
      { Name: 'consul.kvs.apply', Count: 2, Sum: 6 },
      { Name: 'consul.session.apply', Count: 1, Sum: 3 },
    ]);
  });
});

test('the names of a request are formatted once for collectors, and a reloaded filter still applies', () => {
  const [formatted, sent]: [string[], string[]] = [[], []];
  let filter = { allowedPrefixes: [], blockedPrefixes: [] as string[], filterDefault: true };
  const { metrics } = metricsAt({
    filter: () => filter,
    sink: ({ name }) => {
      formatted.push(name);
      return (value) => void sent.push(`${name}:${value}`);
    },
  });
  const times = timedRequests(metrics);
  const endpoint = { route: must(routeTable.find(({ path }) => path === '/v1/kv/')), rest: 'a' };
  times.add(endpoint, 'GET', 1);
  filter = { ...filter, blockedPrefixes: ['consul.http'] };
  times.add(endpoint, 'GET', 2);
  expect(formatted).toEqual(['consul.api.http', 'consul.http.GET.v1.kv._']);
  expect(sent).toEqual(['consul.api.http:1', 'consul.http.GET.v1.kv._:1', 'consul.api.http:2']);
});
