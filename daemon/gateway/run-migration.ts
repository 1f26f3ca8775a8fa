import { join } from 'node:path';
import { decode, encode } from '@msgpack/msgpack';
import type { Metrics } from '../../compat/agent/metrics.ts';
import { knownDatacenters } from '../../compat/fleet/datacenters.ts';
import { askDatacenter, callDatacenter } from '../../compat/fleet/other-datacenter.ts';
import { isLive } from '../../compat/fleet/member-status.ts';
import type { GatewayFacts, RouteContext } from '../../compat/routes/context.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import { openMigrator, type Migrator } from '../../migration/migrator.ts';
import type { GatewayPort, PartMetrics, Leadership } from '../../migration/ports/gateway-port.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { contiguousHead } from '../../src/crdt/seq-ranges.ts';
import { inTime } from '../../src/kernel/clock.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { routeTable } from '../../compat/routes/table.ts';
import { evidenceFile } from '../../migration/report/shadow/evidence-store.ts';
import type { Leadership as GroupLeadership } from '../../src/node/groups/group-leader.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import type { RunningFleet } from '../../compat/fleet/gossip-fleet.ts';
import type { EventLog } from '../../compat/events/event-log.ts';
import { clientsTag } from '../../compat/fleet/full-cores.ts';

export interface MigrationParts {
  readonly settings: MigrationSettings;
  readonly gateway: GatewayFacts;
  readonly replica: Replica;
  readonly fleet: RunningFleet;
  readonly metrics: Metrics;
  readonly log: Log;
  readonly keepBody: GatewayPort['keepBody'];
  /** See `MigratorHost`. */
  readonly events?: EventLog;
  /** What routes are called with; undefined while the gateway is not put together yet. */
  readonly routeContext: () => RouteContext | undefined;
  /** Undefined: the state is in memory, and so is evidence. */
  readonly dataDir: string | undefined;
  /** From 0 to 1. If omitted: Math.random. */
  readonly random?: () => number;
  /** The secret for redaction in reports. If omitted: a random one. The simulator's runs must not differ by it. */
  readonly secret?: Uint8Array;
}

/** The migration of this gateway, all of it. */
export interface RunningMigration extends Migrator {
  /** Responds to what the migrations of other gateways ask. */
  serve(body: Uint8Array, from: string): Promise<Uint8Array>;
}

/** A call's body is bounded by its schema; this bounds what is made of it. */
const decodeBounds = {
  maxStrLength: 16 * 1024 * 1024,
  maxBinLength: 16 * 1024 * 1024,
  maxArrayLength: 1_000_000,
  maxMapLength: 100_000,
  maxExtLength: 0,
};

/** How often a wait for another gateway's log looks, beside at each commit. */
const seenPollMs = 50;

/** How long a stop waits for the migration's work. Docker kills a process 10 s after its signal. */
const stopMsMax = 5000;

type Handler = (body: unknown, from: string) => Promise<unknown>;

/**
 * Makes the migration of this gateway: what it asks of the gateway is made of the gateway's parts. Nothing runs before
 * `start()`. `isLate`: the gateway serves clients already, and has applied every rule that it has heard of.
 */
export function makeMigration(parts: MigrationParts, isLate: boolean): RunningMigration {
  const handlers = new Map<string, Handler>();
  const migrator = openMigrator(gatewayPort(parts, handlers), parts.settings, {
    routes: routeTable,
    routeContext: parts.routeContext,
    store: parts.dataDir === undefined ? undefined : evidenceFile(join(parts.dataDir, 'evidence.json')),
    version: parts.gateway.version,
    secret: parts.secret,
    events: parts.events,
    isLate,
  });
  return {
    ...migrator,
    // Requests to a Consul that does not respond would delay the stop. What they leave undone is repaired as after a crash.
    stop: async () => {
      const stopped = migrator.stop().then(() => true);
      if ((await inTime(parts.fleet.port.clock, stopMsMax, stopped)) === true) return;
      parts.log.warn(
        {},
        `the migration's work did not end within ${stopMsMax / 1000} s: stopping without it`,
      );
    },
    serve: async (body, from) => {
      const call: unknown = decode(body, decodeBounds);
      if (!isCall(call)) throw new Error('malformed call');
      const handler = handlers.get(call.topic);
      if (handler === undefined)
        throw new Error(`it does not know ${JSON.stringify(call.topic.slice(0, 64))}`);
      return encode((await handler(call.body, from)) ?? null);
    },
  };
}

function isCall(call: unknown): call is { readonly topic: string; readonly body: unknown } {
  return typeof call === 'object' && call !== null && 'topic' in call && typeof call.topic === 'string';
}

function gatewayPort(parts: MigrationParts, handlers: Map<string, Handler>): GatewayPort {
  const { gateway, replica, fleet } = parts;
  const { loop, port } = fleet;
  const log = parts.log.child({ name: 'agent.migration' });
  const idOf = (nodeName: string): string | undefined =>
    port.members('lan').find(({ facts }) => facts.name === nodeName)?.facts.id;
  return {
    nodeId: gateway.nodeId,
    nodeName: gateway.nodeName,
    datacenter: gateway.datacenter,
    primaryDatacenter: gateway.primaryDatacenter,
    view: replica.view,
    keepBody: parts.keepBody,
    propose: (command) => new Promise((resolve) => port.propose(command, resolve)),
    onCommit: (listener) => loop.onCommit(listener),
    gateways: () =>
      port
        .members('lan')
        .filter(({ state, leaving }) => state !== 'left' && !leaving)
        .map((member) => ({
          nodeId: member.facts.id,
          nodeName: member.facts.name,
          region: member.facts.region,
          alive: isLive(member),
        })),
    slowClients: {
      tell: (areSlow) => {
        const value = areSlow ? 'slow' : undefined;
        if (port.self('lan').facts.tags[clientsTag] !== value)
          loop.input({ kind: 'set-tag', name: clientsTag, value });
      },
      areAnywhere: () =>
        port.members('lan').some((member) => isLive(member) && clientsTag in member.facts.tags),
    },
    onGatewaysChanged: (listener) => port.onMembersChanged(listener),
    wan: {
      datacenters: () => knownDatacenters(gateway.datacenter, port).slice(1),
      ask: (datacenter, token) => askDatacenter(port, datacenter, { token }),
      call: async (datacenter, topic, body, waitMs) =>
        decode(await callDatacenter(port, datacenter, encode({ topic, body }), waitMs), decodeBounds),
    },
    call: async (nodeName, topic, body, waitMs) => {
      if (nodeName === gateway.nodeName) {
        const handler = handlers.get(topic);
        if (handler === undefined) throw new Error(`nobody serves ${topic}`);
        return handler(body, gateway.nodeId);
      }
      const id = idOf(nodeName);
      if (id === undefined) throw new Error(`${nodeName} is no gateway of this fleet`);
      const result = await port.call(id, 'migration', encode({ topic, body }), waitMs);
      if (!result.ok) throw new Error(`${nodeName}: ${result.error}`);
      return decode(result.body, decodeBounds);
    },
    serve: (topic, handler) => {
      if (handlers.has(topic)) throw new Error(`two parts serve ${topic}`);
      handlers.set(topic, handler);
    },
    ownerOf: (prefix) => {
      const zone = zoneOfKey(replica.zones, prefix);
      return zone && fleet.machine.actorOf(zone.ownerId);
    },
    leaderships: () => fleet.machine.groups.leaderships().map((each) => leadershipPort(fleet, each)),
    serversOf: (ownerId) => replica.groups.get(ownerId)?.seats.map(({ name }) => name),
    fellowServers: () => fleet.machine.groups.fellowServers().map(({ name }) => name),
    lacksMajority: () => fleet.machine.groups.lacksMajority,
    groupWaits: () => ({ callMs: fleet.machine.groups.waits.callMs, ownerWaitMs: port.ownerWaitMs }),
    ownHead: () => ({ origin: replica.origin, seq: replica.headSeq }),
    untilSeen: async (origin, seq, waitMs) => {
      await untilSeen(parts, origin as OriginId, seq, waitMs);
      await loop.flushed();
    },
    backlog: () => {
      const { unacked, queues } = fleet.machine.replication.status(port.now());
      return {
        messages: unacked.messages + queues.write.messages,
        bytes: unacked.bytes + queues.write.bytes,
      };
    },
    isCoreBusy: fleet.isCoreBusy,
    clock: port.clock,
    random: parts.random ?? Math.random,
    log,
    metrics: partMetrics(parts.metrics),
  };
}

function leadershipPort({ loop }: RunningFleet, leadership: GroupLeadership): Leadership {
  const { groupId, ballot } = leadership;
  const propose: Leadership['propose'] = (command) =>
    new Promise((resolve) => loop.proposeAs(leadership, command, resolve));
  return {
    groupId,
    ballot,
    propose,
    settle: async () =>
      (await propose({ kind: 'local', puts: [], deletes: [], catalog: [] })).kind === 'local',
    head: () => leadership.position,
  };
}

/** Polls beside the commits: a position in a log may be reached by a dot that leaves nothing behind. */
function untilSeen(
  { replica, fleet }: MigrationParts,
  origin: OriginId,
  seq: number,
  waitMs: number,
): Promise<void> {
  const reached = (): boolean => {
    if (origin === replica.origin) return replica.headSeq >= seq;
    const log = replica.originLog(origin);
    return log !== undefined && contiguousHead(log.seen) >= seq;
  };
  if (reached()) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const dueMs = fleet.port.clock.monoMs() + waitMs;
    const stop = fleet.loop.onCommit(() => look());
    const timer = setInterval(() => look(), seenPollMs);
    const look = (): void => {
      const isReached = reached();
      if (!isReached && fleet.port.clock.monoMs() < dueMs) return;
      clearInterval(timer);
      stop();
      if (isReached) resolve();
      else reject(new Error(`the log ${origin} did not reach this gateway up to ${seq} within ${waitMs} ms`));
    };
  });
}

function partMetrics(metrics: Metrics): PartMetrics {
  return {
    counter: (name, labels) => {
      const counter = metrics.counter(`grapevine.migration.${name}`, labels);
      return (by) => counter.add(by);
    },
    gauge: (name, read, labels) => metrics.gauge(`grapevine.migration.${name}`, read, labels),
    gauges: (name, read) => metrics.gauges(`grapevine.migration.${name}`, read),
    histogram: (name, labels) => {
      const timings = metrics.timings(`grapevine.migration.${name}`, labels);
      return (value) => timings.observe(value);
    },
  };
}
