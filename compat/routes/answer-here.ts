import { failure, type ApiRequest, type RouteResult } from '../wire/http.ts';
import type { RouteContext } from './context.ts';
import { incompleteRefusal } from './readiness.ts';
import { refusalOf } from './rights.ts';
import type { Route } from './route.ts';

/** A request with the route that this gateway has for it. */
export interface Asked {
  readonly request: ApiRequest;
  readonly route: Route;
  readonly context: RouteContext;
}

/** What this gateway itself answers the caller: every request that it does not pass on goes through here. */
export function answerHere({ request, route, context }: Asked): RouteResult {
  const handler = route.methods[request.method];
  if (handler === undefined) return failure(405, `method ${request.method} not allowed`);
  if (route.takesRecoveryToken === true && request.caller.mayRecover === true)
    return handler(request, context);
  const refusal = route.ignoresToken === true ? undefined : refusalOf(request.caller);
  return (
    refusal ??
    route.guard?.(request, context) ??
    incompleteRefusal(request, context) ??
    handler(request, context)
  );
}
