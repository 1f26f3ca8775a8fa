import { failure, type ApiRequest, type RouteResult } from '../wire/http.ts';
import { ownBodyForms, unknownFieldRefusal } from './body-forms.ts';
import type { RouteContext } from './context.ts';
import { incompleteRefusal } from './readiness.ts';
import { refusalOf } from '../acl/permissions.ts';
import type { Route } from './route.ts';
import type { Fresh } from '../wire/freshness.ts';
import type { ReadOptions } from '../wire/read-options.ts';
import type { ReadScope } from '../wire/read-scope.ts';
import type { AuthoredCommand } from '../../src/state/command.ts';
import { withAuthor } from '../incident/author.ts';

/** A request with the route that this gateway has for it. */
export interface RoutedRequest {
  readonly request: ApiRequest;
  readonly route: Route;
  readonly context: RouteContext;
  /** The defaults, if the route does not take these parameters. */
  readonly options: ReadOptions;
}

type Routed = Omit<RoutedRequest, 'options'>;

/** This gateway's own response to the caller: every request that it does not forward goes through here. */
export function serveLocally(asked: Routed, fresh?: Fresh): RouteResult {
  const { request, route, context } = asked;
  const handler = route.methods[request.method];
  if (handler === undefined) return failure(405, `method ${request.method} not allowed`);
  const result =
    localRefusal(asked) ??
    unknownFieldRefusal(request, route, ownBodyForms) ??
    handler(request, context, fresh);
  if (result.kind !== 'write') return result;
  const write = context.incidents?.keys === undefined ? result : withAuthor(result, request);
  const { isAbandoned } = request;
  if (isAbandoned === undefined) return write;
  const command: AuthoredCommand = { ...write.command, isAbandoned };
  return { ...write, command };
}

/** What must pass the freshness check before `serveLocally`. Nobody is asked for a request that is refused anyway. */
export function scopesToCheck(asked: Routed): readonly ReadScope[] {
  const { request, route } = asked;
  return request.method === 'GET' && route.reads && localRefusal(asked) === undefined
    ? route.reads(request)
    : [];
}

function localRefusal({ request, route, context }: Routed): RouteResult | undefined {
  if (route.takesRecoveryToken === true && request.caller.mayRecover === true) return undefined;
  const refusal = route.ignoresToken === true ? undefined : refusalOf(request.caller);
  return refusal ?? route.guard?.(request, context) ?? incompleteRefusal(request, route, context);
}
