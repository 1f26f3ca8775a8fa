import type { ServiceValue } from '../../src/state/values.ts';
import { callerWith, type Caller, type Resolution } from './access-control.ts';
import { authorizerOf, explicitPermissions, type Access } from './authorizer.ts';
import type { NamedResource, PlainResource } from './rules.ts';
import { failure, type ApiRequest, type Reply } from '../wire/http.ts';
import type { AgentRouteContext } from '../routes/context.ts';

/** Returns the caller for a token. A token that could not be resolved gets no permissions, and an error to respond with. */
export function callerOf(resolution: Resolution): Caller {
  if (resolution.kind === 'caller') return resolution.caller;
  const { kind, message } = resolution;
  const refusal =
    kind === 'refused'
      ? { status: 403 as const, message }
      : {
          status: 500 as const,
          message: `No cluster leader: ${resolution.standsAlone ? message : `the permissions of this token are not known (${message})`}`,
        };
  return { ...callerWith(authorizerOf([], 'deny'), ''), refusal };
}

/** Resolves a waiting request's token again, so that a revocation also applies to blocking queries. */
export function renewed(request: ApiRequest): ApiRequest | Promise<ApiRequest> {
  const now = request.callerNow?.() ?? request.caller;
  return now instanceof Promise
    ? now.then((caller) => withCaller(request, caller))
    : withCaller(request, now);
}

/** Returns the request with this caller, or the same object if permissions and error are unchanged. */
export function withCaller(request: ApiRequest, caller: Caller): ApiRequest {
  const isSame = caller.shares === request.caller.shares && caller.refusal === request.caller.refusal;
  if (caller === request.caller || isSame) return request;
  const { method, path, rest, query, body, remoteAddress, token } = request;
  return {
    method,
    path,
    rest,
    query,
    body,
    remoteAddress,
    token,
    caller,
    isInProcess: request.isInProcess === true,
    isAbandoned: request.isAbandoned,
    header: (name) => request.header(name),
    callerNow: () => request.callerNow?.() ?? caller,
  };
}

/** Returns the error for a token that could not be resolved, or undefined for a valid token. */
export function refusalOf({ refusal }: Caller): Reply | undefined {
  return refusal && failure(refusal.status, refusal.message);
}

/** Checks a permission before an endpoint runs. Returns the error response, or undefined to allow the request. */
export type Guard<Context = AgentRouteContext> = (request: ApiRequest, context: Context) => Reply | undefined;

/** Returns a 403 unless the caller has this access to the named resource, such as `write` on the key `app/a`. */
export function lacks(
  caller: Caller,
  resource: NamedResource,
  access: Access,
  name: string,
): Reply | undefined {
  return caller.permissions.allows(resource, name, access)
    ? undefined
    : denied(caller, resource, access, name);
}

/** A node or service that a write changes, replaces or refers to. */
export type Written = readonly [resource: 'node' | 'service', name: string];

/** Returns a 403 for the first node or service that the caller may not write, or undefined if it may write all. */
export function lacksWrite(caller: Caller, all: readonly Written[]): Reply | undefined {
  const first = all.find(([resource, name]) => !caller.permissions.allows(resource, name, 'write'));
  return first && denied(caller, first[0], 'write', first[1]);
}

/** The services that a registration writes: its own, and a proxy's destination, under which the proxy is also listed. */
export function servicesOf({ service, extra }: Pick<ServiceValue, 'service' | 'extra'>): readonly Written[] {
  const { Kind, Proxy } = JSON.parse(extra || '{}') as {
    Kind?: string;
    Proxy?: { DestinationServiceName?: string };
  };
  const names = Kind === 'connect-proxy' ? [service, Proxy?.DestinationServiceName ?? ''] : [service];
  return names.map((name) => ['service', name]);
}

export function denied(caller: Caller, resource: string, access: string, name?: string): Reply {
  return failure(403, deniedText(caller, resource, access, name));
}

/** The message of a 403, as current Consul words it. Clients match on "Permission denied". */
export function deniedText({ accessorId }: Caller, resource: string, access: string, name?: string): string {
  const right = `lacks permission '${resource}:${access}'${name === undefined ? '' : ` on ${JSON.stringify(name)}`}`;
  if (accessorId !== '') return `Permission denied: token with AccessorID '${accessorId}' ${right}`;
  return (
    `Permission denied: anonymous token ${right}. ` +
    'The anonymous token is used implicitly when a request does not specify a token.'
  );
}

/** Requires `read` on the resource for GET, and `write` for every other method. */
export function needs(resource: PlainResource): Guard {
  return ({ caller, method }) => {
    const access = method === 'GET' ? 'read' : 'write';
    return caller.permissions.allowsPlain(resource, access) ? undefined : denied(caller, resource, access);
  };
}

/** The caller as its rules alone make it. It is for what Consul does not give away, which `default_policy = "allow"` must not open. */
export function withoutDefault(caller: Caller): Caller {
  const permissions = explicitPermissions(caller.permissions);
  return permissions === caller.permissions
    ? caller
    : { ...caller, ...callerWith(permissions, caller.accessorId) };
}

/** Requires that an explicit rule satisfies the guard. */
export function needsRule<Context>(guard: Guard<Context>): Guard<Context> {
  return (request, context) => {
    const refusal = guard(request, context);
    if (refusal !== undefined) return refusal;
    const byRules = guard(withCaller(request, withoutDefault(request.caller)), context);
    if (typeof byRules?.body !== 'string') return byRules;
    const advice =
      'The policy "allow" does not open this endpoint: use a token with such a rule, or a management token.';
    return failure(403, `${byRules.body.replace(/\.$/, '')}. ${advice}`);
  };
}

/** Requires `operator:read` for GET, and `operator:write` for every other method. */
export const needsOperator: Guard = needs('operator');

/** Requires `acl:write` for every method. Even saving a snapshot needs it, since a snapshot has every token's secret. */
export const needsAclWrite: Guard = ({ caller }) =>
  caller.permissions.allowsPlain('acl', 'write') ? undefined : denied(caller, 'acl', 'write');

/** Requires `agent:read` on this gateway's node for GET, and `agent:write` for every other method. */
export const needsAgent: Guard = ({ caller, method }, { gateway }) =>
  lacks(caller, 'agent', method === 'GET' ? 'read' : 'write', gateway.nodeName);

/** Decides which entries of one list the caller may read, and records whether any was hidden. */
export class Visible {
  readonly #caller: Caller;
  #hides = false;

  constructor(caller: Caller) {
    this.#caller = caller;
  }

  sees(resource: NamedResource, name: string): boolean {
    const allowed = this.#caller.permissions.allows(resource, name, 'read');
    if (!allowed) this.#hides = true;
    return allowed;
  }

  /** A service instance requires `read` on both the service and its node. */
  seesInstance(service: string, node: string): boolean {
    return this.sees('service', service) && this.sees('node', node);
  }

  /** A check requires `read` on its node and on its service. `service` is '' for a node check. */
  seesCheck(service: string, node: string): boolean {
    return this.sees('node', node) && (service === '' || this.sees('service', service));
  }

  /** The header that marks a filtered list. As in current Consul, anonymous callers do not get it. */
  get headers(): { readonly headers?: Readonly<Record<string, string>> } {
    if (!this.#hides || this.#caller.accessorId === '') return {};
    return { headers: { 'X-Consul-Results-Filtered-By-ACLs': 'true' } };
  }
}

/** Whether the caller may read every node and service. Bare ids of instances and checks require this: their service is unknown. */
export function readsCatalog({ permissions }: Caller): boolean {
  return permissions.allowsEvery('node', 'read') && permissions.allowsEvery('service', 'read');
}

/** Whether the caller may read every key, node and service. */
export function readsEverything(caller: Caller): boolean {
  return caller.permissions.allowsEvery('key', 'read') && readsCatalog(caller);
}
