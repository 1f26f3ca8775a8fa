import { randomUUID } from 'node:crypto';
import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentPort } from '../../compat/agent/agent-port.ts';
import type { Metrics } from '../../compat/agent/metrics.ts';
import { countedRequests, timedRequests } from '../../compat/agent/request-metrics.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { EventLog } from '../../compat/events/event-log.ts';
import { Dispatcher } from '../../compat/http/dispatcher.ts';
import { HttpServer } from '../../compat/http/listeners/server.ts';
import { shownUrl } from '../../compat/http/records/shown-url.ts';
import { writeAccess } from '../../compat/http/request/write-access.ts';
import type { GatewayLink } from '../../compat/light/gateway-link.ts';
import type { AgentRouteContext, GatewayFacts, RouteContext } from '../../compat/routes/context.ts';
import type { LiveQueries } from '../../compat/watch/live-queries.ts';
import type { Logging } from '../../src/io/host/logging.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import { logDefect } from '../gateway/log-defect.ts';
import type { GatewayProxy } from '../../compat/host/gateway-proxy.ts';
import { forwarding, lightRoutes } from '../../compat/host/light-routes.ts';
import { translationHeader } from '../../compat/fleet/wan-answers.ts';
import { freshnessCheck } from '../../compat/fleet/before-read.ts';
import { RequestScheduler } from '../../compat/http/request/request-scheduler.ts';

export interface LightHttpParts {
  readonly config: AgentConfig;
  readonly gateway: GatewayFacts;
  readonly view: ReadView;
  readonly agent: Omit<AgentPort, 'fleet'>;
  readonly events: EventLog;
  readonly live: LiveQueries;
  readonly tokens: AgentTokens;
  readonly access: AccessControl;
  readonly link: GatewayLink;
  readonly proxy: GatewayProxy;
  readonly metrics: Metrics;
  readonly logging: Logging;
}

/** The HTTP API of a light agent; it listens nowhere yet. */
export function openLightHttp(parts: LightHttpParts): HttpServer {
  const { config, live, access, link, proxy, metrics, logging } = parts;
  const log = logging.log.child({ name: 'agent.http' });
  const routes = lightRoutes(link);
  const dispatcher = new Dispatcher({
    routes,
    // The type of `routes` allows them no more than `contextOf` returns. The dispatcher itself uses only what is there, or optional.
    context: contextOf(parts) as RouteContext,
    requestScheduler: new RequestScheduler(),
    live,
    interceptor: forwarding(proxy, link),
    propose: (_command, done) =>
      done({ kind: 'refused', status: 500, message: 'a light agent decides no writes' }),
    onRequest: countedRequests(metrics, routes),
    highestIndex: () => 0,
    hasPeers: () => false,
    access,
    random: Math.random,
    responseHeaders: {
      ...config.http.responseHeaders,
      ...(config.translateWanAddrs && { [translationHeader]: 'true' }),
    },
    blockEndpoints: config.http.blockEndpoints,
    mayWrite: writeAccess(config.http.allowWriteHttpFrom),
    onDefect: (error, path) => logDefect(log, 'in a route', error, { path: shownUrl(path) }),
  });
  return new HttpServer({
    dispatcher,
    pages: () => Promise.resolve((req, res) => dispatcher.handle(req, res)),
    connectionsPerClientMax: config.limits.httpConnsPerClientMax,
    headerBytesMax: config.http.headerBytesMax,
    onUnreadable: (error, from) => log.debug({ err: error, from }, 'Request cannot be read'),
    onRefusedHandshake: (reason) => log.warn({ reason }, 'TLS handshake of a client has failed'),
    requestLog: {
      wanted: () => log.isLevelEnabled('debug'),
      write: (facts) => log.debug(facts, 'Request finished'),
    },
    requestTimes: timedRequests(metrics),
  });
}

function contextOf({
  config,
  gateway,
  view,
  agent,
  events,
  tokens,
  link,
}: LightHttpParts): AgentRouteContext {
  return {
    view,
    gateway,
    limits: {
      kvValueBytesMax: config.limits.kvValueBytesMax,
      txnBytesMax: config.limits.txnBytesMax,
      txnOpsMax: 128,
      sessionTtlMsMin: config.sessionTtlMsMin,
      waits: { defaultMs: config.http.waitMsDefault, maxMs: config.http.waitMsMax },
    },
    fleetMs: Date.now,
    monoMs: () => performance.now(),
    newId: randomUUID,
    freshness: freshnessCheck({
      freshness: () => ({ knownLeader: link.gateway !== undefined, lastContactMs: 0 }),
    }),
    scheduler,
    events,
    agent,
    acl: { isOn: config.fleetAcl.enabled, agentTokens: tokens },
  };
}
