import { isNearExternalNode } from './near-own-node.ts';
import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import { GoFields } from '../../compat/wire/go-json.ts';
import type { ApiRequest, Reply, RouteResult } from '../../compat/wire/http.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import { authorityOf, isDual, readerOf } from '../../src/state/migration/phases.ts';
import { mayEndDependents } from '../locks/session-dependents.ts';
import type { PartContext } from '../ports/parts.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { catalogTarget } from '../consul/rules/write-target.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { relayInTime, relayMsMax, relayNode, type WriteTimes } from './catalog-relay.ts';
import {
  aboutGatewayEntry,
  movesGatewayNode,
  readsGatewayNode,
  type GatewayEntryRequest,
} from './gateway-node-requests.ts';
import { hasKnownPermissions, type Routed, isConsistent } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';
import type { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import { inTime } from '../../src/kernel/clock.ts';
import type { CatalogReads } from './catalog-reads.ts';
import type { GroupPeers } from './group-peers.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';

/** The endpoints that change the catalog; others that are no GET change nothing that is migrated. */
const registration = /^\/v1\/catalog\/(register|deregister)$/;

export interface CatalogRouterParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  readonly source: SourcePass;
  readonly writes: WriteAdmission;
  readonly peers: GroupPeers;
  readonly reads: CatalogReads;
}

/** Routes requests about nodes, services and checks: one rule is about all of them. */
export class CatalogRouter {
  readonly #context: PartContext;
  readonly #parts: CatalogRouterParts;

  constructor(context: PartContext, parts: CatalogRouterParts) {
    this.#context = context;
    this.#parts = parts;
  }

  route(asked: RoutedRequest): Routed {
    const { catalog } = this.#context.phases;
    const { request } = asked;
    if (request.method === 'GET') {
      if (hasKnownPermissions(request) && readsGatewayNode(asked, this.#context.gateway)) return undefined;
      if (catalog === undefined) return this.#parts.source.passUnruled(asked);
      const { reads } = this.#parts;
      const isAtGateway = (): boolean => this.#isReadAtGateway(asked);
      return isAtGateway() ? reads.checked(asked) : reads.forwarded(asked, [catalog], isAtGateway);
    }
    if (movesGatewayNode(asked, this.#context.gateway)) return undefined;
    const own = registration.test(request.path)
      ? aboutGatewayEntry(request, this.#context.gateway)
      : undefined;
    if (own !== undefined) return this.#gatewayEntry(asked, own);
    return this.#parts.writes.admit(asked, {
      pause: this.#parts.pauses.pauseOf('catalog', ''),
      rules: catalog === undefined ? [] : [catalog],
      targets: [catalogTarget(this.#isAtGateway(asked) ? '' : nodeOf(request))],
      route: () => this.#write(asked) ?? serveLocally(asked),
    });
  }

  /** Changes an entry of a gateway's agent at this gateway, and at Consul, where clients may read it next. */
  #gatewayEntry(asked: RoutedRequest, { here, atSource, isShared }: GatewayEntryRequest): RouteResult {
    const result = serveLocally({ ...asked, request: here });
    const { gateway, proxy, phases } = this.#context;
    // Reverse replication leaves out the node of a swapped server.
    const isEnough = isShared ? phases.catalog?.phase === 'final' : this.#isAtGateway(asked);
    if (result.kind !== 'write' || proxy === undefined || isEnough) return result;
    const written = async (): Promise<Reply> => {
      const reply = result.reply(await gateway.propose(result.command));
      if (reply.status !== 200) return reply;
      // If it fails, reverse replication to Consul repeats it.
      const passed = proxy.pass(
        upstreamRequest(atSource, proxy.highestIndexAt(atSource.path)),
        new AbortController().signal,
      );
      await inTime(
        gateway.clock,
        relayMsMax,
        passed.catch(() => undefined),
      );
      return reply;
    };
    return { kind: 'deferred', reply: written() };
  }

  #isReadAtGateway(asked: RoutedRequest): boolean {
    const { catalog } = this.#context.phases;
    return (
      this.#isAtGateway(asked) &&
      (catalog?.phase !== 'local-reads' || this.#parts.reads.serves(asked, catalog))
    );
  }

  /** Whether the phase lets this gateway serve the request by its own route. */
  #isAtGateway(asked: RoutedRequest): boolean {
    const { request } = asked;
    const { method, path } = request;
    const phase = this.#context.phases.catalog?.phase ?? 'passthrough';
    if (authorityOf(phase) === 'here') return true;
    const isWrite = method === 'PUT' && (registration.test(path) || path === '/v1/coordinate/update');
    const near = path.startsWith('/v1/coordinate/node/') ? request.rest : request.query.get('near');
    return (
      readerOf(phase) === 'here' &&
      !isWrite &&
      !isNearExternalNode(this.#context.gateway.view, near) &&
      !isConsistent(asked) &&
      hasKnownPermissions(request)
    );
  }

  #write(asked: RoutedRequest): RouteResult | ProxiedRequest | undefined {
    const { gateway, phases } = this.#context;
    const { request } = asked;
    const { catalog } = phases;
    if (catalog === undefined) return this.#parts.source.passUnruled(asked);
    if (this.#isAtGateway(asked)) return undefined;
    const startedMs = gateway.clock.monoMs();
    const passed = this.#parts.source.pass(asked);
    if (passed.kind !== 'proxied' || !isDual(catalog.phase) || !registration.test(request.path))
      return passed;
    const relayed = passed.reply.then(async (reply) => {
      if (reply.status !== 200) return reply;
      const times = { startedMs, sourceMs: gateway.clock.monoMs() };
      const stored = await relayInTime(this.#context, this.#relay(request, times));
      const { peers } = this.#parts;
      if (!peers.isAnnouncing) return reply;
      const isRemoval = request.path.endsWith('/deregister');
      const isPart = stored && mayEndDependents(gateway.view, nodeOf(request), stored, isRemoval);
      await peers.announce(isPart === true ? undefined : stored);
      return reply;
    });
    return { ...passed, reply: relayed };
  }

  /** Stores at this gateway what Consul holds of the entries that a request changed at Consul. Undefined: it could not. */
  async #relay(request: ApiRequest, times: WriteTimes): Promise<readonly MirrorRecord[] | undefined> {
    const parsed = decodeJsonBody(request.body);
    if (!parsed.ok) return undefined;
    const fields = new GoFields(parsed.value, 'Request');
    const removed = { serviceId: fields.string('ServiceID'), checkId: fields.string('CheckID') };
    if (request.path.endsWith('/deregister'))
      return relayNode(this.#context, fields.string('Node'), { services: [], checks: [] }, [removed], times);
    const service = fields.object('Service', 'Service');
    const checks = [
      fields.object('Check', 'Check'),
      ...fields.array('Checks').map((each) => new GoFields(each, 'Check')),
    ];
    const written = {
      services: service === undefined ? [] : [service.string('ID') || service.string('Service')],
      checks: checks.flatMap((check) =>
        check === undefined ? [] : check.string('CheckID') || check.string('Name'),
      ),
    };
    return relayNode(this.#context, fields.string('Node'), written, [], times);
  }
}

function nodeOf({ path, body }: ApiRequest): string {
  const parsed = registration.test(path) ? decodeJsonBody(body) : undefined;
  return parsed?.ok === true ? new GoFields(parsed.value, 'Request').string('Node') : '';
}
