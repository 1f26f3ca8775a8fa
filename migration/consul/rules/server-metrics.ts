import { z } from 'zod';
import { discoveryEndpointOf, type Took } from '../proxy/sent-reads.ts';
import type { Fields } from './settings-table.ts';

// What `/v1/agent/metrics` of a Consul server says about its clients. It shows the last interval of ten seconds that has ended.

export const metricsIntervalMs = 10_000;

export const dnsKind = 'DNS';

type Requests = Took & { readonly count: number };

export interface ServerMetrics {
  /** When the interval began, by the server's clock. */
  readonly startMs: number;
  /** By `dnsKind` or by endpoint of discovery. */
  readonly requests: ReadonlyMap<string, Requests>;
}

const metricsForm = z.object({
  Timestamp: z.string(),
  Samples: z.array(
    z.object({
      Name: z.string(),
      Count: z.number(),
      Max: z.number(),
      Sum: z.number(),
      Labels: z.record(z.string(), z.string()).nullish(),
    }),
  ),
});

/** Undefined: the text is something else, such as the error of a server that has just started. */
export function serverMetricsOf(text: string): ServerMetrics | undefined {
  let metrics: z.infer<typeof metricsForm>;
  try {
    metrics = metricsForm.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
  const counts = { labelled: new Map<string, Requests>(), named: new Map<string, Requests>() };
  for (const { Name, Count, Max, Sum, Labels } of metrics.Samples) {
    const isLabelled = `.${Name}`.endsWith('.api.http');
    const kind = isLabelled ? labelledKind(Labels ?? {}) : namedKind(`.${Name}`);
    const into = isLabelled ? counts.labelled : counts.named;
    if (kind === undefined) continue;
    const { count = 0, maxMs = 0, sumMs = 0 } = into.get(kind) ?? {};
    into.set(kind, { count: count + Count, maxMs: Math.max(maxMs, Max), sumMs: sumMs + Sum });
  }
  const startMs = Date.parse(metrics.Timestamp.replace(/^(\S+) (\S+) \+0000 UTC$/, '$1T$2Z'));
  // Consul 1.9 to 1.12 may count a request in both ways.
  return Number.isNaN(startMs)
    ? undefined
    : { startMs, requests: new Map([...counts.named, ...counts.labelled]) };
}

/** The metrics of requests that a server's `telemetry` filters out, wholly or in part. The longest prefix decides. */
export function filteredMetrics(fields: Fields): readonly string[] {
  const prefixes = (field: string): readonly string[] =>
    z
      .array(z.string())
      .catch([])
      .parse(fields(`Telemetry.${field}`));
  const [allowed, blocked] = [prefixes('AllowedPrefixes'), prefixes('BlockedPrefixes')];
  const http = /^1\.[0-8]\./.test(String(fields('Version')))
    ? ['catalog', 'health', 'query'].map((family) => `http.GET.v1.${family}`)
    : ['api.http'];
  const root = z.string().catch('consul').parse(fields('Telemetry.MetricsPrefix'));
  return ['dns.domain_query', 'dns.ptr_query', ...http]
    .map((name) => (root === '' ? name : `${root}.${name}`))
    .filter((name) => {
      const longest = (some: readonly string[]): number =>
        Math.max(-1, ...some.filter((each) => name.startsWith(each)).map(({ length }) => length));
      if (blocked.some((each) => each.startsWith(name))) return true;
      if (longest([...allowed, ...blocked]) < 0) return fields('Telemetry.FilterDefault') === false;
      return longest(blocked) >= longest(allowed);
    });
}

/** Since Consul 1.9, `/v1/health/service/` is the label `v1_health_service_`. */
function labelledKind({ method, path = '' }: Readonly<Record<string, string>>): string | undefined {
  return method === 'GET' ? discoveryEndpointOf(`/${path.replaceAll('_', '/')}`) : undefined;
}

/** Earlier it was the name `consul.http.GET.v1.health.service._`. The operator may choose another prefix than `consul`. */
function namedKind(name: string): string | undefined {
  if (/\.dns\.(domain|ptr)_query(\.|$)/.test(name)) return dnsKind;
  const path = /\.http\.GET(\.v1\..*)$/.exec(name)?.[1];
  return path && discoveryEndpointOf(path.replaceAll('.', '/'));
}
