import { nameProcess } from '../../src/io/host/process-name.ts';
import { agentTokens, type AgentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentOutcome } from '../../compat/agent/agent-port.ts';
import { hostFacts } from '../../compat/agent/host-description.ts';
import { CertificateExpiry } from '../../compat/agent/certificate-expiry.ts';
import { LocalAgent } from '../../compat/agent/local-agent.ts';
import { Watches } from '../../compat/agent/watches/watches.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { keysForRestart, reloaded } from '../../compat/config/reload.ts';
import type { DnsServer } from '../../compat/dns/dns-server.ts';
import { EventLog, eventsTopic } from '../../compat/events/event-log.ts';
import { eventTimeFile } from '../../compat/events/event-time-file.ts';
import { BodyStore } from '../../compat/http/response/body-store.ts';
import type { HttpServer } from '../../compat/http/listeners/server.ts';
import { GatewayLink, type Publication } from '../../compat/light/gateway-link.ts';
import { hostState } from '../../compat/light/host-state.ts';
import { LiveQueries } from '../../compat/watch/live-queries.ts';
import { systemPorts } from '../../compat/checks/runner-ports.ts';
import { Placeholder } from '../../migration/swap/placeholder.ts';
import { renewMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import { fatalDatabaseError } from '../../src/io/store/sqlite/errors.ts';
import { assert } from '../../src/kernel/assert.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { gatewayFacts } from '../gateway/gateway-facts.ts';
import type { GatewayOptions } from '../gateway/gateway-options.ts';
import type { RunningAgent } from '../gateway/gateway.ts';
import { listen, tlsOnReload } from '../gateway/listeners.ts';
import { logDefect } from '../gateway/log-defect.ts';
import { ownApi } from '../gateway/own-api.ts';
import { gatewayAccess } from '../../compat/host/gateway-access.ts';
import { GatewayClient, resolveSeed, seedNames } from '../../compat/host/gateway-client.ts';
import { GatewayProxy, type OwnAnswer } from '../../compat/host/gateway-proxy.ts';
import { HostStore } from '../../compat/host/host-store.ts';
import { openLightDns } from './light-dns.ts';
import { openLightHttp } from './light-http.ts';
import { openLightMetrics } from '../../compat/host/light-metrics.ts';
import { lightCluster, lightSelf } from '../../compat/host/light-self.ts';
import { remoteAliases } from '../../compat/host/remote-aliases.ts';
import { ownKeyProofs } from '../../compat/light/key-proofs.ts';
import { GatewayList } from '../../compat/light/gateway-list.ts';
import { LastRun } from '../../compat/agent/last-run.ts';
import type { EventReceiver } from '../../compat/events/user-event.ts';
import { unwritableFile } from '../../migration/swap/agent-paths.ts';

/** A light agent whose checks run. It publishes nothing before `attach`, and opens no port before `listen`. */
export interface LightAgent extends RunningAgent {
  readonly local: LocalAgent;
  readonly tokens: AgentTokens;
  readonly events: EventLog;
  attach(): void;
  /** Resolves after the next attempt to publish all that the agent has. */
  published(): Promise<Publication>;
  /** A GET at the gateway. Undefined: none responds. */
  get(path: string, token: string, signal?: AbortSignal): Promise<OwnAnswer | undefined>;
  /** Opens HTTP and DNS, and starts the watches. If it fails nothing stays open, and it may be called again. */
  listen(): Promise<void>;
}

/** Responses that are under way when a stop begins get this long. */
const stopGraceMs = 1000;
/** In an undo, Consul's agent starts only after that time, and the host's programs wait for it. */
const handOverGraceMs = 100;

export async function startLightAgent(
  options: GatewayOptions,
  placeholder = new Placeholder(options.config),
): Promise<RunningAgent> {
  // The pid file is written after the attachment. Starts that kept failing there would keep the host passing.
  const problem = unwritableFile('pid_file', options.config.pidFile);
  if (problem !== undefined) throw new StartupError(problem);
  const agent = await openLightAgent(options, placeholder);
  // The ports first: a second agent on this host must not replace the node of the first.
  try {
    await agent.listen();
    agent.attach();
  } catch (error) {
    await agent.stop(false);
    throw error;
  }
  return agent;
}

/** Composition root of a light agent: see docs/light-agents.md. */
export async function openLightAgent(options: GatewayOptions, placeholder: Placeholder): Promise<LightAgent> {
  const { logging } = options;
  const tokens = agentTokens(options.config);
  let config: AgentConfig = { ...options.config, acl: tokens.inSettings(options.config.acl) };
  const log = logging.log.child({ name: 'agent' });
  const nodeToken = (): string => tokens.get('agent') || tokens.get('default');
  const client = new GatewayClient(config.gatewayTls, seedNames(config.gateways), () => ({
    node: config.nodeName,
    token: nodeToken(),
    secret: store.kept('secret').get() ?? '',
  }));
  const store = new HostStore(config, log);
  const { plaintextProblem } = config;
  if (plaintextProblem !== undefined) {
    // A host that has attached before keeps serving its clients, and `grapevine status` names it.
    if (store.generation.get() === 0) {
      store.close();
      throw new StartupError(plaintextProblem);
    }
    log.warn(plaintextProblem);
  }
  const gateway = gatewayFacts(() => config, store.nodeId, options.version);
  let hasPorts = false;
  /** The heartbeat that publishes a change returns events from before it. So their filters see the services from before it too. */
  let publishedServices: EventReceiver['services'] = [];
  const link: GatewayLink = new GatewayLink({
    gateways: new GatewayList({
      seeds: () => config.gateways,
      pinned: config.given.grapevine?.region,
      resolve: resolveSeed,
      kept: store.kept('gateways'),
    }),
    secret: store.kept('secret'),
    keyProofs: {
      get: () => ownKeyProofs(config, store.kept('key-proofs').get()?.split(' ') ?? []),
      set: (proofs) => store.kept('key-proofs').set(proofs.join(' ')),
    },
    datacenter: config.datacenter,
    calls: client,
    state: () => hostState(local.published(), (name) => tokens.get(name)),
    token: nodeToken,
    violatesTls: plaintextProblem !== undefined,
    reconnect: config.reconnect,
    keptNode: placeholder,
    generation: store.generation,
    onEvent: (event) => {
      // Until a swap takes the ports, Consul's agent gives the events to the host's programs.
      if (hasPorts) events.receive({ ...event, payload: Buffer.from(event.payload, 'base64') });
      else events.witness(event.lTime);
    },
    onMoved: (move) => proxy.moved(move),
    ports: systemPorts,
    log,
  });
  const proxy = new GatewayProxy({
    client,
    link,
    nodeName: config.nodeName,
    settings: {
      ...config.limits,
      translateWanAddrs: config.translateWanAddrs,
      discoveryStaleMsMax: config.http.discoveryStaleMsMax,
    },
    usesCache: config.http.useCache,
    responseHeaders: config.http.responseHeaders,
  });
  let isStopped = false;
  const local: LocalAgent = new LocalAgent({
    gateway,
    view: store.view,
    propose: (command, done) => {
      assert(command.kind === 'local', 'a light agent writes only its own node');
      if (isStopped) return done({ kind: 'refused', status: 500, message: 'the agent is stopping' });
      try {
        const outcome = store.apply(command);
        // The agent finishes its change first. A registration is answered once publishing it was tried.
        const answer = (): void => {
          publishedServices = [...local.services().values()];
          done(outcome);
        };
        queueMicrotask(() => void link.changed().then(answer));
      } catch (error) {
        const message = fatalDatabaseError(error) ?? `the database failed: ${String(error)}`;
        options.onFatal(message);
        done({ kind: 'refused', status: 500, message });
      }
    },
    onCommit: () => () => undefined,
    config,
    coordinates: false,
    isClient: true,
    remoteAliases: remoteAliases(proxy, (node) => {
      const alias = local
        .published()
        .checks.find(({ registered }) => registered.definition.aliasNode === node);
      return alias?.registered.token || tokens.get('default');
    }),
    log,
  });
  const live = new LiveQueries({
    view: store.view,
    memoBytesMax: 1024 * 1024,
    pagesBytesMax: 0,
    scheduler,
    storeBody: new BodyStore({ directory: config.dataDir ?? '' }).store,
    onDefect: (error) => logDefect(log, 'in a read', error),
  });
  const events = new EventLog({
    keptTime: eventTimeFile(config, log),
    here: () => ({ nodeName: gateway.nodeName, services: publishedServices }),
    onChange: () => live.touch([eventsTopic]),
  });
  const { metrics, stop: stopMetrics } = openLightMetrics(() => config, link, log);
  const certificates = new CertificateExpiry(config, metrics, log, Date.now);
  const access = gatewayAccess(config, proxy, link);
  let serving:
    | { readonly http: HttpServer; readonly dns: DnsServer | undefined; readonly watches: Watches }
    | undefined;

  const reload = async (): Promise<AgentOutcome> => {
    const before = config;
    const failed = (message: string): AgentOutcome => {
      config = before;
      log.error(`reload failed, the running configuration stays: ${message}`);
      return { kind: 'refused', status: 500, message };
    };
    const loaded = await loadAgentConfig(config.loadOptions);
    if (!loaded.ok) return failed(renderProblems(loaded.error.problems));
    const next = { ...reloaded(before, loaded.value), given: loaded.value.given };
    if (plaintextProblem === undefined && loaded.value.plaintextProblem !== undefined)
      return failed(loaded.value.plaintextProblem);
    const tls = await tlsOnReload(next);
    if (!tls.ok) return failed(tls.error);
    try {
      client.renewTls(next.gatewayTls, seedNames(next.gateways));
    } catch (error) {
      return failed((error as Error).message);
    }
    config = next;
    const outcome = await local.reload(next, () => tokens.reload(loaded.value));
    if (outcome.kind === 'refused') return failed(outcome.message);
    if (next.gateways.join() !== before.gateways.join()) link.rechoose();
    // Tokens may be all that has changed.
    await link.changed();
    logging.level = next.log.level;
    renewMachineAuthorities();
    certificates.read(next);
    if (serving !== undefined) {
      serving.dns?.reconfigure(next.dns);
      serving.http.connectionsPerClientMax = next.limits.httpConnsPerClientMax;
      if (tls.value !== undefined) await serving.http.renewTls(tls.value);
      serving.watches.replace(next.watches);
    }
    const waiting = keysForRestart(options.config.given, loaded.value.given, loaded.value.ignoredKeys);
    if (waiting.length > 0)
      log.warn({ keys: waiting.join(', ') }, 'these configuration keys take effect only after a restart');
    log.info('configuration reloaded');
    return outcome;
  };

  let onLeft = (): void => undefined;
  const left = new Promise<void>((resolve) => (onLeft = resolve));
  let isToldToLeave = false;
  const leave = (): Promise<void> => {
    isToldToLeave = true;
    options.onLeave();
    return left;
  };
  const agent = {
    local,
    cluster: lightCluster(gateway),
    control: { leave, reload },
    logs: logging,
    metrics,
    host: hostFacts(config.dataDir ?? '/'),
    self: lightSelf(
      () => config,
      gateway,
      local,
      link,
      () => store.unsaved,
    ),
  };
  const lastRun = new LastRun(config);
  let isAttaching = false;
  const stop = async (leaving: boolean): Promise<void> => {
    serving?.watches.stop();
    const isRemoved = await link.stop(leaving, isToldToLeave);
    if (isRemoved) store.kept('secret').set('');
    if (leaving && isAttaching && !isRemoved)
      log.warn(
        'this node was not removed, for lack of a gateway or of node:write. It turns critical until the agent starts again; ' +
          '`grapevine force-leave` removes it',
      );
    const { isHandingOver } = placeholder;
    const placeholderLeft =
      leaving && isAttaching && !isHandingOver ? placeholder.leave() : placeholder.release();
    onLeft();
    stopMetrics();
    await serving?.dns?.close();
    await local.stop();
    await lastRun.stop(leaving);
    await serving?.http.close(isHandingOver ? handOverGraceMs : stopGraceMs);
    isStopped = true;
    live.close();
    client.close();
    await placeholderLeft;
    store.close();
  };
  await local.start(lastRun.outageMs).catch(async (error: unknown) => {
    await stop(false);
    throw error;
  });
  publishedServices = [...local.services().values()];
  tokens.onSet = () => void link.changed();

  return {
    local,
    tokens,
    events,
    attach: () => {
      placeholder.keepAlive(log);
      lastRun.start();
      isAttaching = true;
      link.start();
    },
    published: () => link.published(),
    get: (path, token, signal) => proxy.get(path, token, signal && { signal }),
    listen: async () => {
      hasPorts = true;
      const { view } = store;
      const http = openLightHttp({
        config,
        gateway,
        view,
        agent,
        events,
        live,
        tokens,
        access,
        link,
        proxy,
        metrics,
        logging,
      });
      try {
        await listen(http, config, log);
        // It has the ports of Consul's agent now, and scripts look for that one.
        nameProcess('consul');
        const dns = await openLightDns(config, view, proxy, log, {
          usesCache: () => config.given.dns_config?.use_cache === true,
          responses: () => link.responses,
        });
        serving = {
          http,
          dns,
          watches: new Watches(ownApi(http.serveForwarded), log, () => proxy.rollbacks()),
        };
      } catch (error) {
        await http.close(0);
        throw error;
      }
      serving.watches.replace(config.watches);
    },
    reload,
    metricsText: () => metrics.text(),
    stop,
  };
}
