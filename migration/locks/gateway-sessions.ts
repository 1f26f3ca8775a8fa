import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import { askingNode } from '../../compat/routes/asking-node.ts';
import { decodeSession, sessionTtlMs } from '../../compat/routes/session/decode.ts';
import { isJsonObject, renderJson } from '../../compat/wire/go-json.ts';
import { nodeHeader, textType, type ApiRequest } from '../../compat/wire/http.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import { ask } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { isKeptNode } from '../../src/state/catalog/attached-nodes.ts';
import { checkValue, getCheck, getNode } from '../../src/state/catalog/catalog.ts';
import { sessionCheckIds } from '../../src/state/sessions/health.ts';
import { sessionIdProblem } from '../../src/state/sessions/id.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import { upstreamRequest, without, type UpstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { gatewayNodePrefix } from '../consul/rules/gateway-names.ts';
import {
  gatewayHealthCheck,
  isConsulMember,
  isPrefixed,
  nameAtConsul,
  ownNodeName,
} from '../consul/rules/gateway-nodes.ts';
import { SourceEntries } from '../reverse/catalog/source-entries.ts';
import { otherOwner } from '../reverse/rules/kept-node.ts';
import { gatewayNode, lightAgentNode } from '../reverse/rules/wanted-nodes.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { SourceSessions } from './source-sessions.ts';
import { isUnrestricted } from '../../compat/acl/access-control.ts';

/** Consul's refusals of a session whose node or checks it does not have, or has with an outdated status. */
const unregistered = /Missing (node|check)|is in critical state/;

/** How long the creation of a session waits for its node to reach Consul. */
const exportMsMax = 5000;
const exportRetryMs = 100;

/** A session on a gateway's node, as Consul must be asked for it. */
interface GatewaySession {
  readonly nodeName: string;
  readonly body: Uint8Array;
  /**
   * Consul may put it on a server's node instead, because the client named neither a node nor a check of the agent. A host's
   * session also needs a TTL for that, or its locks would outlive the host.
   */
  readonly mayUseServer: boolean;
}

/**
 * Forwards requests about sessions to Consul, so that a session belongs to the node of the gateway or light agent that
 * the client asked, as it would to a Consul agent's.
 *
 * Consul knows the node NAME as `grapevine-NAME`. A token that is scoped to its host has permissions on NAME only. So each
 * request goes out with the client's token first. If Consul denies it, and the token has the permission on NAME, it goes out
 * again with the migration token. A host that has its own name at Consul needs none of that.
 */
export class GatewaySessions {
  readonly #context: ConsulContext;
  readonly #proxy: SourceProxy;
  readonly #sessions: SourceSessions;
  readonly #entries: SourceEntries;

  constructor(context: ConsulContext) {
    this.#context = context;
    this.#proxy = context.proxy;
    this.#sessions = new SourceSessions(context.consul.forClient);
    this.#entries = new SourceEntries(context, context.consul.forClient);
  }

  forward(request: ApiRequest, signal: AbortSignal): Promise<ProxiedReply> {
    const asked = upstreamRequest(request, this.#proxy.highestIndexAt(request.path));
    const [, action, name = ''] = /^\/v1\/session\/([a-z]+)\/?(.*)$/s.exec(request.path) ?? [];
    if (action === 'list') return this.#proxy.pass(asked, signal);
    // These replies are read here, so Consul must not compress them.
    const upstream = { ...asked, headers: { ...asked.headers, 'accept-encoding': 'identity' } };
    if (action === 'create') return this.#create(request, upstream, signal);
    if (action === 'node') return this.#ofNode(request, upstream, name, signal);
    if (sessionIdProblem(name) !== undefined) return this.#proxy.pass(upstream, signal);
    return this.#ofSession(request, upstream, name, signal);
  }

  async #create(request: ApiRequest, upstream: UpstreamRequest, signal: AbortSignal): Promise<ProxiedReply> {
    const session = this.#onGatewayNode(request);
    if (session === undefined) return this.#createOnOtherNode(request, upstream, signal);
    // Consul would put it on a server's node, and its locks would outlive the host.
    if (session === 'unattached') return refusal('Missing node registration');
    const renamed = { ...upstream, body: session.body };
    if (!isPrefixed(this.#context.gateway.view, session.nodeName))
      return this.#createOnOwnName(session.nodeName, renamed, signal);
    const attempt = async (): Promise<ProxiedReply> => {
      const reply = await this.#proxy.pass(renamed, signal);
      const isScoped = reply.status === 403 && allows(request, session.nodeName, 'write');
      return isScoped ? this.#proxy.pass(this.#withOwnToken(renamed), signal) : reply;
    };
    const reply = await this.#withNode(session.nodeName, attempt);
    const isRefused = reply.status === 403 || isUnregistered(reply);
    return isRefused && session.mayUseServer ? this.#proxy.pass(upstream, signal) : reply;
  }

  /** After the catalog's cutover, Consul gets an external node a moment after the gateways. A program may use it at once. */
  async #createOnOtherNode(
    request: ApiRequest,
    upstream: UpstreamRequest,
    signal: AbortSignal,
  ): Promise<ProxiedReply> {
    const { gateway, phases, copier } = this.#context;
    const dueMs = gateway.clock.monoMs() + exportMsMax;
    let reply = await this.#proxy.pass(upstream, signal);
    while (isUnregistered(reply) && phases.catalog?.phase === 'cutover' && copier.nodeName !== undefined) {
      const order = { head: gateway.ownHead(), waitMs: exportMsMax };
      await ask(gateway, copier.nodeName, calls.exportNow, order).catch(() => undefined);
      reply = await this.#proxy.pass(upstream, signal);
      if (!isUnregistered(reply) || !this.#wouldAccept(request) || gateway.clock.monoMs() >= dueMs) break;
      // Another gateway has written the node, and the copier has not received it yet.
      await gateway.clock.sleep(exportRetryMs);
    }
    return reply;
  }

  /** Whether the gateways' catalog has what the session needs. */
  #wouldAccept({ body }: ApiRequest): boolean {
    const { view } = this.#context.gateway;
    const decoded = decodeSession(body, { id: '', node: '', ttlMsMin: 1 });
    if (!decoded.ok || getNode(view, decoded.value.node) === undefined) return false;
    return sessionCheckIds(decoded.value).every((id) => {
      const check = getCheck(view, decoded.value.node, id);
      return check !== undefined && checkValue(check).status !== 'critical';
    });
  }

  /** The session must end with this host, so it never goes to a server's node, or to that of another host with this name. */
  async #createOnOwnName(
    nodeName: string,
    upstream: UpstreamRequest,
    signal: AbortSignal,
  ): Promise<ProxiedReply> {
    const { gateway, consul } = this.#context;
    const wanted = lightAgentNode(gateway.view, nodeName);
    const found = wanted && (await consul.forClient.reader.node(nodeName).catch(() => undefined));
    const why = wanted && found?.node && otherOwner(wanted, found);
    if (why) return refusal(`no session can be created on node ${JSON.stringify(nodeName)}: ${why}`);
    return this.#withNode(nodeName, () => this.#proxy.pass(upstream, signal));
  }

  #ofNode(
    request: ApiRequest,
    upstream: UpstreamRequest,
    node: string,
    signal: AbortSignal,
  ): Promise<ProxiedReply> {
    const nodeName = ownNodeName(node, this.#context.gateway);
    if (nodeName === undefined) return this.#proxy.pass(upstream, signal);
    const path = upstream.path.replace(
      /^[^?]*/,
      () => `/v1/session/node/${encodeURIComponent(nameAtConsul(this.#context.gateway.view, nodeName))}`,
    );
    const renamed = { ...upstream, path };
    return this.#proxy.pass(
      allows(request, nodeName, 'read') ? this.#withOwnToken(renamed) : renamed,
      signal,
    );
  }

  /** Renews, destroys or shows a session. Consul denies the first two with 403, and the last with an empty list. */
  async #ofSession(
    request: ApiRequest,
    upstream: UpstreamRequest,
    id: string,
    signal: AbortSignal,
  ): Promise<ProxiedReply> {
    const reply = await this.#proxy.pass(upstream, signal);
    const isRead = request.method === 'GET';
    const isDenied = isRead ? reply.status === 200 && !textOf(reply).includes('{') : reply.status === 403;
    if (!isDenied || !hasAcls(request)) return reply;
    const found = await this.#sessions.info(id);
    const node = found.kind === 'sessions' ? (found.sessions[0]?.node ?? '') : '';
    const nodeName = node.startsWith(gatewayNodePrefix)
      ? ownNodeName(node, this.#context.gateway)
      : undefined;
    if (nodeName === undefined || !allows(request, nodeName, isRead ? 'read' : 'write')) return reply;
    return this.#proxy.pass(this.#withOwnToken(upstream), signal);
  }

  /**
   * Undefined if the session is for another node, names checks that this gateway does not have, or is invalid. Consul then
   * handles the request unchanged. `unattached`: it is implicitly for a light agent that has no node yet.
   */
  #onGatewayNode(request: ApiRequest): GatewaySession | 'unattached' | undefined {
    const { gateway } = this.#context;
    const { body } = request;
    const decoded = decodeSession(body, {
      id: '',
      node: askingNode(request, { gateway }),
      ttlMsMin: 1,
    });
    if (!decoded.ok) return undefined;
    const parsed = body.length === 0 ? undefined : decodeJsonBody(body);
    const given = Object.entries(parsed?.ok === true && isJsonObject(parsed.value) ? parsed.value : {});
    const namesNode = given.some(([name, value]) => name.toLowerCase() === 'node' && value !== null);
    const nodeName = ownNodeName(decoded.value.node, gateway);
    const isOfHost = Boolean(request.header(nodeHeader));
    if (nodeName === undefined) return namesNode || !isOfHost ? undefined : 'unattached';
    const ownChecks = sessionCheckIds(decoded.value).filter((id) => !isMemberCheck(id));
    // A Consul agent may have the same node name. A check that this gateway does not know belongs to that agent.
    if (!ownChecks.every((id) => getCheck(gateway.view, nodeName, id) !== undefined)) return undefined;
    const { checks = [], nodeChecks } = decoded.value;
    const memberCheck = isConsulMember(gateway.view, nodeName) ? 'serfHealth' : gatewayHealthCheck;
    const ids = [
      ...new Set([...checks, ...(nodeChecks ?? [])].map((id) => (isMemberCheck(id) ? memberCheck : id))),
    ];
    const renamed = {
      ...Object.fromEntries(given.filter(([name]) => !/^(node|checks|nodechecks)$/i.test(name))),
      Node: nameAtConsul(gateway.view, nodeName),
      // Consul and the gateways both add `serfHealth` to a session by default.
      Checks: ids,
      NodeChecks: ids,
    };
    const outlivesHost = isOfHost && sessionTtlMs(decoded.value.ttl) === 0;
    const mayUseServer = ownChecks.length === 0 && !namesNode && !outlivesHost;
    return { nodeName, mayUseServer, body: Buffer.from(renderJson(renamed)) };
  }

  /** Creates a session, and first registers its node if Consul lacks it. The export of the catalog then keeps that node up to date. */
  async #withNode(nodeName: string, create: () => Promise<ProxiedReply>): Promise<ProxiedReply> {
    const reply = await create();
    if (!isUnregistered(reply)) return reply;
    const { gateway } = this.#context;
    const member = gateway.gateways().find((each) => each.nodeName === nodeName);
    const wanted =
      member === undefined ? lightAgentNode(gateway.view, nodeName) : gatewayNode(gateway.view, member);
    if (wanted === undefined) return reply;
    this.#entries.forget();
    let isAccepted: boolean;
    try {
      isAccepted = await this.#entries.registerNode(wanted);
    } catch (error) {
      gateway.log.warn(
        { why: String(error), node: wanted.name },
        'cannot register the node of a session at Consul',
      );
      return reply;
    }
    const again = await create();
    if (isAccepted || !isUnregistered(again) || !textOf(again).includes('Missing node')) return again;
    const remedy = isKeptNode(gateway.view, nodeName)
      ? "the host's placeholder is a live member of Consul"
      : 'the migration token has node:write on it';
    return refusal(
      `${textOf(again).trim()}: the node ${JSON.stringify(wanted.name)} cannot be registered at Consul. Check that ${remedy}`,
    );
  }

  #withOwnToken(upstream: UpstreamRequest): UpstreamRequest {
    const { authorization: _, ...headers } = upstream.headers;
    const path = upstream.path.replace(/\?(.*)$/s, (__, query: string) => `?${without(query, 'token')}`);
    return {
      ...upstream,
      path,
      headers: { ...headers, 'x-consul-token': this.#context.consul.token },
    };
  }
}

function refusal(text: string): ProxiedReply {
  return { status: 500, headers: ['content-type', textType], body: Buffer.from(text), isOwn: true };
}

function isMemberCheck(id: string): boolean {
  return ['serfhealth', gatewayHealthCheck].includes(id.toLowerCase());
}

/** False also where the gateway cannot tell the caller's permissions. The migration token is then never lent. */
function hasAcls({ caller }: ApiRequest): boolean {
  return !isUnrestricted(caller) && caller.refusal === undefined;
}

function allows(request: ApiRequest, nodeName: string, access: 'read' | 'write'): boolean {
  return hasAcls(request) && request.caller.permissions.allows('session', nodeName, access);
}

export function isUnregistered(reply: ProxiedReply): boolean {
  return reply.status === 500 && unregistered.test(textOf(reply));
}

/** The text of a short reply. A long reply is a stream, and never a refusal. */
function textOf({ body }: ProxiedReply): string {
  return body instanceof Uint8Array ? Buffer.from(body).toString('utf8') : '{';
}
