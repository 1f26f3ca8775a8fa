import type { RequestTimes } from '../http/records/request-log.ts';
import type { Route } from '../routes/route.ts';
import type { Counter } from './metric-series.ts';
import type { Durations, Metrics } from './metrics.ts';

const paths = new WeakMap<Route, { readonly label: string; readonly dotted: string }>();

/** A path in Consul's metrics is without the first slash. For the others a label has underscores, and a name has dots. */
function pathsOf(route: Route): { readonly label: string; readonly dotted: string } {
  let known = paths.get(route);
  if (known === undefined) {
    const path = route.path.slice(1);
    known = { label: path.replaceAll('/', '_'), dotted: path.replace(/\/$/, '/_').replaceAll('/', '.') };
    paths.set(route, known);
  }
  return known;
}

/** Questions for the instances of a service, which Consul counts by its name. */
const serviceQueries: Readonly<Record<string, string>> = {
  '/v1/catalog/service/': 'catalog.service.query',
  '/v1/health/service/': 'health.service.query',
};

const renewalPath = '/v1/session/renew/';

/** Times requests, if Prometheus or a collector gets the result. */
export function timedRequests(metrics: Metrics): RequestTimes {
  const byRoute = new Map<Route, Map<string, readonly Durations[]>>();
  const seriesOf = (route: Route, method: string): readonly Durations[] => {
    const known = byRoute.get(route)?.get(method);
    // A client chooses the method, so only those of the route get a series.
    if (known !== undefined || !Object.hasOwn(route.methods, method)) return known ?? [];
    const series = [
      metrics.durations('api.http', { method, path: pathsOf(route).label }),
      ...(route.path === renewalPath ? [metrics.durations('session.renew')] : []),
    ];
    byRoute.set(route, (byRoute.get(route) ?? new Map<string, readonly Durations[]>()).set(method, series));
    return series;
  };
  return {
    wanted: () => metrics.isPushed || metrics.isScraped,
    add: (endpoint, method, ms) => {
      // A light agent forwards this request, and its gateway times it.
      if (endpoint.route.path === '') return;
      for (const durations of seriesOf(endpoint.route, method)) {
        durations.count += 1;
        durations.sumMs += ms;
      }
      if (metrics.isPushed) sampleRequest(metrics, endpoint, method, ms);
    },
  };
}

/** Sends collectors how long a request took, under the names of Consul since 1.9 and of those before 1.13. */
function sampleRequest(
  metrics: Metrics,
  { route, rest }: { readonly route: Route; readonly rest: string },
  method: string,
  tookMs: number,
): void {
  // All digits of a double would take a quarter of each packet.
  const ms = Math.round(tookMs * 1000) / 1000;
  const { label, dotted } = pathsOf(route);
  metrics.send('sample', 'api.http', ms, { method, path: label });
  metrics.send('sample', `http.${method}.${dotted}`, ms);
  if (route.path === renewalPath) metrics.send('sample', 'session.renew', ms);
  const query = serviceQueries[route.path];
  if (query !== undefined) metrics.send('counter', query, 1, { service: rest });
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
