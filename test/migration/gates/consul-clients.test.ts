import { expect, test } from '@jest/globals';
import { SentReads } from '../../../migration/consul/proxy/sent-reads.ts';
import { filteredMetrics } from '../../../migration/consul/rules/server-metrics.ts';

const endpoint = '/v1/catalog/service/';

test.each([
  ['short requests', { maxMs: 3, sumMs: 20 }, 0],
  ['one long request', { maxMs: 25_000, sumMs: 25_020 }, 1],
  ['many long requests', { maxMs: 25_000, sumMs: 2_000_000 }, 50],
])(
  'of 50 watches that a cutover has abandoned, only those count that sourceTraits %s at Consul',
  (_, took, most) => {
    let nowMs = 100_000;
    const sent = new SentReads(() => nowMs);
    for (let n = 0; n < 50; n++) sent.begin('GET', `${endpoint}s${n}`, 300_000);
    nowMs += 30_000;
    sent.begin('GET', `${endpoint}answered`, 30_000)?.();
    expect(sent.between(10_000, 0, { [endpoint]: took })).toEqual({ [endpoint]: most + 1 });
  },
);

const dns = ['consul.dns.domain_query', 'consul.dns.ptr_query'];

test.each<[string, Record<string, unknown>, readonly string[]]>([
  ['1.21.4', { BlockedPrefixes: ['consul.rpc.server.call'] }, []],
  ['1.21.4', { FilterDefault: false, AllowedPrefixes: ['consul.raft'] }, [...dns, 'consul.api.http']],
  ['1.21.4', { FilterDefault: false, AllowedPrefixes: [...dns, 'consul.api.http'] }, []],
  ['1.21.4', { BlockedPrefixes: ['consul'], AllowedPrefixes: ['consul.api'] }, dns],
  ['1.21.4', { MetricsPrefix: 'site', BlockedPrefixes: ['site.api', 'consul.dns'] }, ['site.api.http']],
  ['1.8.7', { BlockedPrefixes: ['consul.http.GET.v1.health.service'] }, ['consul.http.GET.v1.health']],
])('Consul %s with the telemetry %j hides %j', (version, telemetry, hidden) => {
  expect(
    filteredMetrics((path) => (path === 'Version' ? version : telemetry[path.replace('Telemetry.', '')])),
  ).toEqual(hidden);
});
