import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { ApiRequest, RouteResult } from '../../compat/wire/http.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { consulIndexMax } from '../consul/rules/consul-index.ts';

/** How a request is served. Undefined: by this gateway's own route. */
export type Routed = RouteResult | ProxiedRequest | undefined;

export function isBlocking({ options }: RoutedRequest): boolean {
  return options.index > 0;
}

/** Whether the request is a blocking query with an index that Consul has returned. */
export function hasConsulIndex({ options }: RoutedRequest): boolean {
  return options.index > 0 && options.index <= consulIndexMax;
}

/** Whether the read allows staleness: `?stale` or `?max_stale`. */
export function isStale({ options }: RoutedRequest): boolean {
  return options.consistency === 'stale';
}

export function isConsistent({ options }: RoutedRequest): boolean {
  return options.consistency === 'consistent';
}

/** Whether this gateway knows the caller's permissions. If not, Consul serves the requests for the data that it owns. */
export function hasKnownPermissions({ caller }: ApiRequest): boolean {
  return caller.refusal?.status !== 500;
}
