import type { ProxiedRequest, ProxiedReply } from '../../compat/http/interceptor.ts';
import type { Reply } from '../../compat/wire/http.ts';
import { authorityOf, clientRules, isCompared, type PhaseRule } from '../../src/state/migration/phases.ts';
import { isTrial, type PartContext } from '../ports/parts.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { renewed } from '../../compat/acl/permissions.ts';
import type { Routed } from './routed-request.ts';
import { askedNear, nearOwnNode, withNodeFirst } from './near-own-node.ts';
import { noSource, ownReplyOf } from './replies.ts';
import { SourceReplyObserver } from './source-reply-observer.ts';
import type { RequestsUnderWay } from './under-way.ts';

/** Responds to a query that has waited at Consul, in place of this gateway's own route. Undefined: that route responds. */
type AfterWait = (asked: RoutedRequest) => Promise<ProxiedReply> | undefined;

/** Forwards requests of clients to Consul. */
export class SourcePass {
  readonly #context: PartContext;
  readonly #underWay: RequestsUnderWay;
  readonly #observer: SourceReplyObserver;
  /** Each function checks whether a blocking query that waits at Consul must now be served by this gateway. */
  readonly #waits = new Set<() => void>();
  #ownsAny = false;

  constructor(context: PartContext, underWay: RequestsUnderWay) {
    this.#context = context;
    this.#underWay = underWay;
    this.#observer = new SourceReplyObserver(context);
  }

  /** Returns a function that stops it. */
  start(): () => void {
    const { phases } = this.#context;
    const look = (): void => {
      this.#ownsAny = clientRules(phases.rules).some(({ phase }) => authorityOf(phase) === 'source');
      this.checkWaits();
    };
    look();
    return phases.onChange(look);
  }

  /** Serves the queries that wait at Consul, and that this gateway serves by now. */
  checkWaits(): void {
    for (const wait of [...this.#waits]) wait();
  }

  /** Whether Consul owns anything that is migrated. */
  get ownsAny(): boolean {
    return this.#ownsAny;
  }

  /** Queries of clients that wait at Consul. */
  get waiting(): number {
    return this.#waits.size;
  }

  /** Routes a request that no rule is about: Consul serves it for as long as it owns anything. */
  passUnruled(asked: RoutedRequest): Routed {
    return this.#ownsAny ? this.pass(asked) : undefined;
  }

  /**
   * `rules`: the phase rules of what the request reads. `isAtGateway`: whether this gateway serves such a request by now; a query that waits at
   * Consul is then served by this gateway.
   */
  pass(
    asked: RoutedRequest,
    rules: readonly PhaseRule[] = [],
    isAtGateway?: () => boolean,
    afterWait?: AfterWait,
  ): ProxiedRequest | Reply {
    return this.#pass(asked, rules, false, isAtGateway, afterWait);
  }

  /** For `CatalogReads`. The request does not wait, and the report does not count it yet, since the client may get another response. */
  passToCompare(asked: RoutedRequest, rule: PhaseRule): ProxiedRequest | Reply {
    return this.#pass(asked, [rule], true);
  }

  #pass(
    asked: RoutedRequest,
    rules: readonly PhaseRule[],
    isToCompare: boolean,
    isAtGateway?: () => boolean,
    afterWait?: AfterWait,
  ): ProxiedRequest | Reply {
    const { proxy, gateway } = this.#context;
    const { request } = asked;
    if (proxy === undefined) return noSource(`${request.method} ${request.path}`);
    const gone = new AbortController();
    const cancel = (): void => gone.abort();
    const plain = upstreamRequest(request, isToCompare ? 0 : proxy.highestIndexAt(request.path));
    const upstream = asked.route.statusShowsHealth ? ({ ...plain, statusShowsHealth: true } as const) : plain;
    const startedMs = gateway.clock.monoMs();
    const near = isTrial(this.#context) ? undefined : nearOwnNode(request, gateway);
    const passed =
      near === undefined
        ? proxy.pass(upstream, gone.signal)
        : proxy.pass(askedNear(upstream, near), gone.signal).then((reply) => withNodeFirst(reply, near));
    if (!isToCompare && request.method === 'GET' && rules.some(({ phase }) => isCompared(phase))) {
      this.#observer.follow(request, rules, startedMs, passed);
    }
    // A step does not wait for blocking queries, so they do not count as under way.
    const waits = upstream.blocksMs !== undefined;
    const reply =
      waits && isAtGateway !== undefined
        ? this.#untilGatewayServes(asked, passed, isAtGateway, cancel, afterWait)
        : passed.finally(this.#underWay.begin(waits ? [] : rules));
    return { kind: 'proxied', reply, cancel };
  }

  /** Serves a read at this gateway after it has waited at Consul. The token is resolved again, because minutes may have passed. */
  async answerAfterWait(asked: RoutedRequest, afterWait?: AfterWait): Promise<ProxiedReply> {
    const now = { ...asked, request: await renewed(asked.request) };
    return (
      afterWait?.({ ...now, options: { ...now.options, index: 0 } }) ?? ownReplyOf(now, this.#context.gateway)
    );
  }

  #untilGatewayServes(
    asked: RoutedRequest,
    passed: Promise<ProxiedReply>,
    isAtGateway: () => boolean,
    cancel: () => void,
    afterWait: AfterWait | undefined,
  ): Promise<ProxiedReply> {
    return new Promise((resolve, reject) => {
      const look = (): void => {
        if (!isAtGateway()) return;
        this.#waits.delete(look);
        resolve(this.answerAfterWait(asked, afterWait));
        cancel();
      };
      this.#waits.add(look);
      passed.then(resolve, reject).finally(() => this.#waits.delete(look));
    });
  }
}
