import type { Route } from '../routes/route.ts';
import type { Counter } from './metric-series.ts';
import type { Metrics } from './metrics.ts';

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

/** Sends collectors how long a request took, under the names of Consul since 1.9 and of those before 1.13. */
export function sampleRequest(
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
  if (route.path === '/v1/session/renew/') metrics.send('sample', 'session.renew', ms);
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
