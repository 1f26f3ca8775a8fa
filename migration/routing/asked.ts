import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { ApiRequest, RouteResult } from '../../compat/wire/http.ts';

/** How a request is answered. Undefined: by this gateway's own route. */
export type Routed = RouteResult | ProxiedRequest | undefined;

export function isBlocking({ query }: ApiRequest): boolean {
  return query.has('index') && query.get('index') !== '0';
}

/** Whether this gateway knows the caller's permissions. If not, Consul serves the requests for the data that it owns. */
export function hasKnownRights({ caller }: ApiRequest): boolean {
  return caller.refusal?.status !== 500;
}
