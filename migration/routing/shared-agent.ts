import { forwardedFailure, unreachable } from '../../compat/proxy/replies.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { meshPath } from '../../compat/routes/agent/refused.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, nodeHeader, type Reply } from '../../compat/wire/http.ts';
import { authorityOf, readerOf, type Phase } from '../../src/state/migration/phases.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { followsConsul, type SwappedServer } from '../ports/swapped-server.ts';
import type { Routed } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';
import { isSharedNode } from '../consul/rules/gateway-nodes.ts';

const ttlUpdate = /^\/v1\/agent\/check\/(pass|warn|fail|update)\//;
const registration = /^\/v1\/agent\/(service\/|check\/|maintenance)/;
const setting = /^\/v1\/agent\/(reload|token\/)/;

/**
 * Routes requests to the agent of a swapped server. Consul's agent and the gateway both run the machine's services and checks, under
 * one name. So a cutover, a rollback and an undo hand nothing over.
 */
export class SharedAgent {
  readonly #context: ConsulContext;
  readonly #server: SwappedServer;
  readonly #source: SourcePass;

  constructor(context: ConsulContext, server: SwappedServer, source: SourcePass) {
    this.#context = context;
    this.#server = server;
    this.#source = source;
  }

  /** Undefined: the request is routed as at any gateway. */
  route(asked: RoutedRequest): Routed {
    const { request, route } = asked;
    if (this.#isForConsulsGossip(asked) || this.#isForConsulsMesh(asked)) return this.#source.pass(asked);
    if (request.method !== 'PUT' || !(registration.test(route.path) || setting.test(route.path)))
      return undefined;
    if (!followsConsul(this.#server.state)) {
      // Consul's agent runs its watches until it is turned off. They must not see this machine's TTLs expire.
      if (this.#server.state === 'final' && ttlUpdate.test(route.path))
        void this.#context.proxy.passWhole(upstreamRequest(request, Infinity));
      return undefined;
    }
    const change = (): Promise<Reply> => this.#changeBoth(asked);
    return { kind: 'deferred', reply: ttlUpdate.test(route.path) ? change() : this.#server.changing(change) };
  }

  /** The site's scripts mean Consul's members and keys. A key that they install gets to every host, so it must not be the gateways'. */
  #isForConsulsGossip({ request, route: { path } }: RoutedRequest): boolean {
    const isAboutGossip =
      path === '/v1/operator/keyring' ||
      path === '/v1/agent/join/' ||
      (path === '/v1/agent/force-leave/' && isSharedNode(this.#context.gateway.view, request.rest)) ||
      (path === '/v1/agent/members' && authorityOf(this.#phase) === 'source');
    return (
      isAboutGossip &&
      followsConsul(this.#server.state) &&
      request.header('user-agent') !== 'Grapevine' &&
      request.header(nodeHeader) === undefined
    );
  }

  /** A leaf certificate comes with its private key, so only this machine's clients get it from this machine's Consul. */
  #isForConsulsMesh({ request, route, context }: RoutedRequest): boolean {
    return (
      route.path.startsWith(meshPath) &&
      authorityOf(this.#phase) === 'source' &&
      followsConsul(this.#server.state) &&
      context.isHostListener !== true &&
      request.header(nodeHeader) === undefined
    );
  }

  async #changeBoth(asked: RoutedRequest): Promise<Reply> {
    const answer = await this.#context.proxy.passWhole(upstreamRequest(asked.request, Infinity));
    if (answer.kind !== 'answer') return unreachable(answer.why);
    if (answer.status !== 200) return forwardedFailure(answer.status, answer.body.toString());
    const own = await ownReply(asked);
    // The next copy of Consul's files repairs a registration that has failed here, unless the gateway cannot run it.
    const isLost = setting.test(asked.route.path) || (own.status === 400 && readerOf(this.#phase) === 'here');
    return own.status === 200 || isLost ? own : { ...own, status: 200, body: '', isForwarded: true };
  }

  get #phase(): Phase {
    return this.#context.phases.catalog?.phase ?? 'passthrough';
  }
}

async function ownReply(asked: RoutedRequest): Promise<Reply> {
  const result = serveLocally(asked);
  if (result.kind === 'deferred') return result.reply;
  return result.kind === 'reply' ? result : failure(500, `unexpected result ${result.kind}`);
}
