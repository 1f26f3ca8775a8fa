import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import { GoFields } from '../../compat/wire/go-json.ts';
import type { ApiRequest, Reply, RouteResult } from '../../compat/wire/http.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import { authorityOf, isDual, readerOf } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { readSourceNode } from '../consul/read/read-node.ts';
import { ownNodes } from '../consul/rules/gateway-nodes.ts';
import { catalogTarget } from '../dual-write/write-target.ts';
import { answerHere, type Asked } from '../../compat/routes/answer-here.ts';
import {
  aboutGatewayEntry,
  movesGatewayNode,
  readsGatewayNode,
  type GatewayEntryRequest,
} from './gateway-node-requests.ts';
import { hasKnownRights, type Routed } from './asked.ts';
import { recordsOf, removalsOf } from './node-records.ts';
import type { SourcePass } from './source-pass.ts';
import type { WriteAdmission } from './write-admission.ts';
import type { WritePauses } from './write-pauses.ts';
import { inTime } from '../../src/kernel/clock.ts';

/** The endpoints that change the catalog; others that are no GET change nothing that is migrated. */
const registration = /^\/v1\/catalog\/(register|deregister)$/;

/** How long the response to a registration waits until this gateway has stored it, milliseconds. Replication brings it anyway. */
const relayMsMax = 250;

/** Routes requests about nodes, services and checks: one rule is about all of them. */
export class CatalogRouter {
  readonly #context: PartContext;
  readonly #pauses: Pick<WritePauses, 'pauseOf'>;
  readonly #source: SourcePass;
  readonly #writes: WriteAdmission;

  constructor(
    context: PartContext,
    pauses: Pick<WritePauses, 'pauseOf'>,
    source: SourcePass,
    writes: WriteAdmission,
  ) {
    this.#context = context;
    this.#pauses = pauses;
    this.#source = source;
    this.#writes = writes;
  }

  route(asked: Asked): Routed {
    const { catalog } = this.#context.phases;
    const { request } = asked;
    if (request.method === 'GET') {
      if (hasKnownRights(request) && readsGatewayNode(asked, this.#context.gateway)) return undefined;
      if (catalog === undefined) return this.#source.passUnruled(asked);
      const isHere = (): boolean => this.#isHere(request);
      return isHere() ? undefined : this.#source.pass(asked, [catalog], isHere);
    }
    if (movesGatewayNode(asked, this.#context.gateway)) return undefined;
    const own = registration.test(request.path)
      ? aboutGatewayEntry(request, this.#context.gateway)
      : undefined;
    if (own !== undefined) return this.#gatewayEntry(asked, own);
    return this.#writes.admit(asked, {
      pause: this.#pauses.pauseOf('catalog', ''),
      rules: catalog === undefined ? [] : [catalog],
      targets: [catalogTarget],
      route: () => this.#write(asked) ?? answerHere(asked),
    });
  }

  /** Changes an entry of a gateway's agent here, and at Consul, where clients may read it next. */
  #gatewayEntry(asked: Asked, { here, atSource }: GatewayEntryRequest): RouteResult {
    const result = answerHere({ ...asked, request: here });
    const { gateway, proxy } = this.#context;
    if (result.kind !== 'write' || proxy === undefined || this.#isHere(here)) return result;
    const written = async (): Promise<Reply> => {
      const reply = result.reply(await gateway.propose(result.command));
      if (reply.status !== 200) return reply;
      // If it fails, reverse replication to Consul repeats it.
      const passed = proxy.pass(upstreamRequest(atSource, proxy.highWater), new AbortController().signal);
      await inTime(
        gateway.clock,
        relayMsMax,
        passed.catch(() => undefined),
      );
      return reply;
    };
    return { kind: 'deferred', reply: written() };
  }

  /** Whether this gateway answers the request by its own route. */
  #isHere(request: ApiRequest): boolean {
    const { method, path, query } = request;
    const phase = this.#context.phases.catalog?.phase ?? 'passthrough';
    if (authorityOf(phase) === 'here') return true;
    const isWrite = method === 'PUT' && registration.test(path);
    return readerOf(phase) === 'here' && !isWrite && !query.has('consistent') && hasKnownRights(request);
  }

  #write(asked: Asked): RouteResult | ProxiedRequest | undefined {
    const { phases } = this.#context;
    const { request } = asked;
    const { catalog } = phases;
    if (catalog === undefined) return this.#source.passUnruled(asked);
    if (this.#isHere(request)) return undefined;
    const passed = this.#source.pass(asked);
    if (passed.kind !== 'proxied' || !isDual(catalog.phase) || !registration.test(request.path))
      return passed;
    const relayed = passed.reply.then(async (reply) => {
      if (reply.status === 200) await this.#relayInTime(request);
      return reply;
    });
    return { ...passed, reply: relayed };
  }

  /**
   * Stores a client's registration at this gateway after Consul has accepted it. Never rejects, since the client's write has
   * succeeded.
   */
  async #relayInTime(request: ApiRequest): Promise<void> {
    const { gateway } = this.#context;
    const relayed = this.#relay(request).catch((error: unknown) =>
      gateway.log.warn(
        { why: String(error) },
        'a change of the catalog was not relayed: replication will copy it',
      ),
    );
    await inTime(gateway.clock, relayMsMax, relayed);
  }

  /** Stores here what Consul holds of the node that a request changed there. */
  async #relay(request: ApiRequest): Promise<void> {
    const { gateway, phases, consul } = this.#context;
    const parsed = decodeJsonBody(request.body);
    if (!parsed.ok || phases.source === undefined || consul === undefined) return;
    const fields = new GoFields(parsed.value, 'Request');
    const node = fields.string('Node');
    const gatewayNodes = ownNodes(gateway);
    if (node === '' || gatewayNodes.has(node.toLowerCase())) return;
    const found = await readSourceNode(consul.forClient, node);
    if (found === undefined) return;
    const removed = { node, serviceId: fields.string('ServiceID'), checkId: fields.string('CheckID') };
    const records = [
      ...recordsOf(node, found, { gatewayNodes }),
      ...(request.path.endsWith('/deregister') ? removalsOf(gateway.view, removed, found) : []),
    ];
    if (records.length === 0) return;
    const { id: source, timeline } = phases.source;
    await gateway.propose({ kind: 'mirror-apply', source, timeline, records, cursors: {} });
  }
}
