import { randomBytes, randomUUID } from 'node:crypto';
import { standingBy } from '../../compat/acl/registration-permissions.ts';
import { buildAgent, type BuiltAgent } from '../../compat/agent/build-agent.ts';
import { CertificateExpiry } from '../../compat/agent/certificate-expiry.ts';
import type { AgentOutcome } from '../../compat/agent/agent-port.ts';
import { EventLog, eventsTopic } from '../../compat/events/event-log.ts';
import { eventTimeFile } from '../../compat/events/event-time-file.ts';
import type { RouteContext } from '../../compat/routes/context.ts';
import type { HttpServer } from '../../compat/http/listeners/server.ts';
import { BodyStore } from '../../compat/http/response/body-store.ts';
import { KeyChanges } from '../../compat/watch/key-changes.ts';
import { LiveQueries } from '../../compat/watch/live-queries.ts';
import { isFoundedAgain } from '../../compat/fleet/founding.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import { scheduler, wakeScheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import { agentTokenNames } from '../../compat/acl/agent-tokens.ts';
import { openAcl, type Acl } from '../../compat/acl/fleet-acl.ts';
import { openLightAgents } from './open-light-agents.ts';
import { listDirectory, snapshotDirectory } from './open-state.ts';
import { openCollectors } from '../../compat/agent/metric-collectors.ts';
import { openPreparedQueries } from './prepared-queries.ts';
import { isGiven, type Migration, openMigration, withCredentials } from './open-migration.ts';
import { logDefect } from './log-defect.ts';
import { SessionRenewals } from '../../compat/fleet/session-renewals.ts';
import { openSharing } from '../../compat/sharing/open-sharing.ts';
import { addSharingMetrics } from '../../compat/sharing/sharing-metrics.ts';
import { addSpaceMetrics, spaceStatus } from '../../compat/fleet/disk-space.ts';
import { FleetSnapshots } from '../../compat/snapshot/fleet-snapshots.ts';
import { mirroredRules } from './mirrored-rules.ts';
import { onServer } from './server-hooks.ts';
import { openHostKeys } from './open-host-keys.ts';
import { openIncidents, type Incidents } from './open-incidents.ts';
import { bothSinks, type ResponseSink } from '../../compat/wire/response-counts.ts';
import { fullCores } from '../../compat/fleet/full-cores.ts';
import type { Core } from './open-core.ts';

/** What the services call while they run, and what is made after them. */
export interface ServiceLinks {
  readonly context: () => RouteContext;
  readonly http: () => HttpServer;
  readonly reload: () => Promise<AgentOutcome>;
  /** Asks for a graceful stop. Resolves when the other gateways have been told. */
  readonly leave: () => Promise<void>;
}

/** The parts that serve clients, without their listeners. */
export type Services = Readonly<ReturnType<typeof openServices>>;

/** Bytes of rendered results that are cached for the next client. The size is an estimate. */
const memoBytesMax = 8 * 1024 * 1024;

/** Bytes of pages of long lists that are kept until a key in them changes. The size is an estimate. */
const pagesBytesMax = 48 * 1024 * 1024;

/** Makes the services and connects them, but starts none. A service gets one that is made after it as a function. */
export function openServices(core: Core, links: ServiceLinks) {
  const { options, current, store, replica, journal, space, fleet, gateway, tokens, log } = core;
  const { config } = current;
  const { server } = options;
  const { loop } = fleet;
  const { bodies, live, keyChanges } = openBlockingQueries(core);
  const sessionRenewals = new SessionRenewals(fleet, store);
  const agent = openAgent(core, links, live, () => acl);
  const certificates = new CertificateExpiry(config, agent.metrics, log, Date.now);
  const renewals = agent.metrics.counter('session.renew');
  renewals.isSampled = true;
  const events = new EventLog({
    keptTime: eventTimeFile(config, log),
    here: () => ({ nodeName: gateway.nodeName, services: [...agent.local.services().values()] }),
    tell: (event) => fleet.port.sendEvent(event),
    onChange: () => live.touch([eventsTopic]),
    onReceived: (event) => lightAgents.attachments.addEvent(event),
  });

  const migration = openMigration({
    settings: reloadingSettings(core),
    gateway,
    replica,
    fleet,
    log,
    metrics: agent.metrics,
    keepBody: bodies.keep,
    routeContext: links.context,
    events,
    dataDir: config.stateInMemory ? undefined : config.dataDir,
    onFatal: options.onFatal,
  });
  const incidents: Incidents = openIncidents({
    config,
    fleet,
    store,
    journal,
    space,
    log,
    serve: (req, res) => links.http().serveForwarded(req, res),
    lightAgents: () => lightAgents,
    resolve: (secret) => acl.access.resolve(secret),
    configuredTokens: () => [
      ...agentTokenNames.map((name) => [`acl.tokens.${name}`, tokens.get(name)] as const),
      ['migration.token', current.source?.token ?? ''],
    ],
  });
  const responses = (): ResponseSink | undefined => migration.interceptor.responses();
  const sharing = openCopies(core, agent, () => acl);
  const acl: Acl = openAcl({
    home: sharing.aclHome,
    // After a migration that token comes with the import of ACLs.
    initialToken: () => (isFoundedAgain(fleet) ? server?.consulsInitialToken : undefined),
    config,
    gateway,
    store,
    loop,
    fleet: fleet.port,
    tokens,
    log,
    propose: agent.propose,
    source: migration.access,
    newId: randomUUID,
    randomBytes,
    random: Math.random,
  });
  const hostKeys = openHostKeys({
    config: () => current.config,
    store,
    fleet,
    access: acl.access,
    ofConsul: () => server?.consulKeys(),
  });
  const lightAgents = openLightAgents({
    hostKeys: hostKeys?.keys,
    config,
    view: store,
    replica,
    loop,
    fleet: fleet.port,
    agent,
    access: acl.access,
    interceptor: migration.interceptor,
    responses: () => bothSinks(responses(), incidents.agentResponses()),
    source: () => migration.catalogElsewhere(current.config.datacenter),
    isConsulOff: () => migration.isConsulOff(),
    obstacle: migration.obstacle,
    claimName: migration.claimName,
    log,
  });
  const preparedQueries = openPreparedQueries({
    view: store,
    gateway,
    loop,
    access: acl.access,
    fleet: fleet.port,
    translateWanAddrs: config.translateWanAddrs,
    sharing,
    elsewhere: () => migration.datacentersElsewhere(),
  });
  const snapshots = openSnapshots(core, agent, migration);
  agent.metrics.gauges('grapevine.core_full', () =>
    fullCores(fleet.port).map((node) => ({ labels: { node }, value: 1 })),
  );
  addSpaceMetrics(agent.metrics, () => spaceStatus(fleet, space));
  return {
    live,
    keyChanges,
    sessionRenewals,
    agent,
    certificates,
    renewals,
    events,
    migration,
    incidents,
    responses,
    sharing,
    acl,
    hostKeys,
    lightAgents,
    preparedQueries,
    snapshots,
  };
}

/** The caches of results and the queries that wait for a change. Each commit wakes those that it concerns. */
function openBlockingQueries({ current: { config }, store, replica, fleet, stalls, defect }: Core) {
  const bodies = new BodyStore({ directory: listDirectory(config) });
  const live = new LiveQueries({
    view: store,
    memoBytesMax,
    pagesBytesMax,
    scheduler,
    wakeScheduler,
    storeBody: bodies.store,
    onDefect: defect,
    untilWhole: (scopes) => fleet.port.unfinished.untilChanged(scopes),
  });
  const keyChanges = new KeyChanges({
    index: () => store.tableIndex(Kind.kv),
    collectedBelow: () => replica.collectedBelow,
    hasPeers: () => fleet.port.members('lan').length > 1,
    after: (ms, work) => {
      const timer = setTimeout(work, ms);
      return () => clearTimeout(timer);
    },
    random: Math.random,
  });
  fleet.loop.onCommit((touched, isLate) => {
    if (isLate) return;
    stalls.during(
      () => 'waking blocking queries',
      () => {
        keyChanges.touch(touched);
        live.touch(touched);
      },
    );
  });
  return { bodies, live, keyChanges };
}

/** The gateway's own agent, which runs the services and checks of this machine. */
function openAgent(core: Core, links: ServiceLinks, live: LiveQueries, acl: () => Acl): BuiltAgent {
  const { options, current, store, replica, fleet, gateway, tokens, log } = core;
  const { loop } = fleet;
  const metricSink = openCollectors(current.config.telemetry.collectors, log);
  return buildAgent({
    metricSink,
    config: () => current.config,
    gateway,
    view: store,
    propose: fleet.port.propose,
    onCommit: (listener) => loop.onCommit(listener),
    log,
    registrations: {
      standingOf: standingBy((secret) => acl().access.resolve(secret)),
      configFileToken: () => tokens.get('config_file_service_registration'),
    },
    logs: options.logging,
    control: { leave: links.leave, leaveProblem: fleet.leaveProblem, reload: links.reload },
    wallMs: Date.now,
    fleet: fleet.port,
    untilInRegion: () => fleet.port.regionWait.untilOwnLogArrives(),
    grapevine: () => ({
      index: replica.highestIndex,
      head_seq: replica.headSeq,
      zones: replica.zones.length,
      ...loop.stats,
      blocked_queries: live.stats.waiting,
      kept_results: live.stats.entries,
      ...(current.config.hostListener && {
        hosts_prove: current.config.hostListener.requires,
        hosts_tls: String(current.config.hostListener.tls !== undefined),
      }),
    }),
  });
}

/** The settings of the migration, which show the new values after a reload. */
function reloadingSettings({ migrationSettings: settings, current, options }: Core): MigrationSettings {
  return onServer(
    {
      ...withCredentials(settings, () => current.source),
      isSet: (key) => isGiven(current.config.given, key),
      smallIndexPrefixes: () => current.config.smallIndexPrefixes,
    },
    options.server,
  );
}

/** The copies that this datacenter has of others, and those that it gives to them. */
function openCopies({ current: { config }, store, fleet, log }: Core, agent: BuiltAgent, acl: () => Acl) {
  const sharing = openSharing({
    fleet,
    acl,
    propose: agent.propose,
    budgets: config.sharing,
    valueBytesMax: config.limits.kvValueBytesMax,
    translateWanAddrs: config.translateWanAddrs,
    discoveryStaleMsMax: config.http.discoveryStaleMsMax,
    log,
    onDefect: (error) => logDefect(log, 'in a copy from another datacenter', error),
  });
  addSharingMetrics(agent.metrics, store, sharing.port);
  return sharing;
}

function openSnapshots(core: Core, agent: BuiltAgent, migration: Migration): FleetSnapshots {
  const {
    current: { config },
    store,
    replica,
    fleet,
    gateway,
    log,
  } = core;
  return new FleetSnapshots(fleet, {
    log,
    mirrored: () => mirroredRules(store, migration.port),
    database: store,
    directory: snapshotDirectory(config),
    gateway,
    highestIndex: () => replica.highestIndex,
    propose: agent.propose,
    fleetMs: fleet.port.clock.fleetMs,
    view: store,
  });
}
