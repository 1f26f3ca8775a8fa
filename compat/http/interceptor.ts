import type { RouteContext } from '../routes/context.ts';
import type { Route } from '../routes/route.ts';
import type { ApiRequest, RouteResult } from '../wire/http.ts';
import type { ReadOptions } from '../wire/read-options.ts';
import type { ResponseSink } from '../wire/response-counts.ts';

/** A response of Consul that is sent to the client unchanged. */
export interface ProxiedReply {
  readonly status: number;
  /** Names and values, alternating, without the headers of the connection. */
  readonly headers: readonly string[];
  readonly body: Uint8Array | AsyncIterable<Uint8Array>;
  /** This gateway made it, in place of a response of Consul. */
  readonly isOwn?: true;
}

/**
 * A request that Consul serves. `reply` rejects only on defects: if Consul cannot be reached, that
 * is a reply with an error status.
 */
export interface ProxiedRequest {
  readonly kind: 'proxied';
  readonly reply: Promise<ProxiedReply>;
  /** Called when the client disconnects. */
  readonly cancel: () => void;
}

/** The longest response to a client that is kept for a shadow read. */
export const observedBytesMax = 512 * 1024;

/** How this gateway responded to a request. */
export interface AnsweredRequest {
  readonly status: number;
  readonly index: number | bigint;
  /** `null`: it is too long to be looked at. */
  readonly body: string | Uint8Array | null;
  /** Milliseconds from the dispatch of the request to the end of its response. */
  readonly tookMs: number;
}

/**
 * Decides during a migration which side serves a request. It is called between the checks of Consul's common parameters
 * and the route.
 */
export interface Interceptor {
  /** While true, this gateway serves every request itself, and nobody looks at the responses. Default: false. */
  readonly isIdle?: boolean;
  /** Whether Consul serves the default reads of this datacenter's catalog. Default: true, unless `isIdle`. */
  readonly forwardsCatalog?: boolean;
  /** Where responses to clients are counted; undefined while no report needs them. */
  responses(): ResponseSink | undefined;
  /** Delays a request that cannot be routed yet, for a limited time. Undefined: it need not wait. */
  untilRoutable?(route: Route): Promise<void> | undefined;
  /** Undefined: the route serves the request. */
  intercept(
    request: ApiRequest,
    route: Route,
    context: RouteContext,
    options: ReadOptions,
  ): RouteResult | ProxiedRequest | undefined;
  /** Whether `intercept` is also called for this path, which is no endpoint of a gateway. The route then has the path ''. */
  proxiesUnknownPath?(path: string): boolean;
  /** Whether Consul serves the list of events, because this gateway may not read them at Consul. */
  forwardsEvents?(): boolean;
  /** Whoever serves those paths checks their methods and tokens, so that is not done here. */
  readonly judgesRequests?: boolean;
  /** For those paths, as `Route.short`. */
  isShort?(path: string, rawQuery: string): boolean;
  /**
   * A function to call with the response that the route gives; undefined if nobody needs it. Called once, before the
   * route.
   */
  observerOf?(request: ApiRequest, route: Route): ((answered: AnsweredRequest) => void) | undefined;
}
