import { randomBytes } from 'node:crypto';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { joinProblem, selfFacts } from './membership-rules.ts';
import { PeerServices } from '../../compat/fleet/peer-services.ts';
import { GossipFleet, type RunningFleet } from '../../compat/fleet/gossip-fleet.ts';
import { decideGossip } from '../../compat/config/decide-gossip.ts';
import type { GatewayFacts } from '../../compat/routes/context.ts';
import { sessionTtlMs } from '../../compat/routes/session/decode.ts';
import { registersPerEntryMax, type OriginId } from '../../src/crdt/log-entry.ts';
import { instant, systemClock } from '../../src/io/host/clock.ts';
import { addressFilter } from '../../src/io/gossip/address-filter.ts';
import { openTransport, type GossipTransport, type Received } from '../../src/io/gossip/transport.ts';
import { keyringFile, loadKeyring } from '../../src/io/gossip/keyring-file.ts';
import type { Keyring } from '../../src/io/gossip/keyring.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { loadMembers, memberKeeper, rememberLeaving } from '../../src/io/store/persisted-members.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { MemberChange, Pool } from '../../src/node/machine-port.ts';
import { decodeMessage, encodeMessage, type Message } from '../../src/node/message.ts';
import type { Replica } from '../../src/node/replica/replica.ts';
import type { LoopStalls } from '../../src/runtime/loop-stalls.ts';
import { DriveLoop, type AdapterEffect } from '../../src/runtime/drive-loop.ts';
import type { Store } from '../../src/state/store.ts';
import { lanProfile, wanProfile, type SwimProfile } from '../../src/swim/profile.ts';
import { endpointText, type Endpoint } from '../../src/wire/endpoint.ts';
import { MalformedError } from '../../src/wire/schema.ts';
import { wanRelay } from '../../compat/fleet/wan-neighbour.ts';
import { OnlyCopy } from '../../compat/fleet/only-copy.ts';
import { receivesZone } from '../../compat/fleet/takeover.ts';
import { coreTag } from '../../src/node/core-tag.ts';
import { CoreLoad } from '../../src/runtime/core-load.ts';

export interface FleetParts {
  readonly config: AgentConfig;
  readonly gateway: GatewayFacts;
  readonly store: Store;
  readonly replica: Replica;
  readonly log: Log;
  readonly onFatal: (error: unknown) => void;
  /** The others do not have this gateway: another one has its name or id. The process must stop. */
  readonly onRefused: (reason: string) => void;
  readonly onDefect: (error: unknown) => void;
  readonly stalls: LoopStalls;
}

/** What other gateways ask of this one's process; to be had once its other parts are there. */
export type Services = Pick<
  ConstructorParameters<typeof PeerServices>[0],
  | 'onEvent'
  | 'renewSession'
  | 'http'
  | 'migration'
  | 'sealingKey'
  | 'share'
  | 'restore'
  | 'incident'
  | 'revocations'
  | 'untilHas'
  | 'hostKeys'
>;

export interface Fleet extends RunningFleet {
  readonly services: PeerServices;
  /** Undefined where a pool is off. */
  readonly transports: Readonly<Record<Pool, GossipTransport | undefined>>;
  /** Empty if gossip is not encrypted. */
  readonly gossipKeys: () => readonly string[];
  serve(services: Services): void;
  /** As `OnlyCopy.problem`. */
  readonly leaveProblem: () => Promise<string | undefined>;
  close(): Promise<void>;
}

/**
 * Opens the gossip ports and makes the machine of this gateway and the loop that drives it.
 * @throws StartupError when a port or the keyring cannot be had
 */
export async function openFleet(parts: FleetParts): Promise<Fleet> {
  const { config, gateway, store, replica, log } = parts;
  const keyring = openKeyring(config, log);
  let late: Services | undefined;
  let onServed: (all: Services) => void = () => undefined;
  const served = new Promise<Services>((resolve) => (onServed = resolve));
  let relay: ReturnType<typeof wanRelay> | undefined;
  const onlyCopy = new OnlyCopy(replica, systemClock);
  const services = new PeerServices({
    nodeName: gateway.nodeName,
    keyring,
    onEvent: (event) => void served.then((all) => all.onEvent(event)),
    // It waits for the start to end: "not found" would make the client give up its locks.
    renewSession: (id) => late?.renewSession(id) ?? served.then((all) => all.renewSession(id)),
    revocations: (body, from) => late?.revocations?.(body, from),
    untilHas: (position, from) => late?.untilHas?.(position, from),
    hostKeys: () => late?.hostKeys?.(),
    sealingKey: (body, from) => late?.sealingKey?.(body, from),
    share: (body, pool) => late?.share?.(body, pool) ?? Promise.reject(new Error('not ready yet')),
    incident: (body) => late?.incident?.(body),
    restore: (body) => late?.restore?.(body),
    receivesZone: (grant) => receivesZone(replica, systemClock, grant),
    hasLogs: (logs) => onlyCopy.hasLogs(logs),
    wanRelay: (body) => relay?.(body),
    http: (body) => {
      const http = late?.http;
      return http === undefined ? Promise.reject(new Error('not ready yet')) : http(body);
    },
    migration: (body, from) => {
      const migration = late?.migration;
      return migration === undefined ? Promise.reject(new Error('not ready yet')) : migration(body, from);
    },
  });
  let counts = { malformed: 0 };
  let machine: GatewayMachine | undefined;
  let loop: DriveLoop | undefined;
  const open = (pool: Pool): Promise<GossipTransport | undefined> =>
    openPool(parts, pool, keyring, {
      cluster: () => (pool === 'lan' ? (machine?.cluster ?? '') : ''),
      onReceived: ({ from, cluster, messages: raw }) => {
        // A frame may bring dozens of pages, or of requests for them. A commit can end between two inputs.
        for (const each of raw) {
          try {
            loop?.input({ kind: 'received', pool, from, cluster, messages: [decodeMessage(each)] });
          } catch (error) {
            if (!(error instanceof MalformedError)) throw error;
            counts = { malformed: counts.malformed + 1 };
          }
        }
      },
      onLost: (to, reason) => loop?.input({ kind: 'lost', pool, to, reason }),
    });
  const lan = await open('lan');
  const wan = await open('wan').catch(async (error: unknown) => {
    await lan?.close();
    throw error;
  });
  const transports = { lan, wan };
  const kept = loadMembers(store, config.join.rejoinAfterLeave);
  store.transact(() => rememberLeaving(store, false));
  machine = new GatewayMachine({
    replica,
    cluster: store.getMeta('cluster') ?? '',
    incarnation: kept.incarnation,
    known: kept.members,
    removed: kept.removed,
    rejoins: kept.hasLeft === true && config.join.startJoin.length + config.join.retryJoin.length > 0,
    self: selfFacts(config, gateway, lan?.advertise),
    profile: profileOf(config, 'lan'),
    ...(wan === undefined
      ? {}
      : {
          wan: {
            name: `${gateway.nodeName}.${gateway.datacenter}`,
            endpoint: wan.advertise,
            profile: profileOf(config, 'wan'),
          },
        }),
    random: Math.random,
    now: instant(),
    ownerWaitMs: config.rpcHoldMs,
    groups: config.groups,
    postponesLarge: true,
    ttlMsOf: sessionTtlMs,
    newOrigin: () => randomBytes(16).toString('hex') as OriginId,
    persist: memberKeeper(store, kept),
    refuses: (facts) =>
      joinProblem(facts, {
        datacenter: gateway.datacenter,
        store,
        isEncrypted: keyring?.verifyOutgoing === true,
      }),
  });
  const running = machine;
  const encoded = encoder();
  const carryOut = (effect: AdapterEffect): void => {
    switch (effect.kind) {
      case 'send':
        transports[effect.pool]?.send(effect.to, effect.channel, encoded(effect.message), effect.bulk);
        return;
      case 'member':
        logMember(log, effect.pool, effect.change);
        if (effect.change.event !== 'suspect') port.membersChanged(effect.change.member.facts.id);
        return;
      case 'called': {
        const { pool, to, id, service } = effect;
        void services
          .answer(effect)
          .then((result) => loop?.input({ kind: 'call-answer', pool, to, id, service, result }));
        return;
      }
      case 'cluster':
        log.info({ cluster: effect.id }, 'this gateway now belongs to a cluster');
        return;
      case 'conflict':
        log.error(
          {
            member: effect.name,
            ours: endpointText(effect.ours.endpoint),
            theirs: endpointText(effect.theirs.endpoint),
          },
          'two gateways claim one name or id: stop one of them, or give it another node_name',
        );
        return;
      case 'refused':
        log.error({ pool: effect.pool, from: endpointText(effect.from), reason: effect.reason }, effect.text);
        // It said goodbye already: others know another one by its name or id, and it must not go on beside that one.
        if (effect.final && effect.pool === 'lan') parts.onRefused(effect.text);
        return;
      case 'notice':
        log[effect.level](effect.facts, effect.text);
        return;
    }
  };
  const core = new CoreLoad();
  loop = new DriveLoop({
    machine: running,
    store,
    now: instant,
    onEffect: carryOut,
    onBatch: () => {
      lan?.flush();
      wan?.flush();
      port.committed();
    },
    onSentEarly: () => lan?.flush(),
    onFatal: parts.onFatal,
    onDefect: parts.onDefect,
    stalls: parts.stalls,
    onSlowDisk: (ms) => {
      if (!core.isBusy) log.warn({ ms: Math.round(ms) }, 'the disk is slow: writes waited for it');
    },
  });
  const port: GossipFleet = new GossipFleet({
    machine: running,
    loop,
    services,
    encrypted: keyring !== undefined,
    regional: config.regional,
    coordinates: !config.gossip.disableCoordinates,
    transport: () => ({ ...transportCounts('lan', lan), ...transportCounts('wan', wan), ...counts }),
    now: instant,
    ownClock: systemClock,
  });
  if (wan !== undefined) relay = wanRelay(port);
  const stopSampling = core.start(() => {
    const value = core.isFull ? 'full' : undefined;
    if (running.swim.self.facts.tags[coreTag] === value) return;
    if (core.isFull) log.warn('the core is full, so clients wait: "grapevine top" shows the busiest');
    else log.info('the core is no longer full');
    loop.input({ kind: 'set-tag', name: coreTag, value });
  });
  return {
    machine: running,
    loop,
    port,
    isCoreBusy: () => core.isBusy,
    services,
    transports,
    serve: (given) => {
      late = given;
      onServed(given);
    },
    gossipKeys: () => keyring?.list() ?? [],
    leaveProblem: () => onlyCopy.problem(running, (to, body, waitMs) => port.call(to, 'zone', body, waitMs)),
    close: async () => {
      stopSampling();
      await Promise.all([lan?.close(), wan?.close()]);
    },
  };
}

/** The same message often goes to several gateways, one after the other. */
function encoder(): (message: Message) => Uint8Array {
  let last: object | undefined;
  let bytes: Uint8Array = new Uint8Array();
  return (message) => {
    if (message.body === last) return bytes;
    bytes = encodeMessage(message);
    last = message.body;
    return bytes;
  };
}

function openKeyring(config: AgentConfig, log: Log): Keyring | undefined {
  const { gossip, dataDir, stateInMemory } = config;
  const inMemory = gossip.disableKeyringFile || stateInMemory || dataDir === undefined;
  const { keyring, warning } = loadKeyring({
    file: inMemory ? undefined : keyringFile(dataDir, 'lan'),
    encrypt: gossip.encryptKey,
    verifyIncoming: gossip.encryptVerifyIncoming,
    verifyOutgoing: gossip.encryptVerifyOutgoing,
  });
  if (warning !== undefined) log.warn(warning);
  return keyring;
}

interface PoolPorts {
  readonly cluster: () => string;
  readonly onReceived: (received: Received) => void;
  readonly onLost: (to: Endpoint, reason: string) => void;
}

async function openPool(
  { config, log }: FleetParts,
  pool: Pool,
  keyring: Keyring | undefined,
  ports: PoolPorts,
): Promise<GossipTransport | undefined> {
  const { gossip } = config;
  const decision = decideGossip(config, pool, keyring !== undefined);
  if (decision.kind === 'refused') throw new StartupError(decision.message);
  if (decision.kind === 'alone') {
    if (decision.warning !== undefined) log.warn(decision.warning);
    return undefined;
  }
  const port = pool === 'lan' ? config.ports.serfLan : config.ports.serfWan;
  const transport = await openTransport({
    bind: { address: decision.bind, port },
    advertise: { address: pool === 'lan' ? config.advertiseAddr : config.advertiseAddrWan, port },
    pool,
    keyring,
    frameBytesMax: frameBytesOf(config),
    cluster: ports.cluster,
    onReceived: ports.onReceived,
    onLost: (to, _messages, reason) => ports.onLost(to, reason),
    log: log.child({ name: `agent.gossip.${pool}` }),
    allowPlaintext: gossip.allowPlaintext,
    allowed: addressFilter(pool === 'lan' ? gossip.lanAllowedCidrs : gossip.wanAllowedCidrs),
  });
  log.info(
    { pool, address: endpointText(transport.local), encrypted: keyring !== undefined },
    'gossip is listening',
  );
  return transport;
}

/** Above the largest entry of the log: as many values as it holds, each as large as it may be. */
function frameBytesOf({ limits }: AgentConfig): number {
  const largest = registersPerEntryMax * (limits.kvValueBytesMax + 1024);
  return Math.min(Math.max(largest, 72 * 1024 * 1024), 250 * 1024 * 1024);
}

function profileOf({ gossip, join }: AgentConfig, pool: Pool): SwimProfile {
  return pool === 'lan'
    ? { ...lanProfile, ...gossip.lan, reconnectTimeoutMs: join.reconnectMsMax }
    : { ...wanProfile, ...gossip.wan, reconnectTimeoutMs: join.reconnectWanMsMax };
}

function logMember(log: Log, pool: Pool, { event, member, previous }: MemberChange): void {
  const { name, endpoint, region } = member.facts;
  const facts = { pool, member: name, address: endpointText(endpoint), region };
  const was = previous === undefined ? {} : { was: previous.state };
  if (event === 'failed' || event === 'suspect') log.warn({ ...facts, ...was }, `member ${event}`);
  else log.info({ ...facts, ...was }, `member ${event}`);
}

function transportCounts(
  pool: Pool,
  transport: GossipTransport | undefined,
): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {};
  if (transport === undefined) return counts;
  // Counters by reason (drops, losses, errors of the socket) are summed up here; the log names the reasons.
  for (const [name, value] of Object.entries(transport.stats()) as [
    string,
    number | Record<string, number>,
  ][]) {
    const total =
      typeof value === 'number' ? value : Object.values(value).reduce((sum, count) => sum + count, 0);
    counts[`${pool}_${name.replace(/[A-Z]/g, (at) => `_${at.toLowerCase()}`)}`] = total;
  }
  return counts;
}
