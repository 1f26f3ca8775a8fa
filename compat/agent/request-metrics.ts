import type { RequestTimes } from '../http/records/request-log.ts';
import type { Route } from '../routes/route.ts';
import type { SendValue } from './metric-sink.ts';
import type { Counter } from './metric-series.ts';
import type { Durations, Metrics } from './metrics.ts';

/** A path in Consul's metrics is without the first slash. For the others a label has underscores, and a name has dots. */
function pathsOf(route: Route): { readonly label: string; readonly dotted: string } {
  const path = route.path.slice(1);
  return { label: path.replaceAll('/', '_'), dotted: path.replace(/\/$/, '/_').replaceAll('/', '.') };
}

/** Questions for the instances of a service, which Consul counts by its name. */
const serviceQueries: Readonly<Record<string, string>> = {
  '/v1/catalog/service/': 'catalog.service.query',
  '/v1/health/service/': 'health.service.query',
};

const renewalPath = '/v1/session/renew/';

/** Where the times of one route and method go. */
interface RequestSeries {
  readonly durations: readonly Durations[];
  readonly samples: readonly SendValue[];
}

/** Times requests, if Prometheus or a collector gets the result. */
export function timedRequests(metrics: Metrics): RequestTimes {
  const byRoute = new Map<Route, Map<string, RequestSeries>>();
  const seriesOf = (route: Route, method: string): RequestSeries => {
    const known = byRoute.get(route)?.get(method);
    if (known !== undefined) return known;
    // A client chooses the method, so only those of the route get a series that is kept.
    if (!Object.hasOwn(route.methods, method))
      return { durations: [], samples: samplesOf(metrics, route, method) };
    const durations = [
      metrics.durations('api.http', { method, path: pathsOf(route).label }),
      ...(route.path === renewalPath ? [metrics.durations('session.renew')] : []),
    ];
    const series = { durations, samples: samplesOf(metrics, route, method) };
    byRoute.set(route, (byRoute.get(route) ?? new Map<string, RequestSeries>()).set(method, series));
    return series;
  };
  return {
    wanted: () => metrics.isPushed || metrics.isScraped,
    add: ({ route, rest }, method, ms) => {
      // A light agent forwards this request, and its gateway times it.
      if (route.path === '') return;
      const { durations, samples } = seriesOf(route, method);
      for (const each of durations) {
        each.count += 1;
        each.sumMs += ms;
      }
      if (!metrics.isPushed) return;
      // All digits of a double would take a quarter of each packet.
      for (const send of samples) send(Math.round(ms * 1000) / 1000);
      const query = serviceQueries[route.path];
      if (query !== undefined) metrics.sender('counter', query, { service: rest })?.(1);
    },
  };
}

/** Collectors get the time of a request under the names of Consul since 1.9, and under those before 1.13. */
function samplesOf(metrics: Metrics, route: Route, method: string): readonly SendValue[] {
  const { label, dotted } = pathsOf(route);
  return [
    metrics.sender('sample', 'api.http', { method, path: label }),
    metrics.sender('sample', `http.${method}.${dotted}`),
    route.path === renewalPath ? metrics.sender('sample', 'session.renew') : undefined,
  ].filter((send) => send !== undefined);
}

/**
 * Counts requests by route and method, as `api.http` with Consul's labels. All counters are created at the start,
 * since this runs for every request.
 */
export function countedRequests(
  metrics: Metrics,
  routes: readonly Route[],
): (route: Route | undefined, method: string) => void {
  const byRoute = new Map<Route, ReadonlyMap<string, Counter>>();
  for (const route of routes) {
    const counters = Object.keys(route.methods).map((method) => {
      const counter = metrics.counter('api.http', { method, path: pathsOf(route).label });
      counter.isSampled = true;
      return [method, counter] as const;
    });
    byRoute.set(route, new Map(counters));
  }
  const unknown = metrics.counter('grapevine.http.unknown_endpoint');
  return (route, method) => {
    const counter = route === undefined ? undefined : byRoute.get(route)?.get(method);
    if (counter === undefined) unknown.add();
    else counter.total += 1;
  };
}

/** Counts requests over `limits.request_limits`, with Consul's labels. */
export function countedExcess(metrics: Metrics): (access: string, mode: string) => void {
  const counters = new Map<string, Counter>();
  return (access, mode) => {
    const key = `${access} ${mode}`;
    const counter =
      counters.get(key) ??
      metrics.counter('rpc.rate_limit.exceeded', { limit_type: `global/${access}`, mode });
    counters.set(key, counter);
    counter.add();
  };
}
