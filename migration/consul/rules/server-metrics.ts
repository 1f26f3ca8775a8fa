import { z } from 'zod';
import { discoveryEndpointOf } from '../proxy/sent-reads.ts';

// What `/v1/agent/metrics` of a Consul server says about its clients. It shows the last interval of ten seconds that has ended.

export const metricsIntervalMs = 10_000;

export const dnsKind = 'DNS';

export interface ServerMetrics {
  /** When the interval began, by the server's clock. */
  readonly startMs: number;
  /** The number of requests, by `dnsKind` or by endpoint of discovery. */
  readonly requests: ReadonlyMap<string, number>;
}

const metricsForm = z.object({
  Timestamp: z.string(),
  Samples: z.array(
    z.object({ Name: z.string(), Count: z.number(), Labels: z.record(z.string(), z.string()).nullish() }),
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
  const counts = { labelled: new Map<string, number>(), named: new Map<string, number>() };
  for (const { Name, Count, Labels } of metrics.Samples) {
    const isLabelled = Name.endsWith('.api.http');
    const kind = isLabelled ? labelledKind(Labels ?? {}) : namedKind(Name);
    const into = isLabelled ? counts.labelled : counts.named;
    if (kind !== undefined) into.set(kind, (into.get(kind) ?? 0) + Count);
  }
  const startMs = Date.parse(metrics.Timestamp.replace(/^(\S+) (\S+) \+0000 UTC$/, '$1T$2Z'));
  // Consul 1.9 to 1.12 may count a request in both ways.
  return Number.isNaN(startMs)
    ? undefined
    : { startMs, requests: new Map([...counts.named, ...counts.labelled]) };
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
