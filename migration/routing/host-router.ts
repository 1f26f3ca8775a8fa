import { needsOperator, refusalOf } from '../../compat/acl/permissions.ts';
import { agentsPath } from '../../compat/light/protocol.ts';
import { forwardedFailure, unreachable } from '../../compat/proxy/replies.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, jsonType, nodeHeader, type Reply } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { isKeptNode } from '../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import { ask } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { ConsulEvents } from '../hosts/consul-events.ts';
import { forceLeave } from '../hosts/force-leave.ts';
import { isOver } from '../ports/is-over.ts';
import { hasConsul, type PartContext } from '../ports/parts.ts';
import { noSource } from './replies.ts';
import type { Routed } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';
import { SharedAgent } from './shared-agent.ts';
import { followsConsul } from '../ports/swapped-server.ts';

/** The endpoints by which a gateway's own agent, or a light agent, changes its services and checks. */
const publishing = new RegExp(`^(/v1/agent/(service/|check/|maintenance|reload)|${agentsPath}heartbeat)`);

/** How long such a change may take before it is confirmed without Consul. A light agent calls 1.5 s slow. */
const exportMsMax = 1200;

const twoKeyrings = failure(
  409,
  "During a migration Consul and the gateways each have a keyring, and a light agent has neither. For Consul's keys, run " +
    '"consul keyring" at a Consul server. For those of the gateways, run "grapevine keyring" at a gateway',
);

/** Routes the requests to an agent that concern both sides of a migration: registrations, events, members and gossip keys. */
export class HostRouter {
  readonly #context: PartContext;
  readonly #source: SourcePass;
  readonly #shared: SharedAgent | undefined;
  readonly #events: ConsulEvents | undefined;

  constructor(context: PartContext, source: SourcePass, events: ConsulEvents | undefined) {
    this.#context = context;
    this.#source = source;
    this.#events = events;
    const { server } = context.settings;
    this.#shared = server && hasConsul(context) ? new SharedAgent(context, server, source) : undefined;
  }

  /** As `Interceptor.forwardsEvents`. */
  get forwardsEvents(): boolean {
    return this.#source.ownsAny && this.#events?.isDenied === true;
  }

  /** Routes the family `own`. */
  own(asked: RoutedRequest): Routed {
    const { request, route } = asked;
    const { phases } = this.#context;
    const shared = this.#shared?.route(asked);
    if (shared !== undefined) return shared;
    if (route.path === '/v1/operator/keyring')
      return request.header(nodeHeader) === undefined || isOver(phases) ? undefined : twoKeyrings;
    const phase = phases.catalog?.phase ?? 'passthrough';
    if (request.method !== 'PUT' || phase === 'final') return undefined;
    if (route.path === '/v1/agent/force-leave/') return this.#forceLeave(asked);
    return authorityOf(phase) === 'source' && publishing.test(route.path) ? this.#publish(asked) : undefined;
  }

  event(asked: RoutedRequest): Routed {
    const { proxy, settings } = this.#context;
    if (asked.request.method === 'GET')
      return this.forwardsEvents ? this.#source.pass(asked, [], () => !this.forwardsEvents) : undefined;
    // On a swapped server, Consul's agent runs the watches of events.
    const isForConsul = this.#source.ownsAny || followsConsul(settings.server?.state ?? 'final');
    if (proxy === undefined || !isForConsul) return this.#source.passUnruled(asked);
    const reply = proxy.passWhole(upstreamRequest(asked.request, Infinity)).then((answer): Reply => {
      if (answer.kind !== 'answer') return unreachable(answer.why);
      const body = answer.body.toString();
      if (answer.status !== 200) return forwardedFailure(answer.status, body);
      this.#events?.fired(body);
      return { kind: 'reply', status: 200, body, contentType: jsonType, isForwarded: true };
    });
    return { kind: 'deferred', reply };
  }

  /** The client may read its change at Consul next, so the response waits for the export. A failure of that is not the client's. */
  #publish(asked: RoutedRequest): Routed {
    const { gateway, copier } = this.#context;
    const [before, dueMs] = [gateway.ownHead(), gateway.clock.monoMs() + exportMsMax];
    const result = serveLocally(asked);
    if (result.kind !== 'deferred') return result;
    const reply = result.reply.then(async (response) => {
      const [head, waitMs] = [gateway.ownHead(), dueMs - gateway.clock.monoMs()];
      if (head.seq === before.seq || waitMs <= 0 || copier.nodeName === undefined) return response;
      await inTime(
        gateway.clock,
        waitMs,
        ask(gateway, copier.nodeName, calls.exportNow, { head, waitMs }),
      ).catch(() => undefined);
      return response;
    });
    return { ...result, reply };
  }

  #forceLeave(asked: RoutedRequest): Routed {
    const { request, context } = asked;
    const { view } = this.#context.gateway;
    const node = request.rest;
    const isGateway = [false, true].some((wan) =>
      context.agent.cluster.members(wan).some(({ name }) => name === node),
    );
    if (isGateway || (refusalOf(request.caller) ?? needsOperator(request, context))) return undefined;
    if (hasConsul(this.#context)) return { kind: 'deferred', reply: forceLeave(this.#context, asked) };
    return isKeptNode(view, node) && serfHealth(view, node)?.status === 'critical'
      ? noSource(`force-leave of ${node}`)
      : undefined;
  }
}
