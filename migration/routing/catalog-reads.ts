// Reads of the catalog and of prepared queries in `local-reads`.
//
// Promise: a default read shows every change that was acknowledged by a server of this gateway's group, and nothing older than
// this gateway has shown before. It lacks at most `migration.limits.lag` of the changes that were made directly at Consul.
//
// Mechanism: the copy serves a default read, unless
// - it is too old (copy-age.ts). Consul then serves the read.
// - it is in doubt: another server of the group may have acknowledged a write (group-peers.ts), or this gateway has forwarded a
//   response of Consul that is newer than the copy's last proof, which includes the scan. The read is then forwarded, and compared
//   with the copy (same-answer.ts), so that the client keeps this gateway's index if both say the same. Identical reads share that
//   request. The outputs of checks change too often to be compared, so the copy first takes them from that response.

import { Readable } from 'node:stream';
import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import { headerOf, ownReply } from '../../compat/proxy/replies.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { Reply } from '../../compat/wire/http.ts';
import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { readKindOf } from '../report/shadow/answers/question.ts';
import { relayOutputs } from './catalog-relay.ts';
import type { CopyAge } from './copy-age.ts';
import type { GroupPeers } from './group-peers.ts';
import { ownReplyOf } from './replies.ts';
import { hasConsulIndex, isBlocking, isStale } from './routed-request.ts';
import { ownIfSame } from './same-answer.ts';
import { SharedRounds } from './shared-rounds.ts';
import type { SourcePass } from './source-pass.ts';
import { SourceReplyObserver } from './source-reply-observer.ts';
import type { WritePauses } from './write-pauses.ts';

type Pauses = Pick<WritePauses, 'pauseOf'>;

interface CatalogRead {
  readonly asked: RoutedRequest;
  readonly rule: PhaseRule;
}

export class CatalogReads {
  readonly #context: PartContext;
  readonly #copy: CopyAge;
  readonly #peers: GroupPeers;
  readonly #source: SourcePass;
  readonly #pauses: Pauses;
  readonly #observer: SourceReplyObserver;
  /** The comparisons that identical reads share, by `sharedNameOf`. */
  readonly #comparisons: SharedRounds<{ readonly of: CatalogRead; readonly reply: ProxiedReply }>;
  /** The highest index of Consul's catalog that clients have got through this gateway, and when they first got it. */
  #shown = { timeline: 0, index: 0, atMs: -Infinity };
  /** When a blocking query last got the response of Consul that its client already had, because the copy differed. */
  #repeatedMs = -Infinity;

  constructor(context: PartContext, copy: CopyAge, peers: GroupPeers, source: SourcePass, pauses: Pauses) {
    this.#pauses = pauses;
    this.#context = context;
    this.#copy = copy;
    this.#peers = peers;
    this.#source = source;
    this.#observer = new SourceReplyObserver(context);
    this.#comparisons = new SharedRounds(context.gateway.clock);
  }

  /** Whether the copy serves a read that is not `?consistent`, perhaps after `checked`. */
  serves(asked: RoutedRequest, rule: PhaseRule): boolean {
    if (isStale(asked)) return this.#copy.servesStale([rule], asked.options.maxStaleMs);
    if (!this.#copy.isCurrent([rule])) return false;
    // A query is checked when it returns, and one with Consul's index returns at once. If the copy differs, its client would ask in a
    // loop, so it waits at Consul. It does not always wait there for the scan, since the responses of Consul would renew the doubt.
    const mayDiffer =
      this.#copy.followedMs(rule) < this.#shown.atMs || this.#copy.completeMs(rule) < this.#repeatedMs;
    return !(hasConsulIndex(asked) && (mayDiffer || this.#peers.mayLackWrites));
  }

  /** Routes a read that the copy `serves`. Undefined: the copy is not in doubt. */
  checked(asked: RoutedRequest): ProxiedRequest | undefined {
    const rule = this.#context.phases.catalog;
    if (rule?.phase !== 'local-reads') return undefined;
    const waitsHere = isBlocking(asked) && !hasConsulIndex(asked);
    if (isStale(asked) || waitsHere || this.#context.proxy === undefined) return undefined;
    if (!this.#isBehindShown(rule) && !this.#peers.mayLackWrites) return undefined;
    const read = { asked: { ...asked, options: { ...asked.options, index: 0 } }, rule };
    // Other clients may share the request to Consul, so it goes on when this client leaves.
    return { kind: 'proxied', reply: this.#serve(read), cancel: () => undefined };
  }

  /** Routes a read that Consul serves. The parameters are those of `SourcePass.pass`. */
  forwarded(
    asked: RoutedRequest,
    rules: readonly PhaseRule[],
    isAtGateway?: () => boolean,
  ): ProxiedRequest | Reply {
    const passed = this.#source.pass(asked, rules, isAtGateway, (now) => this.checked(now)?.reply);
    if (passed.kind !== 'proxied') return passed;
    return { ...passed, reply: passed.reply.then((reply) => this.#note(reply)) };
  }

  #note(reply: ProxiedReply): ProxiedReply {
    const { gateway, phases } = this.#context;
    const index = reply.isOwn === true ? 0 : Number(headerOf(reply.headers, 'x-consul-index') ?? 0);
    const timeline = phases.source?.timeline ?? 0;
    // A response with a lower index shows only changes that Consul had at the earlier time.
    if (index > (timeline === this.#shown.timeline ? this.#shown.index : 0))
      this.#shown = { timeline, index, atMs: gateway.clock.monoMs() };
    return reply;
  }

  #isBehindShown(rule: PhaseRule): boolean {
    return this.#copy.completeMs(rule) < this.#shown.atMs;
  }

  async #serve(read: CatalogRead): Promise<ProxiedReply> {
    const { asked, rule } = read;
    if (!this.#isBehindShown(rule) && (await this.#peers.writesArrive()) && !this.#isBehindShown(rule))
      return ownReplyOf(asked, this.#context.gateway);
    const name = sharedNameOf(asked);
    if (name === undefined) return this.#compare(read);
    const { of, reply } = await this.#comparisons.join(name, async () => ({
      of: read,
      reply: await this.#compare(read),
    }));
    // A long body is a stream, which only one client can read.
    return of === read || reply.body instanceof Uint8Array ? reply : this.#compare(read);
  }

  async #compare({ asked, rule }: CatalogRead): Promise<ProxiedReply> {
    const { gateway, phases } = this.#context;
    const startedMs = gateway.clock.monoMs();
    const timeline = phases.source?.timeline;
    const passed = this.#source.passToCompare(asked, rule);
    if (passed.kind === 'reply') return ownReply(passed);
    const response = await passed.reply;
    // A server that has stalled may get a request before it gets the step. A denial stands, since the token may have lost a permission.
    if (response.status !== 403 && authorityOf(phases.catalog?.phase ?? 'passthrough') === 'here') {
      if (response.body instanceof Readable) response.body.destroy();
      return ownReplyOf(asked, gateway);
    }
    // Consul's response proves that an equal copy is fresh, so nobody else is asked.
    const proved: RoutedRequest = { ...asked, options: { ...asked.options, consistency: 'stale' } };
    // After a step or a restore, that response's indexes no longer tell which version is newer. In a write pause, the log must not grow.
    const isOutdated = (): boolean =>
      this.#pauses.pauseOf('catalog', '') !== undefined ||
      phases.catalog?.term !== rule.term ||
      phases.source?.timeline !== timeline;
    const own = await ownIfSame(gateway, asked.request, response, async (checks) =>
      (await relayOutputs(this.#context, checks, isOutdated)) ? ownReplyOf(proved, gateway) : undefined,
    );
    if (own !== undefined) return own;
    if (headerOf(response.headers, 'x-consul-index') === asked.request.query.get('index'))
      this.#repeatedMs = gateway.clock.monoMs();
    if (readKindOf(asked.request, gateway.datacenter) !== undefined)
      this.#observer.follow(asked.request, [rule], startedMs, passed.reply);
    return this.#note(response);
  }
}

/** Equal for reads that get the same response. Undefined: it is shuffled, or depends on where its client is. */
function sharedNameOf({ request, route }: RoutedRequest): string | undefined {
  if (route.family === 'query' || request.query.has('near')) return undefined;
  const headers = ['accept-encoding', 'cache-control'].map((name) => request.header(name));
  return JSON.stringify([request.token, request.path, request.query.raw, headers]);
}
