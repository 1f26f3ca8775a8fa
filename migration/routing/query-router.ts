import { lookUp } from '../../compat/prepared-query/lookup.ts';
import { isNearExternalNode } from './near-own-node.ts';
import type { ProxiedReply, ProxiedRequest } from '../../compat/http/interceptor.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { renderDefinition } from '../../compat/prepared-query/definition.ts';
import type { ApiRequest, Reply, RouteResult } from '../../compat/wire/http.ts';
import { Kind } from '../../src/state/kinds.ts';
import { authorityOf, isDual } from '../../src/state/migration/phases.ts';
import { canonicalSessionId } from '../../src/state/sessions/id.ts';
import type { PartContext } from '../ports/parts.ts';
import { readSourceQueries } from '../consul/read/read-queries.ts';
import { goneQueryRecord, idOfCreated, queryRecord } from '../consul/rules/prepared-query.ts';
import { takeOverQueries } from '../reverse/catalog/take-over-queries.ts';
import { catalogTarget } from '../consul/rules/write-target.ts';
import { hasKnownPermissions, isBlocking, type Routed, isConsistent } from './routed-request.ts';
import type { RequestsUnderWay } from './under-way.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { relayInTime, storeRelayed } from './catalog-relay.ts';
import type { CatalogRouterParts } from './catalog-router.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';

/** How long a client waits for the other side, which may be across a WAN, to have its change. Replication brings it anyway. */
const otherSideMsMax = 3000;

export interface QueryRouterParts extends CatalogRouterParts {
  readonly underWay: RequestsUnderWay;
}

/**
 * Routes requests about prepared queries by the rule of the catalog, with which they move. Responses are not compared: instances come
 * in a random order.
 */
export class QueryRouter {
  readonly #context: PartContext;
  readonly #parts: QueryRouterParts;

  constructor(context: PartContext, parts: QueryRouterParts) {
    this.#context = context;
    this.#parts = parts;
  }

  route(asked: RoutedRequest): Routed {
    const { request } = asked;
    const { catalog } = this.#context.phases;
    const { pauses, source, writes, underWay, reads } = this.#parts;
    if (catalog === undefined) return source.passUnruled(asked);
    if (request.method !== 'GET') {
      return writes.admit(asked, {
        pause: pauses.pauseOf('catalog', ''),
        rules: [catalog],
        targets: [catalogTarget()],
        route: () => this.#write(asked),
      });
    }
    const isAtGateway = (): boolean => this.#isReadAtGateway(asked);
    if (isAtGateway()) return reads.checked(asked);
    const isExecution = /\/(execute|explain)$/.test(request.path);
    const passed = reads.forwarded(asked, [], isExecution ? undefined : isAtGateway);
    if (passed.kind !== 'proxied' || isBlocking(asked)) return passed;
    return { ...passed, reply: passed.reply.finally(underWay.begin([catalog])) };
  }

  #isReadAtGateway(asked: RoutedRequest): boolean {
    const { gateway, phases, proxy } = this.#context;
    const phase = phases.catalog?.phase ?? 'passthrough';
    // In the data of an old release, the catalog may be cut over without its queries. Consul serves them until `takeOverQueries`.
    if (phase !== 'final' && proxy !== undefined && gateway.view.tableIndex(Kind.preparedQuery) === 0)
      return false;
    if (authorityOf(phase) === 'here') return true;
    return (
      phases.catalog?.phase === 'local-reads' &&
      !isConsistent(asked) &&
      this.#parts.reads.serves(asked, phases.catalog) &&
      hasKnownPermissions(asked.request) &&
      !this.#isNearExternalNode(asked)
    );
  }

  #isNearExternalNode({ request }: RoutedRequest): boolean {
    const { view } = this.#context.gateway;
    if (!request.path.endsWith('/execute')) return false;
    const found = lookUp(view, request.rest.slice(0, -'/execute'.length));
    return isNearExternalNode(
      view,
      request.query.get('near') || (found.kind === 'found' ? found.query.service.near : ''),
    );
  }

  #write(asked: RoutedRequest): RouteResult | ProxiedRequest {
    const phase = this.#context.phases.catalog?.phase ?? 'passthrough';
    if (authorityOf(phase) === 'here') {
      const result = serveLocally(asked);
      return phase === 'cutover' && asked.request.method === 'POST' ? this.#create(asked, result) : result;
    }
    const passed = this.#parts.source.pass(asked);
    if (passed.kind !== 'proxied' || !isDual(phase)) return passed;
    const relayed = passed.reply.then(async (reply) => {
      if (reply.status === 200) await this.#relayInTime(asked.request, reply);
      return reply;
    });
    return { ...passed, reply: relayed };
  }

  /** Creates a query at Consul first, which chooses ids itself. So the query keeps its id in a rollback. */
  #create(asked: RoutedRequest, result: RouteResult): RouteResult {
    const { gateway } = this.#context;
    const consul = this.#context.consul?.forClient;
    if (result.kind !== 'write' || result.command.kind !== 'prepared-query-put' || consul === undefined) {
      return result;
    }
    const { query } = result.command;
    const body = renderDefinition({ ...query, id: '' }, { createIndex: 0, modifyIndex: 0 });
    const create = async (): Promise<Reply> => {
      const takenOver = takeOverQueries(gateway, consul).catch(() => undefined);
      await inTime(gateway.clock, otherSideMsMax, takenOver);
      const told = consul.ask({ method: 'POST', path: '/v1/query', body });
      const answer = await inTime(gateway.clock, otherSideMsMax, told);
      const id = answer?.kind === 'answer' && answer.status === 200 ? idOfCreated(answer.body) : undefined;
      const context = id === undefined ? asked.context : { ...asked.context, newId: () => id };
      const again = serveLocally({ ...asked, context });
      if (again.kind !== 'write') throw new Error(`a query that was valid is answered by ${again.kind}`);
      const reply = again.reply(await gateway.propose(again.command));
      if (reply.status !== 200 && id !== undefined) {
        await inTime(
          gateway.clock,
          otherSideMsMax,
          consul.ask({ method: 'DELETE', path: `/v1/query/${id}` }),
        );
      }
      return reply;
    };
    return { kind: 'deferred', reply: create() };
  }

  /** Stores a client's change at this gateway after Consul has accepted it. */
  async #relayInTime(request: ApiRequest, reply: ProxiedReply): Promise<void> {
    const isNew = request.method === 'POST' && reply.body instanceof Uint8Array;
    const given = isNew ? idOfCreated(reply.body) : request.rest;
    if (given === undefined || given === '') return;
    const relayed = this.#relay(canonicalSessionId(given));
    await this.#parts.peers.announce(await relayInTime(this.#context, relayed, otherSideMsMax));
  }

  async #relay(id: string): Promise<readonly MirrorRecord[] | undefined> {
    const { phases, consul } = this.#context;
    if (phases.source === undefined || consul === undefined) return undefined;
    const { queries, left, meta } = await readSourceQueries(consul.forClient);
    const found = queries.find(({ key }) => key === id);
    const isGone = found === undefined && !left.has(id) && meta.knownLeader && !meta.filtered;
    const record = found === undefined ? isGone && goneQueryRecord(id, meta.index ?? 0) : queryRecord(found);
    return record !== false && (await storeRelayed(this.#context, [record])) ? [record] : undefined;
  }
}
