import { existsSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod/mini';
import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { RunningFleet } from '../../compat/fleet/gossip-fleet.ts';
import type { Serve } from '../../compat/http/exchange.ts';
import { serveInProcess } from '../../compat/http/in-process.ts';
import { AllGateways } from '../../compat/incident/all-gateways.ts';
import { behindMs, CheckHistory } from '../../compat/incident/check-history.ts';
import type { IncidentPort } from '../../compat/incident/incident-port.ts';
import { KeyRecorder } from '../../compat/incident/key-recorder.ts';
import { recentCountsForm, recentCountsOf, type RecentCounts } from '../../compat/incident/top.ts';
import type { ResponseSink } from '../../compat/wire/response-counts.ts';
import { ClientCounts } from '../../compat/incident/clients/client-counts.ts';
import { countResponses } from '../../compat/incident/clients/count-request.ts';
import { ownDependencies, dependenciesForm } from '../../compat/incident/clients/cut-costs.ts';
import type { Used } from '../../compat/incident/clients/used.ts';
import { clientsUsing, usersForm, type Users } from '../../compat/incident/clients/users.ts';
import type { LightAgentsPort } from '../../compat/light/light-agents-port.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { keepUsage } from './kept-usage.ts';
import type { State } from './open-state.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { Task } from '../../src/kernel/task.ts';

export interface IncidentParts extends Pick<State, 'journal' | 'space' | 'store'> {
  readonly config: AgentConfig;
  readonly fleet: RunningFleet;
  readonly log: Log;
  /** This gateway's own HTTP API. */
  readonly serve: Serve;
  readonly lightAgents: () => LightAgentsPort;
  readonly resolve: AccessControl['resolve'];
  /** The secrets that this gateway holds, by their keys in the configuration. '': none is set. */
  readonly configuredTokens: () => readonly (readonly [key: string, secret: string])[];
}

export interface Incidents {
  readonly port: IncidentPort;
  readonly counts: ClientCounts;
  /** Where the responses of light agents are counted for `grapevine top`. Undefined while nobody looks. */
  readonly agentResponses: () => ResponseSink | undefined;
  /** Responds to a call of another gateway. */
  readonly answer: AllGateways['answer'];
  start(): void;
  stop(): Promise<unknown>;
}

/** Counting costs a light agent's cheapest reads about a tenth of their time, so it ends this long after the last look. */
const countsForMs = 10 * 60_000;
const contactEveryMs = 1000;
const describeMsMax = 2000;

/** The history of keys and of checks, and the counts of recent requests. */
export function openIncidents(parts: IncidentParts): Incidents {
  const { config, fleet, journal, space, log, serve } = parts;
  const { clock } = fleet.port;
  const dataDir = config.stateInMemory ? undefined : config.dataDir;
  const file = dataDir === undefined ? ':memory:' : join(dataDir, 'history.db');
  const keys =
    config.history &&
    new KeyRecorder({ ...config.history, file, clock, log, roomBytes: () => space.roomBytes });
  const isLeftBehind = (): boolean => keys === undefined && existsSync(file);
  const leftBehind = `the history of keys is off, but earlier values remain on the disk: delete ${file}*`;
  if (isLeftBehind()) log.warn(leftBehind);

  const checks = new CheckHistory(clock.fleetMs());
  let contactMs = clock.monoMs();
  const contact = new Task(clock, {
    retryMs: contactEveryMs,
    round: () => {
      // The age is that of the last round, so a process that was frozen since then notices that too.
      if (clock.monoMs() - contactMs > behindMs) checks.mayMissUntil(clock.fleetMs());
      contactMs = clock.monoMs() - fleet.port.freshness({ kind: 'catalog' }).lastContactMs;
      return Promise.resolve(contactEveryMs);
    },
  });
  fleet.loop.onCommit(() => {
    for (const change of journal.takeStatuses()) checks.add(change);
    if (keys === undefined) return;
    const changed = journal.takeKeys();
    // What a new gateway fetches has not changed.
    if (fleet.machine.isComplete) keys.add(changed);
  });

  const purge = async (prefix: string): Promise<object> => {
    if (isLeftBehind()) throw new Error(leftBehind);
    await keys?.flush();
    const changes = await keys?.file.call('purge', prefix, clock.fleetMs());
    if (changes !== undefined) log.info({ prefix, changes }, 'the history of keys was purged');
    return {};
  };

  const counts = new ClientCounts(clock.monoMs);
  const usage = dataDir === undefined ? undefined : keepUsage(counts, dataDir, clock, log);
  const ofAgents: ResponseSink = {
    add: (responses, asker) => asker && countResponses(counts, responses, asker.host),
  };
  let lookedMs = -Infinity;
  const isLookedAt = (): boolean => clock.monoMs() - lookedMs < countsForMs;
  const look = (): RecentCounts => {
    const lacksAgents = !isLookedAt() && parts.lightAgents().readiness.hosts !== 0;
    lookedMs = clock.monoMs();
    return { ...recentCountsOf(counts), lacksAgents };
  };

  const users = async (used: Used): Promise<Users> => {
    const configured =
      used.of === 'token' ? parts.configuredTokens().filter(([, secret]) => secret !== '') : [];
    const settings = await Promise.all(
      configured.map(async ([key, secret]) => {
        const found = await parts.resolve(secret);
        return found.kind === 'caller' && found.caller.accessorId === used.name ? key : [];
      }),
    );
    return { clients: clientsUsing(counts, used), settings: settings.flat() };
  };

  const gateways = new AllGateways(fleet.port, async (call) => {
    if (call.kind === 'users') return users(call.used);
    if (call.kind === 'purge') return purge(call.prefix);
    if (call.kind === 'erase') return parts.store.eraseDeleted().then(() => ({}));
    if (call.kind === 'top') return look();
    const steps = ownDependencies(
      fleet.machine.replica.view,
      fleet.port,
      counts,
      parts.lightAgents().attachments,
    );
    return scheduler.run('finding what clients need of other regions', steps);
  });
  return {
    port: {
      keys,
      checks,
      purge: (prefix) => gateways.purge(prefix),
      recentCounts: () => gateways.ask({ kind: 'top' }, recentCountsForm),
      users: (used) => gateways.ask({ kind: 'users', used }, usersForm),
      dependencies: () => gateways.ask({ kind: 'dependencies' }, dependenciesForm),
      describeToken: (accessorId, secret) => describeToken(serve, accessorId, secret).catch(() => undefined),
    },
    counts,
    agentResponses: () => (isLookedAt() ? ofAgents : undefined),
    answer: gateways.answer,
    start: () => [contact, keys, usage].forEach((each) => each?.start()),
    stop: () => Promise.all([contact.stop(), keys?.stop(), usage?.stop()]),
  };
}

/** The API knows whether Consul or the gateways have the tokens. As a request of the UI, this one is not counted. */
async function describeToken(serve: Serve, accessorId: string, secret: string): Promise<string> {
  const { body } = await serveInProcess(serve, {
    method: 'GET',
    url: `/v1/acl/token/${accessorId}?stale`,
    headers: { 'x-consul-token': secret, 'x-grapevine-ui': '1' },
    signal: AbortSignal.timeout(describeMsMax),
  });
  return z.object({ Description: z.string() }).parse(JSON.parse(body.toString())).Description;
}
