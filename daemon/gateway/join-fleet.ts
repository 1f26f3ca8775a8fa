import { discoverAll } from '../../compat/cloud-join/discover-all.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { foundWithOthers } from '../../compat/fleet/founding.ts';
import { floodWan, isConnected, placeZones } from '../../compat/fleet/upkeep.ts';
import type { JoinResult } from '../../compat/fleet/fleet-port.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { resolveEndpoints, resolveHost } from '../../src/io/gossip/resolve-endpoints.ts';
import type { Pool } from '../../src/node/machine-port.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';
import { attemptJoin, RetryJoin, type JoinSteps } from '../../src/runtime/retry-join.ts';
import type { Store } from '../../src/state/store.ts';
import { sameEndpoint, type Endpoint } from '../../src/wire/endpoint.ts';
import type { Fleet } from './open-fleet.ts';

export interface JoinParts {
  readonly config: AgentConfig;
  readonly fleet: Fleet;
  readonly store: Store;
  readonly log: Log;
  /** The first join failed permanently, as the configuration has it. */
  readonly onExhausted: (reason: string) => void;
}

/** How long one name may take to be looked up. */
const resolveMsMax = 5000;

/** Looks for the other gateways, and places zones by rule from then on. Returns a function that stops it. */
export function joinFleet(parts: JoinParts): () => void {
  const { config, fleet, log } = parts;
  const { join } = config;
  const stops: (() => void)[] = [];
  const pools = [
    {
      pool: 'lan',
      start: join.startJoin,
      retry: join.retryJoin,
      intervalMs: join.retryIntervalMs,
      attemptsMax: join.retryAttemptsMax,
    },
    {
      pool: 'wan',
      start: join.startJoinWan,
      retry: join.retryJoinWan,
      intervalMs: join.retryIntervalWanMs,
      attemptsMax: join.retryAttemptsWanMax,
    },
  ] as const;
  for (const { pool, start, retry, ...policy } of pools) {
    if (start.length > 0) void startJoin(parts, pool, start);
    if (retry.length === 0) continue;
    const retryJoin = new RetryJoin({
      ...joinSteps(parts, pool),
      pool: pool === 'lan' ? 'LAN' : 'WAN',
      addresses: retry,
      policy,
      connected: () => isConnected(fleet, pool),
      monoMs: () => performance.now(),
      setTimer: (run, afterMs) => nodeTimers.after(afterMs, run),
      log,
      onExhausted: parts.onExhausted,
    });
    retryJoin.start();
    stops.push(
      fleet.port.onMembersChanged(() => retryJoin.membersChanged()),
      () => retryJoin.stop(),
    );
  }
  stops.push(
    placeZones(fleet, config, log),
    floodWan(fleet),
    fleet.port.wanNeighbour?.start() ?? (() => undefined),
    foundWithOthers(fleet, parts.store, config, log),
  );
  return () => {
    for (const stop of stops) stop();
  };
}

/** As Consul's `start_join`: once, and who is not there is said. */
async function startJoin(parts: JoinParts, pool: Pool, addresses: readonly string[]): Promise<void> {
  const attempt = await attemptJoin(addresses, joinSteps(parts, pool));
  if (attempt.kind === 'joined') parts.log.info({ pool, num_agents: attempt.count }, 'Join completed');
  // As Consul, whose agent does not start without those that it was told to start with.
  if (attempt.kind === 'failed')
    parts.onExhausted(`Error joining the cluster: ${attempt.problems.join('; ')}`);
}

function joinSteps({ config, fleet }: JoinParts, pool: Pool): JoinSteps {
  const portDefault = pool === 'lan' ? config.ports.serfLan : config.ports.serfWan;
  return {
    resolve: async (addresses) => {
      const found = await discoverAll(addresses);
      const resolved = await resolveEndpoints(found.addresses, {
        portDefault,
        resolve: resolveHost,
        waitMsMax: resolveMsMax,
      });
      return { ...resolved, problems: [...found.problems, ...resolved.problems] };
    },
    join: (endpoints: readonly Endpoint[]): Promise<readonly JoinResult[]> =>
      fleet.port.join(endpoints, pool),
    isOwn: (endpoint) => sameEndpoint(endpoint, fleet.port.self(pool).facts.endpoint),
  };
}
