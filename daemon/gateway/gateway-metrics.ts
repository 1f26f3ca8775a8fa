import { statSync } from 'node:fs';
import { join } from 'node:path';
import { PerformanceObserver } from 'node:perf_hooks';
import { intervalMs, type Metrics } from '../../compat/agent/metrics.ts';
import type { HttpServer } from '../../compat/http/listeners/server.ts';
import type { KeyChanges } from '../../compat/watch/key-changes.ts';
import type { LiveQueries } from '../../compat/watch/live-queries.ts';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { startBeats, type LoopStalls } from '../../src/runtime/loop-stalls.ts';

export interface GatewayParts {
  readonly replica: Replica;
  readonly loop: DriveLoop;
  readonly live: LiveQueries;
  readonly keyChanges: KeyChanges;
  /** How many sessions expire at this gateway. */
  readonly sessionCount: () => number;
  readonly http: HttpServer;
  readonly stalls: LoopStalls;
  /** Where the database is; unset while state is in memory. */
  readonly dataDir: string | undefined;
}

/** Shows what the parts count themselves (docs/metrics.md), and ends the metrics' intervals until it is called off. */
export function startMetrics(metrics: Metrics, parts: GatewayParts): () => void {
  const { replica, loop, live, keyChanges, sessionCount, http, stalls, dataDir } = parts;
  metrics.gauge('session_ttl.active', sessionCount);
  metrics.gauge('grapevine.index', () => replica.highestIndex);
  metrics.gauge('grapevine.head_seq', () => replica.headSeq);
  metrics.gauge('grapevine.zones', () => replica.zones.length);
  metrics.gauge('grapevine.tombstones', tombstoneCounter(replica));
  metrics.follow('grapevine.commits', () => loop.stats.commits);
  metrics.follow('grapevine.commands', () => loop.stats.commands);
  metrics.gauge('grapevine.commands_per_commit', () => loop.stats.commands / Math.max(loop.stats.commits, 1));
  metrics.gauge('grapevine.queued_commands', () => loop.stats.queued);
  metrics.follow('grapevine.evaluations', () => live.stats.evaluations);
  metrics.gauge('grapevine.blocked_queries', () => live.stats.waiting);
  metrics.gauge('rpc.queries_blocking', () => live.stats.waiting);
  metrics.gauge('grapevine.key_streams', () => keyChanges.followers);
  metrics.gauge('grapevine.kept_results', () => live.stats.entries);
  metrics.gauge('grapevine.kept_results_bytes', () => live.stats.memoBytes);
  metrics.gauge('grapevine.longest_hold_ms', () => stalls.longest.ms);
  metrics.gauge('grapevine.connections', () => http.connections);
  if (dataDir !== undefined) {
    const file = join(dataDir, databaseFile);
    metrics.gauge('grapevine.store_bytes', () => fileBytes(file) + fileBytes(`${file}-wal`));
  }
  const stopPushing = metrics.isPushed ? startPushing(metrics) : undefined;
  const stopBeats = startBeats(stalls);
  const timer = setInterval(() => metrics.tick(), intervalMs);
  timer.unref();
  return () => {
    clearInterval(timer);
    stopBeats();
    stopPushing?.();
  };
}

/** Counting reads an index of all tombstones, and collectors ask every second. So a count lasts a second for each 10,000. */
function tombstoneCounter({ view }: Replica): () => number {
  let [count, countedMs] = [0, 0];
  return () => {
    if (performance.now() >= countedMs + count / 10)
      [count, countedMs] = [view.tombstoneCount(), performance.now()];
    return count;
  };
}

/** As often as Consul sends the gauges of its process. */
const pushMs = 1000;

/** Sends collectors what is not sent as it happens, and how long the process stands still to free memory. */
function startPushing(metrics: Metrics): () => void {
  let runs = 0;
  let pausedNs = 0;
  const sendPause = metrics.sender('sample', 'runtime.gc_pause_ns');
  const pauses = new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) {
      const ns = duration * 1e6;
      runs += 1;
      pausedNs += ns;
      sendPause?.(ns);
    }
  });
  pauses.observe({ entryTypes: ['gc'] });
  metrics.gauge('runtime.total_gc_runs', () => runs);
  metrics.gauge('runtime.total_gc_pause_ns', () => pausedNs);
  const timer = setInterval(() => metrics.push(), pushMs);
  timer.unref();
  return () => {
    clearInterval(timer);
    pauses.disconnect();
    metrics.push();
  };
}

function fileBytes(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}
