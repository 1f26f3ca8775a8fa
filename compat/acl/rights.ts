import type { ServiceValue } from '../../src/state/values.ts';
import { callerWith, type Caller, type Resolution } from './access-control.ts';
import { authorizerOf, type Access } from './authorizer.ts';
import type { NamedResource, PlainResource } from './rules.ts';
import { failure, type ApiRequest, type Reply } from '../wire/http.ts';
import type { AgentRouteContext } from '../routes/context.ts';

/** The caller of a request, given what its token came to. */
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

/** A request that has waited, with the rights that its token has by now; the same object where nothing has changed. */
export function renewed(request: ApiRequest): ApiRequest | Promise<ApiRequest> {
  const now = request.callerNow?.() ?? request.caller;
  return now instanceof Promise
    ? now.then((caller) => withCaller(request, caller))
    : withCaller(request, now);
}

/** The request as if this caller had sent it. */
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
    header: (name) => request.header(name),
    callerNow: () => request.callerNow?.() ?? caller,
  };
}

/** What a caller is answered whatever it asks for; undefined: its token is as good as its rights. */
export function refusalOf({ refusal }: Caller): Reply | undefined {
  return refusal && failure(refusal.status, refusal.message);
}

/** Looks whether a caller may use an endpoint at all; the reply is the refusal. */
export type Guard<Context = AgentRouteContext> = (request: ApiRequest, context: Context) => Reply | undefined;

/** The refusal of a caller who lacks a right on something that has a name; undefined: it has the right. */
export function lacks(
  caller: Caller,
  resource: NamedResource,
  access: Access,
  name: string,
): Reply | undefined {
  return caller.rights.allows(resource, name, access) ? undefined : denied(caller, resource, access, name);
}

/** A node or service that a write changes, replaces or refers to. */
export type Written = readonly [resource: 'node' | 'service', name: string];

/** The refusal for the first of these that the caller may not write. */
export function lacksWrite(caller: Caller, all: readonly Written[]): Reply | undefined {
  const first = all.find(([resource, name]) => !caller.rights.allows(resource, name, 'write'));
  return first && denied(caller, first[0], 'write', first[1]);
}

/** A service and, for a proxy, its destination: the proxy is listed as an instance of that. */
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

/** In the newest Consul's words. Clients look for the first two. */
export function deniedText({ accessorId }: Caller, resource: string, access: string, name?: string): string {
  const right = `lacks permission '${resource}:${access}'${name === undefined ? '' : ` on ${JSON.stringify(name)}`}`;
  if (accessorId !== '') return `Permission denied: token with AccessorID '${accessorId}' ${right}`;
  return (
    `Permission denied: anonymous token ${right}. ` +
    'The anonymous token is used implicitly when a request does not specify a token.'
  );
}

/** `resource`: read for GET, write for all else. */
export function needs(resource: PlainResource): Guard {
  return ({ caller, method }) => {
    const access = method === 'GET' ? 'read' : 'write';
    return caller.rights.allowsPlain(resource, access) ? undefined : denied(caller, resource, access);
  };
}

/** `operator`: read for GET, write for all else. */
export const needsOperator: Guard = needs('operator');

/** A snapshot holds every token's secret: saving one takes as much as restoring it. */
export const needsAclWrite: Guard = ({ caller }) =>
  caller.rights.allowsPlain('acl', 'write') ? undefined : denied(caller, 'acl', 'write');

/** `agent` on this gateway's node: read for GET, write for all else. */
export const needsAgent: Guard = ({ caller, method }, { gateway }) =>
  lacks(caller, 'agent', method === 'GET' ? 'read' : 'write', gateway.nodeName);

/** What rights hide of one list. */
export class Visible {
  readonly #caller: Caller;
  #hides = false;

  constructor(caller: Caller) {
    this.#caller = caller;
  }

  sees(resource: NamedResource, name: string): boolean {
    const allowed = this.#caller.rights.allows(resource, name, 'read');
    if (!allowed) this.#hides = true;
    return allowed;
  }

  /** An instance of a service is shown to those who may see the service and its node. */
  seesInstance(service: string, node: string): boolean {
    return this.sees('service', service) && this.sees('node', node);
  }

  /** A check is its service's, or its node's where `service` is ''; both need the right to see the node. */
  seesCheck(service: string, node: string): boolean {
    return this.sees('node', node) && (service === '' || this.sees('service', service));
  }

  /** Tells a caller with a token that the list is not whole; the anonymous one is not told, as in the newest Consul. */
  get headers(): { readonly headers?: Readonly<Record<string, string>> } {
    if (!this.#hides || this.#caller.accessorId === '') return {};
    return { headers: { 'X-Consul-Results-Filtered-By-ACLs': 'true' } };
  }
}

/** Whether no node or service is hidden. The id of an instance or check does not tell its service, so only such a caller sees it. */
export function readsCatalog({ rights }: Caller): boolean {
  return rights.allowsEvery('node', 'read') && rights.allowsEvery('service', 'read');
}

/** Whether no key, node or service is hidden. */
export function readsEverything(caller: Caller): boolean {
  return caller.rights.allowsEvery('key', 'read') && readsCatalog(caller);
}
