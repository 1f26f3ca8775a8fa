import type { ApiRequest, Method, RouteResult } from '../wire/http.ts';
import type { Query } from '../wire/query.ts';
import type { EnterpriseParameters } from '../wire/read-options.ts';
import type { AgentRouteContext, RouteContext } from './context.ts';
import type { Guard } from '../acl/permissions.ts';
import type { Fresh } from '../wire/freshness.ts';
import type { ReadScope } from '../wire/read-scope.ts';

/** `fresh`: the result of the check of `Route.reads`. */
export type Handler<Context = RouteContext> = (
  request: ApiRequest,
  context: Context,
  fresh?: Fresh,
) => RouteResult;

/**
 * What an endpoint is about. A migration routes each family in its own way:
 *
 * - `own`: this gateway itself, its agent and its fleet;
 * - `locks`: sessions with their keys, for the UI;
 * - `snapshot`: a snapshot of the whole datacenter;
 * - `query`: prepared queries, which move with the catalog;
 * - `acl`: access control lists, which move last;
 * - `event`: user events, which reach the agents of both sides;
 * - `rest`: the datacenter as a whole, such as its leader.
 */
export type Family =
  | 'kv'
  | 'txn'
  | 'session'
  | 'catalog'
  | 'query'
  | 'own'
  | 'locks'
  | 'snapshot'
  | 'acl'
  | 'event'
  | 'rest';

/**
 * How an endpoint compares with Consul's. docs/compatibility.md is generated from this.
 *
 * - `same`: as in Consul.
 * - `differs`: works, with the difference that `note` names.
 * - `refused`: will never be supported.
 * - `later`: is not supported yet. The last two respond with a message that says so.
 */
export type RouteState = 'same' | 'differs' | 'refused' | 'later';

export interface Route<Context = RouteContext> {
  /** Exact (`/v1/txn`), or a prefix when it ends in a slash (`/v1/kv/`). */
  readonly path: string;
  readonly methods: Readonly<Partial<Record<Method, Handler<Context>>>>;
  /** If omitted: that of its section in table.ts. */
  readonly family?: Family;
  /**
   * The replicated data that a GET shows. The handler runs only once this gateway has had all data, and after the freshness
   * check. `null`: none. If omitted: as its section in table.ts says.
   */
  readonly reads?: ((request: ApiRequest) => readonly ReadScope[]) | null;
  /**
   * Consul's X-Consul-Index at this endpoint is an index of a Raft log: that of the datacenter that the request asks, or that of
   * any datacenter, since Consul may forward the request. If omitted: there is no index, or it is another kind of number. That of
   * `/v1/event/list` is a hash. It is set in table.ts.
   */
  readonly raftIndex?: 'asked-datacenter' | 'any-datacenter';
  /** The path ends with a node's name. A gateway writes its own node, so it can show that one before it has all data. */
  readonly showsOneNode?: true;
  /**
   * Which of Consul's common parameters are checked before the handler runs:
   * `read`: dc, ns, partition, stale, consistent, cached, max_stale, index, wait; `dc`: dc, ns, partition; `none`.
   */
  readonly common: 'read' | 'dc' | 'none';
  /** The field `Datacenter` of the body names the datacenter. `?dc=` wins over it, unless `common` is `none`. */
  readonly datacenterInBody?: true;
  /** What happens to the Enterprise parameters `ns` and `partition`. Default: refused. */
  readonly enterprise?: EnterpriseParameters;
  /** Whether Consul serves `?cached` from its agent's cache for this endpoint. The response then has the header X-Cache. */
  readonly cached?: boolean;
  /** Its statuses 429 and 503 tell the health of a service or of the servers. They are results, and no refusals. */
  readonly statusShowsHealth?: true;
  /** The permission without which the endpoint is refused. If omitted: its handler looks at permissions, or there are none to have. */
  readonly guard?: Guard<Context>;
  /** The agent's recovery token does for it (`acl.tokens.agent_recovery`), also while Consul is silent. */
  readonly takesRecoveryToken?: boolean;
  /** Serves everybody, also with a token that does not exist. */
  readonly ignoresToken?: boolean;
  /** The request's token is not even looked up, so trouble with ACLs cannot delay the response. The caller has no permissions. */
  readonly resolvesNoToken?: boolean;
  /** Largest allowed body in bytes. Default: that of the dispatcher. */
  readonly bodyBytesMax?: (context: Context) => number;
  /** The most values that the JSON of a body may have. Default: `jsonValuesMax`. `Infinity`: the body is not JSON. */
  readonly bodyValuesMax?: number;
  /** The key of Consul's configuration that sets this limit, for the message about larger bodies. */
  readonly bodySetting?: 'kv_max_value_size' | 'txn_max_req_len';
  /**
   * The response is small enough to be sent in one piece, for every query or for those that the function accepts. Such requests
   * may bypass Node's HTTP server, which is faster: see compat/http/plain/plain-connection.ts.
   */
  readonly short?: true | ((query: Query) => boolean);
  /** The route reads the body as a stream of any length. */
  readonly streamsBody?: boolean;
  /**
   * Browsers may use other methods than GET only from this gateway's own pages: see compat/http/request/browser-origin.ts.
   */
  readonly sameOriginOnly?: boolean;
  readonly state: RouteState;
  readonly note?: string;
}

/** Whether only Consul serves the endpoint. */
export function isUnserved({ state }: Pick<Route, 'state'>): boolean {
  return state === 'refused' || state === 'later';
}

export type AgentRoute = Route<AgentRouteContext>;
export type AgentHandler = Handler<AgentRouteContext>;
