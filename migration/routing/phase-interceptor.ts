// Routing of clients' requests during a migration.
//
// Promise: each request is served by the side that the phase of its data names, and a write goes only to the authoritative side
// first.
//
// Mechanism: the HTTP server asks `PhaseInterceptor` about every request. It picks a router by the endpoint's family: keys,
// catalog, prepared queries, sessions or datacenters. The router forwards the request to Consul, makes a dual write, or leaves it
// to the gateway's own route.
//
// Rules:
// P1. A write waits during a write pause, and is then routed again (write-admission.ts).
// P2. A request counts as under way until it is answered, so that a step can wait for those that were routed before it.
// P3. A transaction or tree deletion whose keys have different authoritative sides is refused.

import { isUnregistered } from '../locks/gateway-sessions.ts';
import { mayListOwnKeys, withoutOwnKeys } from './without-own-keys.ts';
import type { AnsweredRequest, Interceptor, ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { RouteContext } from '../../compat/routes/context.ts';
import { isOtherDatacenter } from '../../compat/routes/datacenter.ts';
import { renewed } from '../../compat/acl/rights.ts';
import type { Route } from '../../compat/routes/route.ts';
import { failure, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import {
  authorityOf,
  clientRules,
  isCompared,
  type MigrationKind,
  type PhaseRule,
} from '../../src/state/migration/phases.ts';
import { changedByRequest } from '../../compat/acl/revocations.ts';
import { tellAclChange } from '../acl/tell-acl-change.ts';
import { AclPause } from '../acl/acl-pause.ts';
import { ForwardedRenewals } from '../locks/forwarded-renewals.ts';
import type { SessionStrategy } from '../locks/session-pairs.ts';
import { isTrial, type PartContext } from '../ports/parts.ts';
import type { DualWriter } from '../dual-write/dual-writer.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { type Routed } from './routed-request.ts';
import { CatalogRouter } from './catalog-router.ts';
import { DatacenterRouter } from './datacenter-router.ts';
import { completeBackup } from './complete-backup.ts';
import { consulLocks } from './consul-locks.ts';
import { CatalogReads } from './catalog-reads.ts';
import { CopyAge } from './copy-age.ts';
import { KeyRouter } from './key-router.ts';
import { QueryRouter } from './query-router.ts';
import { replyOf } from './replies.ts';
import { autopilotPaths, worseHealth } from './autopilot-health.ts';
import { isFinished } from '../ports/is-over.ts';
import { SourcePass } from './source-pass.ts';
import { UnsupportedCalls } from './unsupported-calls.ts';
import { RequestsUnderWay } from './under-way.ts';
import { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import type { ReadOptions } from '../../compat/wire/read-options.ts';
import { GroupPeers } from './group-peers.ts';
import type { ResponseSink } from '../../compat/wire/response-counts.ts';
import { OtherDatacenters } from '../fleet/other-datacenters.ts';
import { AclsForSecondaries } from './acls-for-secondaries.ts';
import { GlobalAclWrites } from './global-acl-writes.ts';
import { isBehindSource } from '../consul/read/source-datacenters.ts';
import type { ConsulEvents } from '../hosts/consul-events.ts';
import { HostRouter } from './host-router.ts';

export interface PhaseInterceptorParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  /** Undefined: this gateway has no `migration.source`. */
  readonly dual: DualWriter | undefined;
  /** Routes `/v1/session/*`. Undefined: this gateway has no `migration.source`. */
  readonly sessions: SessionStrategy | undefined;
  readonly events?: ConsulEvents | undefined;
}

const notHeard =
  'No cluster leader: this gateway just started, and does not know the phases of the migration yet: try again';

const aclsInDoubt =
  'No cluster leader: this gateway does not know whether the ACLs were imported, because it cannot reach the owner of the root zone';

/** Says of each request which side answers it, by the phases of the rules. */
export class PhaseInterceptor implements Interceptor {
  readonly keys: KeyRouter;
  readonly copy: CopyAge;
  readonly aclPause: AclPause;
  readonly unsupported = new UnsupportedCalls();
  readonly #renewals: ForwardedRenewals;
  readonly #context: PartContext;
  readonly #parts: PhaseInterceptorParts;
  readonly #peers: GroupPeers;
  readonly #underWay = new RequestsUnderWay();
  readonly #source: SourcePass;
  readonly #catalog: CatalogRouter;
  readonly #queries: QueryRouter;
  readonly #hosts: HostRouter;
  readonly #datacenters: DatacenterRouter;
  readonly #others: OtherDatacenters;
  readonly #globalAcls: GlobalAclWrites;
  readonly #forSecondaries: AclsForSecondaries;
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
    this.#others = new OtherDatacenters(context);
    this.#globalAcls = new GlobalAclWrites(context, this.#others);
    this.#forSecondaries = new AclsForSecondaries(context, this.#others);
    this.aclPause = new AclPause(context.gateway, this.#globalAcls);
    this.#renewals = new ForwardedRenewals(context.gateway);
    const peers = (this.#peers = new GroupPeers(context));
    const copy = (this.copy = new CopyAge(context));
    copy.onChange(() => source.checkWaits());
    const shared = {
      ...parts,
      source,
      writes,
      underWay,
      peers,
      copy,
      reads: new CatalogReads(context, copy, peers),
    };
    this.keys = new KeyRouter(context, shared);
    this.#catalog = new CatalogRouter(context, shared);
    this.#datacenters = new DatacenterRouter(context, source);
    this.#hosts = new HostRouter(context, source, parts.events);
    this.#queries = new QueryRouter(context, shared);
  }

  start(): void {
    this.aclPause.start();
    this.#others.start();
    this.#peers.start();
    this.copy.start();
    this.keys.start();
    this.#stopSource = this.#source.start();
  }

  stop(): void {
    void this.aclPause.stop();
    this.#others.stop();
    this.#peers.stop();
    this.copy.stop();
    this.keys.stop();
    this.#stopSource();
  }

  /** Queries of clients that wait at Consul. */
  get waitingAtSource(): number {
    return this.#source.waiting;
  }

  /** How often clients used endpoints that Consul has and that are refused here. */
  get unsupportedEndpoints(): Readonly<Record<string, number>> {
    return this.unsupported.counts;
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
    return this.#source.decidesAny && this.#context.proxy !== undefined && path.startsWith('/v1/');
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
    if (catalog === undefined) return this.#source.decidesAny;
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
        gateway.clock.after(gateway.groupWaits().holdMs, end),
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
        ? this.#unlessLost(asked, () => this.#source.pass(asked))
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
        return this.#session(asked);
      case 'locks':
        return this.#parts.sessions && consulLocks(asked, this.#parts.sessions, this.#context);
      case 'snapshot':
        return this.#snapshot(asked);
      case 'acl':
        return this.#acl(asked);
      case 'event':
        return this.#hosts.event(asked);
      case 'rest':
        return this.#autopilot(asked) ?? this.#source.passUnruled(asked);
    }
  }

  #autopilot(asked: RoutedRequest): Routed {
    const { request, route } = asked;
    const { proxy } = this.#context;
    if (!autopilotPaths.has(route.path) || proxy === undefined || isFinished(this.#context)) return undefined;
    const own = this.#answer(asked, serveLocally(asked));
    return { kind: 'deferred', reply: worseHealth(request, proxy, own, this.#source.decidesAny) };
  }

  /** While the gateways are authoritative for all keys, they make a session while Consul is out. It cannot roll back, so a refusal of Consul stands. */
  #session(asked: RoutedRequest): Routed {
    const { sessions } = this.#parts;
    if (sessions === undefined) return this.#source.passUnruled(asked);
    const passed = sessions.intercept(asked.request);
    passed?.reply.then((reply) => this.#renewals.note(asked.request, reply)).catch(() => undefined);
    if (passed === undefined || asked.request.path !== '/v1/session/create') return passed;
    const ownsAllKeys = (): boolean =>
      clientRules(this.#context.phases.rules).every(
        ({ of, phase }) => of !== 'kv' || authorityOf(phase) === 'here',
      );
    const reply = passed.reply.then((each) =>
      each.status >= 500 && (each.isOwn === true || !isUnregistered(each)) && ownsAllKeys()
        ? this.#source.answerAfterWait(asked)
        : each,
    );
    return { ...passed, reply };
  }

  /** Consul serves ACL requests until the gateways have imported the ACLs, even if it owns no key any more. */
  #acl(asked: RoutedRequest): Routed {
    if (asked.context.acl?.isOn === true) {
      const reply = this.#forSecondaries.write(asked, () => this.#answer(asked, serveLocally(asked)));
      return reply && { kind: 'deferred', reply };
    }
    const acl = this.#context.phases.source?.acl;
    if (acl !== 'allow' && acl !== 'deny') return this.#source.passUnruled(asked);
    if (asked.request.method === 'GET') return this.#source.pass(asked);
    return this.#globalAcls.isFederated
      ? this.#unlessLost(asked, () => this.#aclWrite(asked))
      : this.#aclWrite(asked);
  }

  /** Holds or refuses a write of global ACLs that the primary datacenter's import would lack. */
  #unlessLost(asked: RoutedRequest, route: () => Routed): Routed {
    return { kind: 'deferred', reply: this.#globalAcls.forward(asked, () => this.#answer(asked, route())) };
  }

  #aclWrite(asked: RoutedRequest): Routed {
    const paused = asked.context.acl?.isOn === true ? Promise.resolve(true) : this.aclPause.wait();
    if (paused !== undefined) return { kind: 'deferred', reply: this.#afterAclPause(asked, paused) };
    const passed = this.#source.pass(asked);
    if (passed.kind !== 'proxied') return passed;
    const reply = this.aclPause.forwarded(passed.reply).then(async (response) => {
      const changed = response.status === 200 ? changedByRequest(asked.request) : undefined;
      if (changed !== undefined) await tellAclChange(this.#context.gateway, changed);
      return response;
    });
    // The request goes on when its client leaves. Consul might otherwise apply it after a pause has been confirmed.
    return { ...passed, reply, cancel: () => undefined };
  }

  /** The token is resolved again, because the gateways' own ACLs may be in force by then. */
  async #afterAclPause(asked: RoutedRequest, paused: Promise<boolean>): Promise<Reply> {
    if (!(await paused)) return failure(500, aclsInDoubt);
    return this.#answer({ ...asked, request: await renewed(asked.request) });
  }

  /** An archive is whole only where one side decides everything. */
  #snapshot(asked: RoutedRequest): Routed {
    const { phases, settings } = this.#context;
    // The backup jobs of a swapped server have not been changed, and reverse replication keeps Consul complete.
    const isConsulComplete =
      asked.context.acl?.isOn !== true && clientRules(phases.rules).every(({ phase }) => phase !== 'final');
    if (settings.server !== undefined && isConsulComplete && asked.request.method === 'GET') {
      const pass = (): ProxiedRequest | Reply => this.#source.pass(asked);
      return asked.request.query.has('stale')
        ? pass()
        : completeBackup(this.#context, asked.request.caller, pass);
    }
    const authorities = new Set(
      clientRules(this.#context.phases.rules).map(({ phase }) => authorityOf(phase)),
    );
    const ownsAcls =
      asked.context.acl?.isOn === true || (this.#context.phases.source?.acl ?? 'off') === 'off';
    if (authorities.size === 1 && authorities.has('here') && !ownsAcls && asked.request.method === 'GET') {
      return failure(
        409,
        'Consul still owns the ACLs, so the snapshot of a gateway would lack all tokens and policies. Until "grapevine migrate ' +
          'finish", save both: "consul snapshot save" at a Consul server, and "grapevine snapshot save" at a gateway',
      );
    }
    if (authorities.size === 1) return authorities.has('here') ? undefined : this.#source.passUnruled(asked);
    return failure(
      409,
      'Consul and the gateways each own a part of this datacenter, so neither side\'s snapshot is complete. "consul ' +
        'snapshot" at Consul saves its part, and "grapevine snapshot" at a gateway all that the gateways hold',
    );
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

  /** Answers a request. By default it is routed from the beginning. */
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
