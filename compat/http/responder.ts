import { unrestricted } from '../acl/access-control.ts';
import { serveLocally, scopesToCheck } from '../routes/serve-locally.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../routes/datacenter.ts';
import { consulBodyForms, unknownFieldRefusal } from '../routes/body-forms.ts';
import { rootZone } from '../routes/acl/common.ts';
import { renewed, withCaller } from '../acl/permissions.ts';
import type { Route } from '../routes/route.ts';
import { failure, type ApiRequest, type Read, type Reply, withQuery } from '../wire/http.ts';
import {
  enterpriseRefusal,
  parseReadOptions,
  type ReadOptions,
  defaultReadOptions,
} from '../wire/read-options.ts';
import { unansweredRead } from './response/consistency.ts';
import type { DispatcherOptions, ForwardRequest } from './dispatcher-options.ts';
import { limitWaitOnHalfClose, onHalfClose } from './listeners/half-close.ts';
import { cancelWhenAbandoned } from './request/abandoned-writes.ts';
import { abandoned } from '../../src/state/refusal.ts';
import { refusalReply } from '../wire/refusal-reply.ts';
import { aclsNotCurrent, needsCurrentAcls } from './request/needs-current-acls.ts';
import { ResultSender, type AfterWait } from './response/result-sender.ts';
import type { Fresh } from '../wire/freshness.ts';
import type { Exchange } from './exchange.ts';
import { countTxn } from '../incident/clients/count-request.ts';

/** How often the permissions behind an endless response are looked at. */
const streamCheckMs = 10_000;

/** Enough to ask the region twice, and far below the default lock-delay. */
const logoutWaitMs = 2000;

/** Chooses who serves a request whose caller is known: a copy, the migration, another datacenter, or the route at this gateway. */
export class Responder {
  readonly #options: DispatcherOptions;
  readonly #sender: ResultSender;

  constructor(options: DispatcherOptions, sender: ResultSender) {
    this.#options = options;
    this.#sender = sender;
  }

  respond(exchange: Exchange, route: Route, request: ApiRequest): void {
    let options: ReadOptions | undefined;
    if (route.common !== 'none') {
      const refusal = enterpriseRefusal(request, route.enterprise);
      if (refusal !== undefined) return this.#sender.reply(exchange, refusal);
    }
    const misspelt = unknownFieldRefusal(request, route, consulBodyForms);
    if (misspelt !== undefined) return this.#sender.reply(exchange, misspelt);
    if (route.common === 'read') {
      const parsed = parseReadOptions(request, this.#options.context.limits.waits);
      if (!parsed.ok) return this.#sender.reply(exchange, parsed.error);
      const { cached } = parsed.value;
      options = cached && route.cached !== true ? { ...parsed.value, cached: false } : parsed.value;
      if (options.index > 0 && request.query.has('dc') && this.#options.hasShared?.() === true)
        options = { ...options, mayBeForeign: true };
    }
    const limited = this.#options.overLimit?.(request);
    if (limited !== undefined) return this.#sender.reply(exchange, limited);
    // A read waits after its freshness check, whose refusal of a lock's holder must come first.
    if (request.method === 'GET' || !this.#doubtsAcls(route, request, options))
      return this.#dispatch(exchange, route, request, options);
    return this.#whenCurrent(exchange, request, (now) => this.#dispatch(exchange, route, now, options));
  }

  /** Evaluates a query again after its wait if its token has other permissions by now, or Consul serves it by now. */
  #afterWait(exchange: Exchange, route: Route, request: ApiRequest, options: ReadOptions): AfterWait {
    return (answer, end) => {
      const respond = (now: ApiRequest): void => {
        const unblocked = { ...options, index: 0 };
        if (this.#isRerouted(exchange, route, now, unblocked)) return undefined;
        if (now === request) return answer();
        const result = serveLocally({ request: now, route, context: this.#options.context });
        return this.#sender.send(exchange, result, unblocked);
      };
      if (end === 'no-wait') return respond(request);
      const asked = end === 'changed' ? this.#renewedAfterCut(route, request, options) : renewed(request);
      return this.#sender.after(exchange, asked, respond);
    };
  }

  /** Whether a request cannot be served by the permissions that this gateway knows, since it may have missed a revocation. */
  #doubtsAcls(route: Route, request: ApiRequest, options = defaultReadOptions): boolean {
    const { context } = this.#options;
    return context.acl?.isCurrent === false && needsCurrentAcls({ request, route, context, options });
  }

  /** Resolves the token again once this gateway has all revocations, or refuses the request. */
  #whenCurrent(exchange: Exchange, request: ApiRequest, work: (request: ApiRequest) => void): void {
    this.#sender.after(exchange, this.#options.context.acl?.untilCurrent() ?? true, (isCurrent) => {
      if (exchange.req.socket.destroyed) return;
      if (isCurrent) this.#sender.after(exchange, renewed(request), work);
      else this.#sender.reply(exchange, aclsNotCurrent);
    });
  }

  /**
   * As `renewed`, for a blocking query whose data has just arrived. When a cut heals, that may overtake a logout, which is in another
   * log. The query is served in any case after a short wait, since it may tell a holder that its lock is lost.
   */
  #renewedAfterCut(
    route: Route,
    request: ApiRequest,
    options = defaultReadOptions,
  ): ApiRequest | Promise<ApiRequest> {
    const { acl } = this.#options.context;
    if (acl?.isCurrent !== false || !this.#doubtsAcls(route, request, { ...options, index: 0 }))
      return renewed(request);
    return acl.untilCurrent(logoutWaitMs).then(() => renewed(request));
  }

  #dispatch(exchange: Exchange, route: Route, request: ApiRequest, options: ReadOptions | undefined): void {
    const { context, interceptor } = this.#options;
    if (request.isAbandoned?.() === true) return this.#sender.reply(exchange, refusalReply(abandoned));
    if (route.statusShowsHealth) exchange.res.statusShowsHealth = true;
    if (request.method !== 'GET') this.#options.onWrite?.({ request, route, context }, exchange.res);
    const copied = options && this.#options.fromCopy?.({ request, route, context, options });
    if (options && copied) return this.#sendCopied(exchange, route, request, copied, options);
    const forward = this.#forwarderOf(route, request);
    if (interceptor !== undefined && forward === undefined) {
      if (this.#isIntercepted(exchange, route, request, options)) return undefined;
      this.#sender.observers.begin(exchange.res, interceptor, request, route);
    }
    // The other datacenter checks a write itself. A read must be evaluated first: it may concern this agent alone.
    if (forward !== undefined && request.method !== 'GET') return this.#forward(exchange, request, forward);
    if (route.common !== 'none' && isOtherDatacenter(request, context)) {
      // A token may have other permissions in the other datacenter than in this one, and that datacenter looks at them.
      const asked = request.method === 'GET' ? withCaller(request, unrestricted) : request;
      const there = serveLocally({ request: asked, route, context });
      const isLocal = there.kind === 'reply' || (there.kind === 'read' && there.agentLocal === true);
      if (!isLocal) {
        if (forward !== undefined) {
          const onFailure =
            options && ((refusal: Reply) => this.#copiedOr(exchange, route, request, options, refusal));
          return this.#forward(exchange, request, forward, onFailure);
        }
        // Keys and snapshots are read without them.
        const isPlain = route.path === '/v1/kv/' || route.streamsBody === true;
        const isRead = request.method === 'GET' && route.common === 'read' && !isPlain;
        const headers = isRead ? unansweredRead : [];
        return this.#sender.reply(exchange, noPathToDatacenter, headers);
      }
      if (asked === request) return this.#sender.send(exchange, there, options);
    }
    return this.#serveWhenFresh(exchange, route, request, options, context.acl?.isCurrent === false);
  }

  /** `mayBeRevoked`: the token was resolved by ACLs that are not current. What the read catches up with may revoke it. */
  #serveWhenFresh(
    exchange: Exchange,
    route: Route,
    request: ApiRequest,
    options: ReadOptions | undefined,
    mayBeRevoked: boolean,
  ): void {
    const { context, interceptor } = this.#options;
    const readsAcls = mayBeRevoked && route.family === 'acl' && request.method === 'GET';
    const scopes = readsAcls ? [rootZone] : scopesToCheck({ request, route, context });
    if (scopes.length === 0) return this.#serveLocally(exchange, route, request, options);
    let hasWaited = false;
    const serve = (now: ApiRequest, fresh: Fresh): void => {
      // What a standby has caught up with may include a rollback.
      if (hasWaited && interceptor?.isIdle === false && this.#isIntercepted(exchange, route, now, options))
        return;
      this.#serveLocally(exchange, route, now, options, fresh);
    };
    this.#sender.whenFresh(exchange, scopes, options, (fresh) => {
      if (!mayBeRevoked) serve(request, fresh);
      else if (this.#doubtsAcls(route, request, options))
        this.#whenCurrent(exchange, request, (now) =>
          this.#serveWhenFresh(exchange, route, now, options, false),
        );
      else {
        const asked = hasWaited ? this.#renewedAfterCut(route, request, options) : renewed(request);
        this.#sender.after(exchange, asked, (now) => serve(now, fresh));
      }
    });
    hasWaited = true;
    return undefined;
  }

  /** Offers a request to the migration. Returns whether that responds in place of the route. */
  #isIntercepted(
    exchange: Exchange,
    route: Route,
    request: ApiRequest,
    options: ReadOptions | undefined,
  ): boolean {
    const { interceptor, context } = this.#options;
    const intercepted = interceptor?.intercept(request, route, context, options ?? defaultReadOptions);
    if (intercepted === undefined) return false;
    limitWaitOnHalfClose(exchange, request, intercepted);
    if (intercepted.kind === 'proxied' && request.isAbandoned !== undefined)
      cancelWhenAbandoned(exchange, request.isAbandoned, intercepted.cancel);
    if (intercepted.kind === 'proxied') this.#sender.sendProxied(exchange, intercepted);
    else this.#sender.send(exchange, intercepted, options);
    return true;
  }

  /** As `#isIntercepted`, for a blocking query that is about to return. */
  #isRerouted(exchange: Exchange, route: Route, request: ApiRequest, options: ReadOptions): boolean {
    if (this.#options.interceptor?.isIdle !== false) return false;
    return this.#isIntercepted(exchange, route, withQuery(request, 'index', undefined), options);
  }

  #serveLocally(
    exchange: Exchange,
    route: Route,
    request: ApiRequest,
    options: ReadOptions | undefined,
    fresh?: Fresh,
  ): void {
    const { context, interceptor } = this.#options;
    const result = serveLocally({ request, route, context }, fresh);
    // A migration decodes a transaction before this, and counts it then.
    if (
      result.kind === 'write' &&
      result.command.kind === 'txn' &&
      (interceptor?.isIdle ?? true) &&
      context.clientCounts
    )
      countTxn(context.clientCounts, request, result.command.ops);
    if (result.kind === 'read' && options !== undefined && options.index > 0) {
      return this.#sendBlocking(
        exchange,
        result,
        options,
        this.#afterWait(exchange, route, request, options),
        fresh,
      );
    }
    if (result.kind === 'stream') this.#endWithPermissions(exchange, route, request);
    limitWaitOnHalfClose(exchange, request, result);
    return this.#sender.send(exchange, result, options, fresh);
  }

  /** While a query waits, its token may lose permissions, and the copy may age or end. It is then dispatched anew. */
  #sendCopied(
    exchange: Exchange,
    route: Route,
    request: ApiRequest,
    copied: Read | Reply,
    options: ReadOptions,
  ): void {
    const stale: ReadOptions = { ...options, consistency: 'stale' };
    if (copied.kind === 'reply' || options.index <= 0) return this.#sender.send(exchange, copied, stale);
    const { fromCopy, context } = this.#options;
    return this.#sendBlocking(exchange, copied, stale, (answer, end) =>
      end === 'no-wait'
        ? answer()
        : this.#sender.after(exchange, renewed(request), (now) => {
            const again = fromCopy?.({ request: now, route, context, options });
            if (again?.kind === 'read' && again.key === copied.key) return answer();
            return this.respond(exchange, route, withQuery(now, 'index', undefined));
          }),
    );
  }

  /** After a forwarded read has failed. A copy that is too old while its home responds may serve now. */
  #copiedOr(
    exchange: Exchange,
    route: Route,
    request: ApiRequest,
    options: ReadOptions,
    refusal: Reply,
  ): void {
    const { fromCopy, context } = this.#options;
    this.#sender.after(exchange, renewed(request), (now) => {
      const copied = fromCopy?.({ request: now, route, context, options });
      if (copied === undefined) this.#sender.reply(exchange, refusal);
      else this.#sendCopied(exchange, route, now, copied, { ...options, index: 0 });
    });
  }

  #sendBlocking(
    exchange: Exchange,
    read: Read,
    options: ReadOptions,
    afterWait: AfterWait,
    fresh?: Fresh,
  ): void {
    let hasEnded = false;
    const endOnce: AfterWait = (answer, end) => {
      if (hasEnded) return;
      hasEnded = true;
      afterWait(answer, end);
    };
    onHalfClose(exchange, () => {
      if (!exchange.res.headersSent)
        endOnce(() => this.#sender.send(exchange, read, { ...options, index: 0 }), 'expired');
    });
    this.#sender.send(exchange, read, options, fresh, endOnce);
  }

  /** Ends an endless response once its token has lost the permission or is gone. */
  #endWithPermissions({ req, res }: Exchange, route: Route, request: ApiRequest): void {
    const look = async (): Promise<void> => {
      const now = await renewed(request);
      if (now === request) return;
      const result = serveLocally({ request: now, route, context: this.#options.context });
      if (result.kind !== 'stream') res.end();
    };
    const timer = setInterval(
      () => void look().catch((error: unknown) => this.#options.onDefect(error, req.url ?? '')),
      streamCheckMs,
    );
    res.once('close', () => clearInterval(timer));
  }

  /** How to forward the request to the datacenter that it names; undefined if it is for this one. */
  #forwarderOf(route: Route, request: ApiRequest): ForwardRequest | undefined {
    const { context, datacenterForwarder } = this.#options;
    // The agent's endpoints concern this agent, whatever `?dc=` says.
    const takesDatacenter = route.common !== 'none' || route.datacenterInBody === true;
    if (!takesDatacenter || request.path.startsWith('/v1/agent/')) return undefined;
    return isOtherDatacenter(request, context) ? datacenterForwarder?.(request.query.get('dc')) : undefined;
  }

  #forward(
    exchange: Exchange,
    request: ApiRequest,
    forward: ForwardRequest,
    onFailure = (refusal: Reply): void => this.#sender.reply(exchange, refusal),
  ): void {
    limitWaitOnHalfClose(exchange, request);
    const left = new AbortController();
    const cancel = (): void => left.abort('the client has left');
    exchange.res.once('close', () => exchange.res.writableFinished || cancel());
    if (request.isAbandoned !== undefined) cancelWhenAbandoned(exchange, request.isAbandoned, cancel);
    forward(request, left.signal).then(
      (reply) => this.#sender.reply(exchange, reply),
      (error: unknown) => {
        const why = error instanceof Error ? error.message : String(error);
        onFailure(failure(500, `rpc error: no answer from the other datacenter: ${why}`));
      },
    );
  }
}
