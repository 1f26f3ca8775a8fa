// Reads in `local-reads` for which the copy may lack a write, for example because another server of the group is late.
//
// Promise: the client gets what Consul had when it asked, with this gateway's index if the copy says the same. Servers are late
// when their machines are full, so such reads get cheaper as more of them come.
//
// Mechanism: the first of these that applies serves the read.
// 1. The copy, if what it lacked arrives in a moment.
// 2. For a single key the copy, if Consul confirms its version. Concurrent reads of one token share that request.
// 3. The read is forwarded, and compared with the copy (same-answer.ts). Concurrent identical reads share the response.
//
// If Consul does not respond soon, the copy serves the read after its usual freshness check.

import { Readable } from 'node:stream';
import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import { ownReply } from '../../compat/proxy/replies.ts';
import { forwardedToken } from '../../compat/proxy/upstream-request.ts';
import { isListing } from '../../compat/routes/kv/kv.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { DeferredReply, Reply } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { Kind } from '../../src/state/kinds.ts';
import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import { txnOperationsMax } from '../consul/read/http-consul-reader.ts';
import { isDenied, txnBody, type IndexCheck } from '../consul/write/consul-txn.ts';
import type { PartContext } from '../ports/parts.ts';
import { readKindOf } from '../report/shadow/answers/question.ts';
import { ownReplyOf } from './replies.ts';
import type { Routed } from './routed-request.ts';
import { ownIfSame } from './same-answer.ts';
import { SharedRounds } from './shared-rounds.ts';
import { SourceReplyObserver } from './source-reply-observer.ts';
import type { RequestsUnderWay } from './under-way.ts';

/** How long Consul may take with a read that this gateway's copy could serve too. */
const preferredMsMax = 1000;

export interface DoubtedRead {
  readonly asked: RoutedRequest;
  readonly rules: readonly PhaseRule[];
  /** Sends the read to Consul. */
  readonly forward: () => ProxiedRequest | DeferredReply | Reply;
  /** Resolves with whether the copy has got what it lacked. */
  readonly isCaughtUp?: Promise<boolean>;
}

export class DoubtedReads {
  readonly #context: PartContext;
  readonly #underWay: RequestsUnderWay;
  readonly #observer: SourceReplyObserver;
  /** By token. The result has the versions that Consul has confirmed. */
  readonly #checks: SharedRounds<IndexCheck, readonly IndexCheck[]>;
  /** By request. */
  readonly #comparisons: SharedRounds<void, { readonly of: DoubtedRead; readonly reply: ProxiedReply }>;

  constructor(context: PartContext, underWay: RequestsUnderWay) {
    this.#context = context;
    this.#underWay = underWay;
    this.#observer = new SourceReplyObserver(context);
    this.#checks = new SharedRounds(context.gateway.clock, txnOperationsMax);
    this.#comparisons = new SharedRounds(context.gateway.clock);
  }

  route(read: DoubtedRead): Routed {
    if (this.#context.proxy === undefined) return undefined;
    // Other clients may share the request to Consul, so it goes on when this client leaves.
    return { kind: 'proxied', reply: this.#serve(read), cancel: () => undefined };
  }

  async #serve(read: DoubtedRead): Promise<ProxiedReply> {
    const { gateway } = this.#context;
    const { asked } = read;
    if ((await read.isCaughtUp) === true) return ownReplyOf(asked, gateway);
    const isConfirmed = await this.#isConfirmed(read);
    if (isConfirmed === undefined || this.#isCutOver(read)) return ownReplyOf(asked, gateway);
    if (isConfirmed) return this.#provedReply(asked);
    const name = sharedNameOf(asked);
    if (name === undefined) return this.#compare(read);
    const { of, reply } = await this.#comparisons.join(name, undefined, async () => ({
      of: read,
      reply: await this.#compare(read),
    }));
    // A long body is a stream, which only one client can read.
    return of === read || reply.body instanceof Uint8Array ? reply : this.#compare(read);
  }

  /** Whether the read is of one key, whose stored version is Consul's newest. Undefined: Consul is silent. */
  async #isConfirmed({ asked: { request, route }, rules }: DoubtedRead): Promise<boolean | undefined> {
    const { gateway, consul } = this.#context;
    const row =
      route.family === 'kv' && !isListing(request) ? gateway.view.get(Kind.kv, request.rest) : undefined;
    if (!row?.value || consul === undefined) return false;
    const [token, check] = [forwardedToken(request.token), { key: row.key, index: row.stamp }];
    const confirming = this.#checks.join(token, check, async (checks) => {
      const answer = await consul.forClient.txn(txnBody(checks, [], []), token);
      if (answer.kind !== 'answer' || answer.said.kind === 'other') return [];
      const errors = answer.said.kind === 'failed' ? answer.said.errors : [];
      // After a denied operation, Consul runs none of the others.
      if (errors.some(({ what, opIndex }) => isDenied(what) || opIndex < 0)) return [];
      return checks.filter((_, at) => !errors.some(({ opIndex }) => opIndex === at));
    });
    const confirmed = await inTime(gateway.clock, preferredMsMax, confirming).finally(
      this.#underWay.begin(rules),
    );
    return confirmed?.includes(check);
  }

  async #compare(read: DoubtedRead): Promise<ProxiedReply> {
    const { gateway } = this.#context;
    const { asked, rules } = read;
    const startedMs = gateway.clock.monoMs();
    const atConsul = read.forward();
    if (atConsul.kind === 'reply') return ownReplyOf(asked, gateway);
    const passed = atConsul.kind === 'proxied' ? atConsul.reply : atConsul.reply.then(ownReply);
    const response = await inTime(gateway.clock, preferredMsMax, passed);
    const isUsable = response !== undefined && response.status < 500 && response.status !== 429;
    // A denial stands: this gateway may not know yet that the token has lost a permission.
    if (isUsable && (response.status === 403 || !this.#isCutOver(read))) {
      const own = await ownIfSame(gateway, asked.request, response, () => this.#provedReply(asked));
      const isObserved =
        atConsul.kind === 'proxied' && readKindOf(asked.request, gateway.datacenter) !== undefined;
      if (own === undefined && isObserved) this.#observer.follow(asked.request, rules, startedMs, passed);
      return own ?? response;
    }
    if (response === undefined) atConsul.cancel?.();
    passed.then(({ body }) => body instanceof Readable && body.destroy()).catch(() => undefined);
    return ownReplyOf(asked, gateway);
  }

  /** Consul's response proves that an equal copy is fresh, so nobody else is asked. */
  #provedReply(asked: RoutedRequest): Promise<ProxiedReply> {
    return ownReplyOf(
      { ...asked, options: { ...asked.options, consistency: 'stale' } },
      this.#context.gateway,
    );
  }

  /** A server that has stalled may get a request before it gets the step. */
  #isCutOver({ rules }: DoubtedRead): boolean {
    const { phases } = this.#context;
    const isHere = ({ of, prefix }: PhaseRule): boolean =>
      authorityOf((of === 'kv' ? phases.ofKey(prefix) : phases.catalog)?.phase ?? 'passthrough') === 'here';
    return rules.length > 0 && rules.every(isHere);
  }
}

/** Equal for reads that get the same response. Undefined: it has a body, is shuffled, or depends on where its client is. */
function sharedNameOf({ request, route }: RoutedRequest): string | undefined {
  if (request.method !== 'GET' || route.family === 'query' || request.query.has('near')) return undefined;
  const headers = ['accept-encoding', 'cache-control'].map((name) => request.header(name));
  return JSON.stringify([request.token, request.path, request.query.raw, headers]);
}
