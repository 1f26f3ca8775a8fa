import { hostname } from 'node:os';
import { openCollectors } from '../agent/metric-collectors.ts';
import { intervalMs, Metrics } from '../agent/metrics.ts';
import { processMetrics } from '../agent/process-metrics.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { GatewayLink } from '../light/gateway-link.ts';
import type { Log } from '../../src/io/host/logging.ts';

/** As often as Consul sends the gauges of its process. */
const pushMs = 1000;

/** The metrics of a light agent. Their timers do not keep the process alive. */
export function openLightMetrics(
  config: () => AgentConfig,
  link: GatewayLink,
  log: Log,
): { metrics: Metrics; stop: () => void } {
  const { telemetry } = config();
  const metrics = new Metrics({
    prefix: telemetry.metricsPrefix,
    hostname: telemetry.disableHostname ? undefined : hostname(),
    prometheusRetentionMs: telemetry.prometheusRetentionMs,
    wallMs: Date.now,
    filter: () => config().telemetry,
    processMetrics: processMetrics(),
    sink: openCollectors(telemetry.collectors, log),
  });
  metrics.gauge('runtime.alloc_bytes', () => process.memoryUsage().heapUsed);
  metrics.gauge('runtime.sys_bytes', () => process.memoryUsage.rss());
  metrics.gauge('grapevine.agent.attached', () => Number(link.isAttached));
  metrics.gauge('grapevine.agent.blocked', () => link.blocked.length);
  const timers = [setInterval(() => metrics.tick(), intervalMs).unref()];
  if (metrics.isPushed) timers.push(setInterval(() => metrics.push(), pushMs).unref());
  return { metrics, stop: () => timers.forEach(clearInterval) };
}
