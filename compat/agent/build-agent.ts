import type { Logger } from '../../src/kernel/logger.ts';
import type { Propose } from '../../src/state/command.ts';
import { hostname } from 'node:os';
import type { CommitListener } from '../../src/runtime/drive-loop.ts';
import type { ReadView } from '../../src/state/store.ts';
import { systemPorts } from '../checks/runner-ports.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { consulMembers } from './consul-members.ts';
import { addFleetMetrics } from './fleet-metrics.ts';
import { hostFacts } from './host-description.ts';
import { LocalAgent, type LocalAgentOptions } from './local-agent.ts';
import { MembershipCatalog } from './membership-catalog.ts';
import type { MetricSink } from './metric-sink.ts';
import { Metrics } from './metrics.ts';
import { OwnCoordinate } from './own-coordinate.ts';
import { processMetrics } from './process-metrics.ts';
import type { AgentPort, ControlPort, LogPort } from './agent-port.ts';
import { selfFacts, type SelfOptions } from './self-info.ts';
import { timedWrites } from './write-metrics.ts';
import { addressesOf } from '../../src/io/host/lookup.ts';
import { LastRun } from './last-run.ts';

export interface BuildAgentOptions extends Pick<LocalAgentOptions, 'untilInRegion'> {
  /** Returns the current configuration, which a reload may have changed. */
  readonly config: () => AgentConfig;
  readonly gateway: GatewayFacts;
  readonly view: ReadView;
  readonly propose: Propose;
  readonly onCommit: (listener: CommitListener) => () => void;
  readonly log: Logger;
  /** What registrations are published by: see `LocalAgentOptions`. */
  readonly registrations?: Pick<LocalAgentOptions, 'standingOf' | 'configFileToken'>;
  readonly logs: LogPort;
  readonly control: ControlPort;
  readonly wallMs: () => number;
  /** The fleet that this gateway belongs to. */
  readonly fleet: FleetPort;
  /** Where metrics are sent, beside being read at this agent. */
  readonly metricSink?: MetricSink | undefined;
  /** Further lines for `consul info`. */
  readonly grapevine: SelfOptions['grapevine'];
}

export interface BuiltAgent {
  readonly local: LocalAgent;
  /**
   * Publishes the agent's services and checks, starts its checks, and keeps the health of other gateways in the
   * catalog up to date. Call it once commands can be proposed. Rejects as `local.start` does.
   */
  start(): Promise<void>;
  /** Call it while commands can still be proposed. Registrations stay. */
  stop(): Promise<void>;
  /** The gateway's metrics, to which other parts add theirs. */
  readonly metrics: Metrics;
  /** The given `propose`, which also measures how long each write takes. */
  readonly propose: Propose;
  /** Becomes `RouteContext.agent`. */
  readonly port: AgentPort;
}

/** Creates the agent of a gateway. Nothing runs before `start()`. */
export function buildAgent(options: BuildAgentOptions): BuiltAgent {
  const { config, gateway, view, propose, onCommit, log, logs, control, wallMs, grapevine, metricSink } =
    options;
  const { telemetry, ports, dataDir, gossip } = config();
  const { serfLan: serfLanPort, serfWan: serfWanPort } = ports;
  const { fleet } = options;
  const cluster = consulMembers({
    fleet,
    gateway,
    serfLanPort,
    serfWanPort,
    resolve: addressesOf,
  });
  const metrics = new Metrics({
    prefix: telemetry.metricsPrefix,
    hostname: telemetry.disableHostname ? undefined : hostname(),
    prometheusRetentionMs: telemetry.prometheusRetentionMs,
    wallMs,
    filter: () => config().telemetry,
    processMetrics: processMetrics(),
    sink: metricSink,
  });
  addRuntimeGauges(metrics);
  const timed = timedWrites(metrics, () => performance.now(), propose);
  const blocked = {
    service: metrics.counter('acl.blocked.service.registration'),
    check: metrics.counter('acl.blocked.check.registration'),
  };
  const local = new LocalAgent({
    gateway,
    view,
    propose: timed,
    onCommit,
    config: config(),
    coordinates: !gossip.disableCoordinates,
    untilInRegion: options.untilInRegion,
    leaving: () => fleet.self('lan').leaving,
    ...options.registrations,
    onBlocked: (what) => blocked[what].add(),
    log,
  });
  addFleetMetrics(metrics, fleet);
  const membership = new MembershipCatalog({
    fleet,
    view,
    propose,
    onCommit,
    log,
    ports: systemPorts,
  });
  const ownCoordinate = new OwnCoordinate({
    node: gateway.nodeName,
    fleet,
    view,
    propose,
    ports: systemPorts,
  });
  const lastRun = new LastRun(config());
  return {
    local,
    start: async () => {
      await local.start(lastRun.outageMs);
      lastRun.start();
      membership.start();
      if (!gossip.disableCoordinates) ownCoordinate.start();
    },
    stop: async () => {
      membership.stop();
      ownCoordinate.stop();
      await local.stop();
      await lastRun.stop(fleet.self('lan').leaving);
    },
    metrics,
    propose: timed,
    port: {
      local,
      cluster,
      fleet,
      control,
      logs,
      metrics,
      host: hostFacts(dataDir ?? '/'),
      self: selfFacts({ config, gateway, cluster, fleet, counts: () => local.counts(), grapevine }),
    },
  };
}

/** The memory of the process, under Consul's names. */
function addRuntimeGauges(metrics: Metrics): void {
  metrics.gauge('runtime.alloc_bytes', () => process.memoryUsage().heapUsed);
  metrics.gauge('runtime.sys_bytes', () => process.memoryUsage.rss());
}
