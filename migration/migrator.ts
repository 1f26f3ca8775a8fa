// The migration of one gateway, from a running Consul and back.
//
// Promise: clients use Consul's API through the gateways in every phase, and a prefix can be rolled back until `final`.
//
// Mechanism: replicated *rules* give each prefix, and the catalog, a phase. `routing` sends each request to the side that the
// phase names. `replication` and `dual-write` keep the gateways equal to Consul before a cutover, and `reverse` keeps Consul
// equal to the gateways after it. `steps` changes phases once the `gates` are green. This file creates these parts and connects
// them.
//
// Rules:
// M1. Each key has one authoritative side at any time. Only that side's writes are replicated.
// M2. Parts reach Consul through consul/consul.ts, other gateways through calls/calls.ts, and their own gateway through ports/.

import type { AccessControl } from '../compat/acl/access-control.ts';
import type { CopyOfConsul } from '../compat/wire/freshness.ts';
import type { Interceptor } from '../compat/http/interceptor.ts';
import type { MigrationPort } from '../compat/routes/grapevine/migration-port.ts';
import { callerOf } from '../compat/acl/permissions.ts';
import type { Reply } from '../compat/wire/http.ts';
import { Kind } from '../src/state/kinds.ts';
import { topic } from '../src/state/topics.ts';
import { sourceIndexOf } from '../src/state/migration/source-index.ts';
import { migrationSource, phaseRules } from '../src/state/migration/rules.ts';
import { authorityOf } from '../src/state/migration/phases.ts';
import { watchConsulOff } from './fleet/consul-off.ts';
import { openCatalogReverseReplication } from './reverse/catalog/catalog-reverse-replication.ts';
import { openKeyReverseReplication } from './reverse/keys/key-reverse-replication.ts';
import { openSessionPairs } from './locks/session-pairs.ts';
import { FinalLocks } from './locks/final-locks.ts';
import { StrandedLocks } from './locks/stranded-locks.ts';
import { openConsulReplication } from './replication/consul-replication.ts';
import { openBypass } from './report/bypass/bypass.ts';
import { openShadow, type Shadow } from './report/shadow/shadow.ts';
import type { ShadowOptions } from './report/shadow/shadow-options.ts';
import type { GatewayPort } from './ports/gateway-port.ts';
import {
  writesToConsul,
  hasConsul,
  isTrial,
  type MigrationPart,
  type MigrationSettings,
  type PartContext,
} from './ports/parts.ts';
import { SourceDatacenters } from './consul/read/source-datacenters.ts';
import { SourceProxy } from './consul/proxy/source-proxy.ts';
import { ClientRequests } from './client-requests.ts';
import { CopierChoice } from './fleet/copier.ts';
import { CopyingPause } from './fleet/copying-pause.ts';
import { currentZones } from './fleet/current-zones.ts';
import { openFounding } from './fleet/founding.ts';
import { LastRehearsal } from './fleet/last-rehearsal.ts';
import { learnPhases } from './fleet/learn-phases.ts';
import { PanickedRules } from './fleet/panicked-rules.ts';
import { Peers } from './fleet/peers.ts';
import { ProvisionalRules } from './fleet/provisional-rules.ts';
import { ReplicaPhases } from './fleet/replica-phases.ts';
import { openTrialSteps, withoutSteps } from './fleet/trial.ts';
import { untoldRemovalsFrom } from './fleet/untold-removals.ts';
import { openFleetReport } from './operators/report/fleet-report.ts';
import { openOperatorPort } from './operators/operator-port.ts';
import { finishPanics } from './operators/panic.ts';
import { openRehearsalCleanup } from './operators/rehearse.ts';
import { aclOfPeers, serveAcl, someoneHasSource } from './acl/acl-of-peers.ts';
import { aclOfSource } from './acl/acl-origin.ts';
import { SourceAccess } from './acl/source-access.ts';
import { openFleetVerdicts } from './acl/fleet-verdicts.ts';
import { checkTakeOver } from './gates/take-over-check.ts';
import { VerdictCheck } from './acl/verdict-check.ts';
import { askSourceForDns } from './routing/dns-at-source.ts';
import { serveCopyProofs } from './routing/copy-age.ts';
import { WritePauses } from './routing/write-pauses.ts';
import { openConsulClients } from './gates/consul-clients.ts';
import { StepCoordinator, type StepCoordinatorParts } from './steps/step-coordinator.ts';
import { serveStepCalls } from './steps/step-participant.ts';
import { openTermKeyRestore } from './steps/term-key-restore.ts';
import { untilApplied } from './steps/until-applied.ts';
import { openConsul } from './consul/consul.ts';
import { ConsulIdentity } from './consul/cluster/consul-identity.ts';
import { openNewHosts, type NewHost } from './operators/new-hosts.ts';
import type { PartsStatus } from './status.ts';
import type { EventLog } from '../compat/events/event-log.ts';
import { serve } from './calls/calls.ts';
import { calls } from './calls/table.ts';
import { ConsulEvents } from './hosts/consul-events.ts';
import { LocalConsul } from './hosts/local-consul.ts';

/** The migration of one gateway. */
export interface Migrator {
  /** Says of each HTTP request which side serves it. */
  readonly interceptor: Interceptor;
  readonly port: MigrationPort;
  /** What Consul's ACLs allow the callers of this gateway. */
  readonly access: AccessControl;
  readonly copy: CopyOfConsul;
  /** Reads a datacenter's catalog at Consul, for DNS; undefined where Consul is not asked for it. */
  catalogElsewhere(datacenter: string): ((path: string, clientIp?: string) => Promise<Reply>) | undefined;
  /** The other datacenters as Consul reaches them; undefined: nothing is migrated from a Consul. */
  datacentersElsewhere(): Pick<SourceDatacenters, 'names' | 'ask'> | undefined;
  /** Whether the placeholders of hosts can end. */
  isConsulOff(): boolean;
  /** Why hosts should use another gateway. */
  obstacle(): string | undefined;
  /** Whether a host that attaches for the first time gets its own name at Consul. Never rejects. */
  claimName(host: NewHost): Promise<boolean | undefined>;
  /** The index from which Consul needs tombstones; undefined: it needs none. They are not to be removed before. */
  tombstonesNeededFrom(): number | undefined;
  /** To be called once the gateway takes commands, and before it listens. */
  start(): void;
  /** To be called before the state machine ends. */
  stop(): Promise<void>;
}

/** Parts by their names in the status. Parts that programs read have a typed status. */
type NamedParts = Readonly<Record<string, MigrationPart>> & {
  readonly [Name in keyof PartsStatus]?: MigrationPart<PartsStatus[Name]>;
};

/** What a migration needs of the process around it. */
export interface MigratorHost extends ShadowOptions {
  /** The version of this program. */
  readonly version: string;
  /** The migration is loaded while the gateway already serves clients. If omitted: while the gateway starts. */
  readonly isLate?: boolean;
  /** Gets Consul's user events. If omitted: nothing does. */
  readonly events?: EventLog | undefined;
}

/** Makes the parts of a migration and connects them. Nothing runs before `start()`. */
export function openMigrator(
  gateway: GatewayPort,
  settings: MigrationSettings,
  host: MigratorHost,
): Migrator {
  const hasSource = settings.source !== undefined;
  const proxy = settings.source && new SourceProxy(gateway, settings.source);
  const consul = settings.source && proxy && openConsul(gateway, proxy, settings.source);
  const provisional = new ProvisionalRules(gateway, hasSource);
  const panicked = new PanickedRules(gateway);
  const phases = new ReplicaPhases(() =>
    panicked.over(
      provisional.over({ rules: phaseRules(gateway.view), source: migrationSource(gateway.view) }),
    ),
  );
  const datacenters =
    consul && new SourceDatacenters(gateway, consul, () => phases.catalog?.phase === 'final');
  const pauses = new WritePauses();
  const zones = currentZones(gateway);
  const peers = new Peers({
    gateway,
    phases,
    hasSource,
    older: (of, prefix, step) => requests.interceptor.older(of, prefix, step),
    catalogReplicatedThrough: () => exported?.toldThrough ?? 0,
    lacksConsul: (): boolean => server?.isDown === true,
  });
  const copier = new CopierChoice(gateway, (nodeId) => peers.hasSource(nodeId) && !peers.isBypassed(nodeId));
  const context: PartContext = {
    gateway,
    phases,
    settings,
    copier,
    consul,
    proxy,
    identity: new ConsulIdentity(gateway, phases, settings.sourceId),
    datacenters,
    callerOf: (secret) => {
      const resolution = access.resolve(secret);
      return resolution instanceof Promise ? resolution.then(callerOf) : callerOf(resolution);
    },
    // The shadow reads are made with this context, too.
    evidence: {
      wants: (request, rules) => shadow.wants(request, rules),
      responses: () => shadow.responses(),
      resolvedConsulMs: () => shadow.resolvedConsulMs(),
      observed: (read) => shadow.observed(read),
      acknowledged: (write) => shadow.acknowledged(write),
      relayed: (change) => shadow.relayed(change),
      mark: (what, detail) => shadow.mark(what, detail),
    },
  };

  // A gateway's role is decided here. Parts that read Consul need `migration.source`, and a trial has none that write to it.
  const reading = hasConsul(context) ? context : undefined;
  const writing = writesToConsul(context) ? context : undefined;
  const server = writing && settings.server && new LocalConsul(writing, settings.server);
  const sessions = writing && openSessionPairs(writing, () => pauses.pauseOf('kv', ''));
  const events = writing && host.events && new ConsulEvents(writing, host.events);
  const requests = new ClientRequests(context, { pauses, zones, sessions, events });
  const isOpen = (key: string): boolean => requests.intents.isOpen(key);
  const bypass = openBypass(context, { own: requests.dual?.ownWrites, isOpen });
  if (requests.dual !== undefined) requests.dual.onRefreshed = (record) => bypass.refreshed(record);
  const replication =
    reading &&
    openConsulReplication(reading, {
      isOpen,
      isBypassed: (prefix) => bypass.bypass(prefix).count > 0,
      applying: (records) => bypass.applying(records),
    });
  if (replication !== undefined) serveCopyProofs(context, replication);
  // Also without Consul: the owner of a zone must keep its tombstones until it can replicate them.
  const reverse = openKeyReverseReplication(context, (rule) => untilApplied(gateway, rule));
  const exported =
    writing &&
    openCatalogReverseReplication(writing, {
      isOwnedByGateways: (row) => row.term > 0 && sourceIndexOf(zones(), row) === undefined,
    });
  serve(gateway, calls.exportNow, async ({ head, waitMs }) => {
    await gateway.untilSeen(head.origin, head.seq, waitMs);
    await exported?.sendNow(waitMs);
  });
  serve(
    gateway,
    calls.hearsHost,
    ({ node }) => host.routeContext()?.lightAgents?.attachments.hears(node) === true,
  );
  const shadow: Shadow = openShadow(context, {
    ...host,
    lagOf: (of, prefix) => replication?.lag(of, prefix),
    servesOldCopy: (rule) => requests.interceptor.copy.servesOld(rule),
  });
  /** By the names that `status` shows. Started in this order, and stopped in the opposite one. */
  const named: NamedParts = {
    ...(server && { server }),
    ...(sessions && { sessions }),
    dual: requests,
    // In a trial every write reaches the gateway by replication, and none bypasses it.
    ...(isTrial(context) ? replication && { trial: openTrialSteps(context, replication) } : { bypass }),
    ...(replication && { tail: replication }),
    reverse,
    shadow,
    ...(exported && { catalog: exported }),
    ...(writing && {
      fences: openTermKeyRestore(writing, pauses, zones, (): boolean => coordinator.isMoving),
      strandedLocks: new StrandedLocks(writing, {
        ownWrites: requests.dual?.ownWrites,
        isStepping: (): boolean => coordinator.isMoving || pauses.size > 0,
      }),
    }),
    ...(reading && { founding: openFounding(reading) }),
  };

  const finalLocks = writing && new FinalLocks(writing);
  const rehearsals = new LastRehearsal(gateway);
  const cleanup = openRehearsalCleanup(context, rehearsals);
  const consulClients = openConsulClients(context, writing);
  const pause = new CopyingPause(gateway, replication);
  const report = openFleetReport(context, {
    shadow,
    peers,
    requests,
    bypass,
    replication,
    reverse,
    rehearsals,
    zones,
    routeContext: host.routeContext,
    reader: consul?.reader,
    version: host.version,
  });
  const ownAcl = consul && aclOfSource(consul, settings.source?.addresses, settings.source?.aclStaleMsMax);
  if (ownAcl !== undefined) serveAcl(gateway, ownAcl);
  serve(gateway, calls.aclsChanged, (ids) => access.changed(ids));
  const origin = ownAcl ?? aclOfPeers(gateway, peers);
  const access = new SourceAccess({
    gateway,
    phases,
    acl: settings.acl,
    origin,
    hasSource: () => hasSource || someoneHasSource(peers),
  });
  const askVerdicts = openFleetVerdicts(
    context,
    new VerdictCheck(
      access,
      origin,
      gateway.clock.monoMs,
      () => requests.interceptor.lastTokenlessMs > -Infinity,
    ),
  );
  const coordinatorParts: StepCoordinatorParts = {
    peers,
    requests,
    replication,
    reverse,
    rehearsals,
    exported,
    zones,
    evidence: (...step) => report.gates(...step),
    directWrites: (prefix) => bypass.inWindow(prefix),
    askVerdicts,
    sessionsReady: async (waitMs) => sessions?.ready(waitMs),
    pairHolders: async (prefix) => sessions?.pairHolders(prefix) ?? true,
  };
  const coordinator = new StepCoordinator(context, coordinatorParts);
  const port = openOperatorPort(context, {
    ...coordinatorParts,
    coordinator,
    phases,
    panicked,
    pause,
    report,
    named: { ...named, reporting: report },
    checkTakeOver: (own) => checkTakeOver(own, origin, askVerdicts),
    acceptSource: () => replication?.acceptOtherCluster() ?? false,
    sweep: (of, prefix, onDone) => shadow.verify(of, prefix, onDone),
  });
  const stops: (() => void)[] = [];
  const federated = (): SourceDatacenters | undefined =>
    phases.rules.length === 0 ? undefined : datacenters;

  return {
    access,
    interceptor: requests.interceptor,
    copy: requests.interceptor.copy,
    port: isTrial(context) ? withoutSteps(port) : port,
    catalogElsewhere: (datacenter) => {
      const rule = phases.catalog;
      if (datacenter !== gateway.datacenter) return federated()?.catalogOf(datacenter, settings.acl.dnsToken);
      if (reading === undefined || rule === undefined || authorityOf(rule.phase) === 'here') return undefined;
      if (rule.phase === 'local-reads' && requests.interceptor.copy.servesStale([rule])) return undefined;
      return (path, clientIp) => askSourceForDns(reading, reading.proxy, path, clientIp);
    },
    datacentersElsewhere: federated,
    isConsulOff: watchConsulOff(context, () => someoneHasSource(peers) !== false),
    obstacle: () => {
      if (peers.isBypassed(gateway.nodeId)) return 'the Consul on its machine is down';
      const lacksSource = !hasSource && phases.rules.some(({ phase }) => authorityOf(phase) === 'source');
      return lacksSource ? 'it has no migration.source, and Consul still owns data' : undefined;
    },
    claimName: openNewHosts(context),
    tombstonesNeededFrom: () => {
      const needed = [untoldRemovalsFrom(context, peers, exported), reverse.tombstonesNeededFrom()].filter(
        (index) => index !== undefined,
      );
      return needed.length === 0 ? undefined : Math.min(...needed);
    },
    start: () => {
      let rulesIndex = -1;
      const refreshPhases = (): void => {
        const index = gateway.view.tableIndex(Kind.migration);
        if (index === rulesIndex) return;
        rulesIndex = index;
        phases.refresh();
      };
      stops.push(
        serveStepCalls(context, {
          pauses,
          interceptor: requests.interceptor,
          replication,
          reverse,
          exported,
          sessions,
        }),
        gateway.onCommit(refreshPhases),
        finishPanics(gateway, phases, panicked),
        peers.onHeard(() => copier.choose()),
        gateway.onGatewaysChanged(() => copier.choose()),
        gateway.onCommit((touched) => {
          if (touched.has(topic.groups)) copier.choose();
        }),
      );
      refreshPhases();
      copier.choose();
      peers.start();
      // The owner of the root zone writes the first rules of a fleet with `migration.source`: they are on their way to this gateway.
      const awaitsRules = (): boolean => hasSource && phases.rules.length === 0 && !provisional.hasOwnData;
      stops.push(
        learnPhases(gateway, phases, peers, { hasSource, awaitsRules, isLate: host.isLate === true }),
      );
      // Before anything is copied.
      pause.start();
      for (const part of Object.values(named)) part.start();
      report.start();
      finalLocks?.start();
      rehearsals.start();
      cleanup.start();
      events?.task.start();
      consulClients.start();
    },
    stop: async () => {
      pauses.releaseAll();
      await events?.task.stop();
      await cleanup.stop();
      await consulClients.stop();
      rehearsals.stop();
      await finalLocks?.stop();
      pause.stop();
      await report.stop();
      for (const part of Object.values(named).toReversed()) {
        await part.stop();
      }
      peers.stop();
      proxy?.close();
      for (const stop of stops.splice(0)) stop();
    },
  };
}
