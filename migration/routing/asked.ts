import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { ApiRequest, RouteResult } from '../../compat/wire/http.ts';

/** How a request is answered. Undefined: by this gateway's own route. */
export type Routed = RouteResult | ProxiedRequest | undefined;

export function isBlocking({ query }: ApiRequest): boolean {
  return query.has('index') && query.get('index') !== '0';
}

/** While a caller's rights cannot be told here, Consul answers what it decides. */
export function hasKnownRights({ caller }: ApiRequest): boolean {
  return caller.refusal?.status !== 500;
}
