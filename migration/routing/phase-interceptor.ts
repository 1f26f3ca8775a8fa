// Routing of clients' requests during a migration.
//
// Promise: each request is served by the side that the phase of its data names, and a write goes only to the authoritative side
// first.
//
// Mechanism: the HTTP server asks `PhaseInterceptor` about every request. It picks a router by the endpoint's family: keys,
// catalog, prepared queries, sessions or datacenters. The router forwards the request to Consul, makes a dual write, or leaves it
// to the gateway's own route. The rules for ACLs, snapshots and autopilot are in the folders of those subjects.
//
// Rules:
// P1. A write waits during a write pause, and is then routed again (write-admission.ts).
// P2. A request counts as under way until it is answered, so that a step can wait for those that were routed before it.
// P3. A transaction or tree deletion whose keys have different authoritative sides is refused.

import { mayListOwnKeys, withoutOwnKeys } from './without-own-keys.ts';
import type { AnsweredRequest, Interceptor } from '../../compat/http/interceptor.ts';
import type { RouteContext } from '../../compat/routes/context.ts';
import { isOtherDatacenter } from '../../compat/routes/datacenter.ts';
import type { Route } from '../../compat/routes/route.ts';
import { failure, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import {
  authorityOf,
  isCompared,
  type MigrationKind,
  type PhaseRule,
} from '../../src/state/migration/phases.ts';
import type { SessionStrategy } from '../locks/session-pairs.ts';
import { isTrial, type PartContext } from '../ports/parts.ts';
import type { DualWriter } from '../dual-write/dual-writer.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { Routed } from './routed-request.ts';
import type { Sides } from './sides.ts';
import { CatalogRouter } from './catalog-router.ts';
import { DatacenterRouter } from './datacenter-router.ts';
import { CatalogReads } from './catalog-reads.ts';
import { CopyAge } from './copy-age.ts';
import { KeyRouter } from './key-router.ts';
import { QueryRouter } from './query-router.ts';
import { replyOf } from './replies.ts';
import { SourcePass } from './source-pass.ts';
import { UnsupportedCalls } from './unsupported-calls.ts';
import { RequestsUnderWay } from './under-way.ts';
import { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import type { ReadOptions } from '../../compat/wire/read-options.ts';
import { GroupPeers } from './group-peers.ts';
import type { ResponseSink } from '../../compat/wire/response-counts.ts';
import { isBehindSource } from '../consul/read/source-datacenters.ts';
import type { ConsulEvents } from '../hosts/consul-events.ts';
import type { AclRequests } from '../acl/acl-requests.ts';
import { routeAutopilot } from '../hosts/autopilot-health.ts';
import { routeSnapshot } from '../snapshots/snapshot-requests.ts';
import { SessionRouter } from './session-router.ts';
import { HostRouter } from './host-router.ts';

export interface PhaseInterceptorParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  /** Undefined: this gateway has no `migration.source`. */
  readonly dual: DualWriter | undefined;
  /** Routes `/v1/session/*`. Undefined: this gateway has no `migration.source`. */
  readonly sessions: SessionStrategy | undefined;
  readonly events?: ConsulEvents | undefined;
  readonly acls: AclRequests;
}

const notHeard =
  'No cluster leader: this gateway just started, and does not know the phases of the migration yet: try again';

/** Chooses the side that serves each request, by the phases of the rules. */
export class PhaseInterceptor implements Interceptor {
  readonly keys: KeyRouter;
  readonly copy: CopyAge;
  readonly unsupported = new UnsupportedCalls();
  readonly #context: PartContext;
  readonly #parts: PhaseInterceptorParts;
  readonly #peers: GroupPeers;
  readonly #underWay = new RequestsUnderWay();
  readonly #source: SourcePass;
  readonly #catalog: CatalogRouter;
  readonly #queries: QueryRouter;
  readonly #hosts: HostRouter;
  readonly #datacenters: DatacenterRouter;
  readonly #sessions: SessionRouter;
  readonly #sides: Sides;
  /** When a client last asked for data without a token, by the monotonic clock. */
  lastTokenlessMs = -Infinity;
  #stopSource = (): void => undefined;

  constructor(context: PartContext, parts: PhaseInterceptorParts) {
    this.#context = context;
    this.#parts = parts;
    const underWay = this.#underWay;
    const source = new SourcePass(context, underWay);
    const writes = new WriteAdmission(underWay, (asked) => this.#answer(asked));
    this.#source = source;
    this.#sides = { consul: source, respond: (asked, routed) => this.#answer(asked, routed) };
    const peers = (this.#peers = new GroupPeers(context));
    this.#sessions = new SessionRouter(context, source, peers, parts.sessions);
    const copy = (this.copy = new CopyAge(context));
    copy.onChange(() => source.checkWaits());
    const shared = {
      ...parts,
      source,
      writes,
      underWay,
      peers,
      copy,
      reads: new CatalogReads(context, copy, peers, source, parts.pauses),
    };
    this.keys = new KeyRouter(context, shared);
    this.#catalog = new CatalogRouter(context, shared);
    this.#datacenters = new DatacenterRouter(context, source);
    this.#hosts = new HostRouter(context, source, parts.events);
    this.#queries = new QueryRouter(context, shared);
  }

  start(): void {
    this.#peers.start();
    this.copy.start();
    this.keys.start();
    this.#stopSource = this.#source.start();
  }

  stop(): void {
    this.#peers.stop();
    this.copy.stop();
    this.keys.stop();
    this.#stopSource();
  }

  /** Queries of clients that wait at Consul. */
  get waitingAtSource(): number {
    return this.#source.waiting;
  }

  /** Requests, reads among them, that are under way and were routed before a rule was at this step. */
  older(of: MigrationKind, prefix: string, step: number): number {
    return this.#underWay.older(of, prefix, step);
  }

  readonly takeRecord = this.#underWay.takeRecord.bind(this.#underWay);

  /** Writes below a prefix, or of the catalog, that are not answered yet, or not done on both sides. */
  openWrites(of: MigrationKind, prefix: string): number {
    const unstored = of === 'kv' ? (this.#parts.dual?.unstoredBelow(prefix) ?? 0) : 0;
    return this.#underWay.writes(of, prefix) + unstored;
  }

  proxiesUnknownPath(path: string): boolean {
    return this.#source.ownsAny && this.#context.proxy !== undefined && path.startsWith('/v1/');
  }

  forwardsEvents(): boolean {
    return this.#hosts.forwardsEvents;
  }

  get isIdle(): boolean {
    const { phases } = this.#context;
    return phases.rules.length === 0 && phases.known;
  }

  get forwardsCatalog(): boolean {
    const { catalog } = this.#context.phases;
    if (catalog === undefined) return this.#source.ownsAny;
    return catalog.phase === 'local-reads'
      ? !this.copy.isCurrent([catalog])
      : authorityOf(catalog.phase) === 'source';
  }

  /** After a start, requests wait for the phases, as they wait for a leader at a Consul server that has restarted. */
  untilRoutable(route: Route): Promise<void> | undefined {
    const { phases, gateway } = this.#context;
    if (phases.known || route.family === 'own' || this.#isForAgentOfTrial(route)) return undefined;
    return new Promise((resolve) => {
      const stops = [
        gateway.clock.after(gateway.groupWaits().ownerWaitMs, end),
        phases.onChange(() => phases.known && end()),
      ];
      function end(): void {
        for (const stop of stops) stop();
        resolve();
      }
    });
  }

  intercept(request: ApiRequest, route: Route, context: RouteContext, options: ReadOptions): Routed {
    const asked = { request, route, context, options };
    const routed = this.#route(asked);
    this.unsupported.note(asked, routed, this.#context.gateway.nodeName);
    if (
      routed?.kind !== 'proxied' ||
      (route.family !== 'kv' && route.family !== 'txn') ||
      !mayListOwnKeys(request)
    )
      return routed;
    const reply = routed.reply.then((whole) => withoutOwnKeys(whole, request));
    return { ...routed, reply };
  }

  responses(): ResponseSink | undefined {
    return this.#context.evidence.responses();
  }

  /** A trial has no agent and no node of its own: clients get those of the Consul agent behind it. */
  #isForAgentOfTrial({ family, path }: Route): boolean {
    return (
      isTrial(this.#context) && family !== 'kv' && family !== 'txn' && !path.startsWith('/v1/grapevine/')
    );
  }

  #route(asked: RoutedRequest): Routed {
    const { request, route, context } = asked;
    const { phases } = this.#context;
    if (this.isIdle) return undefined;
    const { family = 'rest' } = route;
    if (this.#isForAgentOfTrial(route)) return this.#source.pass(asked, this.#rulesOfRead(request, route));
    if (family === 'own') return this.#hosts.own(asked);
    if (!phases.known) return failure(500, notHeard);
    if (request.token === '' && family !== 'rest' && family !== 'event')
      this.lastTokenlessMs = this.#context.gateway.clock.monoMs();
    if (route.path === '/v1/catalog/datacenters') return this.#datacenters.list(asked);
    if (isOtherDatacenter(request, context)) {
      const writesAcls = family === 'acl' && request.method !== 'GET';
      return writesAcls && isBehindSource(this.#context.gateway, request.query.get('dc'))
        ? this.#parts.acls.writeToOtherDatacenter(asked, this.#sides)
        : this.#datacenters.route(asked);
    }
    switch (family) {
      case 'kv':
        return request.method === 'GET' ? this.keys.read(asked) : this.keys.write(asked);
      case 'txn':
        return this.keys.txn(asked);
      case 'catalog':
        return this.#catalog.route(asked);
      case 'query':
        return this.#queries.route(asked);
      case 'session':
        return this.#sessions.route(asked);
      case 'locks':
        return this.#sessions.locks(asked);
      case 'snapshot':
        return routeSnapshot(this.#context, asked, this.#sides);
      case 'acl':
        return this.#parts.acls.route(asked, this.#sides);
      case 'event':
        return this.#hosts.event(asked);
      case 'rest':
        return routeAutopilot(this.#context, asked, this.#sides) ?? this.#source.passUnruled(asked);
    }
  }

  observerOf(request: ApiRequest, route: Route): ((answered: AnsweredRequest) => void) | undefined {
    const { evidence } = this.#context;
    const rules = this.#rulesOfRead(request, route);
    if (!rules.some(({ phase }) => isCompared(phase))) return undefined;
    if (!evidence.wants(request, rules)) return undefined;
    return ({ status, index, body, tookMs }) =>
      evidence.observed({
        request,
        answeredBy: 'here',
        status,
        body,
        tookMs,
        index: Number(index),
      });
  }

  #rulesOfRead(request: ApiRequest, route: Route): readonly PhaseRule[] {
    if (request.method !== 'GET') return [];
    const { family = 'rest' } = route;
    if (family === 'kv') return this.keys.rulesOfRead(request);
    const { catalog } = this.#context.phases;
    return family === 'catalog' && catalog !== undefined ? [catalog] : [];
  }

  /** Responds to a request. By default it is routed from the beginning. */
  async #answer(asked: RoutedRequest, route = this.#route(asked)): Promise<Reply> {
    const routed = route ?? serveLocally(asked);
    switch (routed.kind) {
      case 'reply':
        return routed;
      case 'deferred':
        return routed.reply;
      case 'proxied':
        return replyOf(await routed.reply);
      case 'write':
        return routed.reply(await this.#context.gateway.propose(routed.command));
      default:
        return failure(500, `unexpected result ${routed.kind}`);
    }
  }
}
