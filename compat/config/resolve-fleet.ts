import { defaultGroupSettings } from '../../src/node/groups/group-forming.ts';
import { lanProfile, wanProfile, type SwimProfile } from '../../src/swim/profile.ts';
import type { ZoneRule } from '../fleet/zone-placement.ts';
import { fillAddressTemplate } from './address-template/fill.ts';
import { isDiscovery } from '../cloud-join/arguments.ts';
import { discoveryProblem, discoveryWarnings } from '../cloud-join/discover.ts';
import type { AgentConfig, GossipConfig, GossipTiming, JoinConfig } from './agent-config.ts';
import type { Fragment } from './config-schema.ts';
import { showValue } from './problems.ts';
import { regionBytesMax } from './resolve-identity.ts';
import type { Settings } from './settings.ts';
import { combinedKeys } from './own-keys.ts';

type Fleet = Pick<AgentConfig, 'join' | 'gossip' | 'zones' | 'leave' | 'rpcHoldMs' | 'groups'>;

const hourMs = 3_600_000;
const retryMsMin = 100;
/** The minimum in Consul's documentation. */
const reconnectMsMin = 8 * hourMs;
/** Highest number of addresses under one key. */
const joinAddressesMax = 256;
/** Highest number of rules for zones. All are evaluated whenever membership changes. */
const zoneRulesMax = 256;
/** Longest prefix of a zone. Prefixes are replicated to every gateway. */
const zonePrefixBytesMax = 512;
/** Lengths of AES-128, -192 and -256 keys. */
const keyBytesAllowed: readonly number[] = [16, 24, 32];

/** Settings for joining, gossip, zones and leaving. */
export function resolveFleet(
  settings: Settings,
  { bindAddr, ports }: Pick<AgentConfig, 'bindAddr' | 'ports'>,
  server: boolean,
): Fleet {
  const { set } = settings;
  const { leave_drain_time: drain, rpc_hold_timeout: hold } = set.performance ?? {};
  refuseWithoutGossip(settings, ports);
  return {
    join: resolveJoin(settings, ports.serfWan !== -1),
    gossip: resolveGossip(settings, bindAddr),
    zones: resolveZones(settings),
    leave: {
      // As in Consul: a stopped server stays a member, a client leaves.
      onTerminate: set.leave_on_terminate ?? !server,
      skipOnInterrupt: set.skip_leave_on_interrupt ?? server,
      drainMs: settings.durationMs('performance.leave_drain_time', drain, 5000),
    },
    rpcHoldMs: settings.durationMs('performance.rpc_hold_timeout', hold, 7000),
    groups: resolveGroups(settings),
  };
}

function resolveGroups(settings: Settings): Fleet['groups'] {
  const { performance, autopilot } = settings.set;
  const { multiplier, replacesFailed, stableMs } = defaultGroupSettings;
  const given = performance?.raft_multiplier ?? multiplier;
  if (given < 1 || given > 10)
    settings.reject(
      'performance.raft_multiplier',
      `performance.raft_multiplier cannot be ${given}. Must be between 1 and 10`,
    );
  return {
    multiplier: given,
    replacesFailed: autopilot?.cleanup_dead_servers ?? replacesFailed,
    stableMs: settings.durationMs(
      'autopilot.server_stabilization_time',
      autopilot?.server_stabilization_time,
      stableMs,
    ),
  };
}

/** Refuses settings that need gossip if its port is disabled. */
function refuseWithoutGossip(settings: Settings, ports: AgentConfig['ports']): void {
  const { set } = settings;
  const lan = (['start_join', 'retry_join'] as const).find((key) => (set[key] ?? []).length > 0);
  if (ports.serfLan === -1 && lan !== undefined) {
    settings.reject(lan, `${lan} cannot be followed: ports.serf_lan turns this gossip off`);
  }
  if (ports.serfLan === -1 && (set.bootstrap_expect ?? 0) > 1) {
    settings.reject(
      'bootstrap_expect',
      'bootstrap_expect > 1 waits for others: ports.serf_lan turns gossip off',
    );
  }
}

function resolveJoin(settings: Settings, hasWan: boolean): JoinConfig {
  const { set } = settings;
  const wan = (key: 'start_join_wan' | 'retry_join_wan'): readonly string[] => {
    if (hasWan) return joinAddresses(settings, key);
    if ((set[key] ?? []).length > 0)
      settings.warn(`${key} is not followed: ports.serf_wan turns this gossip off`);
    return [];
  };
  const reconnect = (key: 'reconnect_timeout' | 'reconnect_timeout_wan'): number =>
    // As in Consul, 0 means the default.
    atLeastMs(settings, key, settings.durationMs(key, set[key], 0) || 72 * hourMs, reconnectMsMin, '8h');
  const interval = (key: 'retry_interval' | 'retry_interval_wan'): number =>
    atLeastMs(settings, key, settings.durationMs(key, set[key], 30_000), retryMsMin, '100ms');
  return {
    startJoin: joinAddresses(settings, 'start_join'),
    startJoinWan: wan('start_join_wan'),
    retryJoin: joinAddresses(settings, 'retry_join'),
    retryJoinWan: wan('retry_join_wan'),
    retryIntervalMs: interval('retry_interval'),
    retryIntervalWanMs: interval('retry_interval_wan'),
    // As in Consul, a negative number also means no limit.
    retryAttemptsMax: Math.max(0, set.retry_max ?? 0),
    retryAttemptsWanMax: Math.max(0, set.retry_max_wan ?? 0),
    rejoinAfterLeave: set.rejoin_after_leave ?? false,
    reconnectMsMax: reconnect('reconnect_timeout'),
    reconnectWanMsMax: reconnect('reconnect_timeout_wan'),
  };
}

/** Raises a value to the minimum, with a warning. */
function atLeastMs(settings: Settings, key: string, valueMs: number, minMs: number, minText: string): number {
  if (valueMs >= minMs) return valueMs;
  settings.warn(`${key} is less than ${minText}: ${minText} is taken`);
  return minMs;
}

function joinAddresses(
  settings: Settings,
  key: 'start_join' | 'start_join_wan' | 'retry_join' | 'retry_join_wan',
): readonly string[] {
  const entries = settings.set[key] ?? [];
  const addresses = entries.flatMap((given) => {
    if (isDiscovery(given)) {
      const problem = discoveryProblem(given);
      if (problem === undefined) {
        for (const warning of discoveryWarnings(given)) settings.warn(`${key}: ${warning}`);
        return [given];
      }
      // Without another entry the gateway would run alone.
      if (entries.some((other) => !isDiscovery(other) || discoveryProblem(other) === undefined)) {
        settings.warn(`${key}: an entry is skipped: ${problem}`);
      } else {
        settings.reject(
          key,
          `${key}: ${problem}`,
          'for other clouds exec=PROGRAM, which prints addresses, or a DNS name, all of whose addresses are tried',
        );
      }
      return [];
    }
    const filled = fillAddressTemplate(given, settings.host);
    if (!filled.ok) {
      settings.reject(key, `${key}: ${filled.error}`);
      return [];
    }
    const found = filled.value.split(/\s+/).filter((each) => each !== '');
    if (found.length === 0) settings.warn(`${key}: ${showValue(given)} gives no address`);
    return found;
  });
  if (addresses.length <= joinAddressesMax) return addresses;
  settings.reject(
    key,
    `${key} names ${addresses.length} addresses`,
    `up to ${joinAddressesMax}; one that can be reached is enough`,
  );
  return [];
}

function resolveGossip(settings: Settings, bindAddr: string): GossipConfig {
  const { set } = settings;
  return {
    encryptKey: resolveEncryptKey(settings),
    encryptVerifyIncoming: set.encrypt_verify_incoming ?? true,
    encryptVerifyOutgoing: set.encrypt_verify_outgoing ?? true,
    disableKeyringFile: set.disable_keyring_file ?? settings.devMode,
    allowPlaintext: combinedKeys.allowPlaintext.read(settings),
    bindLan: settings.address('serf_lan', set.serf_lan) ?? bindAddr,
    bindWan: settings.address('serf_wan', set.serf_wan) ?? bindAddr,
    lanAllowedCidrs: settings.cidrs('serf_lan_allowed_cidrs', set.serf_lan_allowed_cidrs),
    wanAllowedCidrs: settings.cidrs('serf_wan_allowed_cidrs', set.serf_wan_allowed_cidrs),
    disableCoordinates: set.disable_coordinates ?? false,
    lan: resolveTiming(settings, 'gossip_lan', set.gossip_lan, lanProfile),
    wan: resolveTiming(settings, 'gossip_wan', set.gossip_wan, wanProfile),
  };
}

/** The timing of dev mode in Consul 1.8.7, for both pools. It detects failures quickly. */
const devTiming: Partial<GossipTiming> = {
  gossipIntervalMs: 100,
  probeIntervalMs: 100,
  probeTimeoutMs: 100,
  suspicionMult: 3,
};

function resolveTiming(
  settings: Settings,
  block: string,
  set: Fragment['gossip_lan'] = {},
  profile: SwimProfile,
): GossipTiming {
  const defaults: GossipTiming = settings.devMode ? { ...profile, ...devTiming } : profile;
  const count = (key: 'gossip_nodes' | 'suspicion_mult' | 'retransmit_mult', byDefault: number): number =>
    settings.within(`${block}.${key}`, set[key], { min: 1, max: 64, byDefault });
  const time = (key: 'gossip_interval' | 'probe_interval' | 'probe_timeout', byDefaultMs: number): number => {
    const valueMs = settings.durationMs(`${block}.${key}`, set[key], byDefaultMs);
    if (valueMs >= 10 && valueMs <= 60_000) return valueMs;
    settings.reject(`${block}.${key}`, `${block}.${key} cannot be ${showValue(set[key])}`, '10ms to 1m');
    return byDefaultMs;
  };
  const probeIntervalMs = time('probe_interval', defaults.probeIntervalMs);
  const probeTimeoutMs = time('probe_timeout', Math.min(defaults.probeTimeoutMs, probeIntervalMs));
  if (probeTimeoutMs > probeIntervalMs) {
    settings.warn(`${block}.probe_timeout is longer than ${block}.probe_interval: the interval is taken`);
  }
  return {
    gossipNodes: count('gossip_nodes', defaults.gossipNodes),
    gossipIntervalMs: time('gossip_interval', defaults.gossipIntervalMs),
    probeIntervalMs,
    probeTimeoutMs: Math.min(probeTimeoutMs, probeIntervalMs),
    suspicionMult: count('suspicion_mult', defaults.suspicionMult),
    retransmitMult: count('retransmit_mult', defaults.retransmitMult),
  };
}

function resolveZones(settings: Settings): readonly ZoneRule[] {
  const key = 'grapevine.zones';
  const given = combinedKeys.zones.read(settings);
  if (given.length > zoneRulesMax) {
    settings.reject(key, `${key} holds ${given.length} rules`, `up to ${zoneRulesMax}`);
    return [];
  }
  const seen = new Set<string>();
  return given.flatMap((rule, at) => {
    const { prefix = '', region = '', gateway = '' } = rule;
    const problem = zoneProblem(rule) ?? (seen.has(prefix) ? 'its prefix has a rule already' : undefined);
    seen.add(prefix);
    if (problem !== undefined) {
      settings.reject(key, `${key}[${at}] (prefix ${showValue(prefix)}): ${problem}`);
      return [];
    }
    return [
      region === '' ? { prefix, gateway } : { prefix, region, ...(rule.group === true && { group: true }) },
    ];
  });
}

type ZoneFragment = NonNullable<NonNullable<Fragment['grapevine']>['zones']>[number];

function zoneProblem({ prefix = '', region = '', gateway = '', group }: ZoneFragment): string | undefined {
  if (prefix === '') return 'the root zone belongs to the gateway that founded the datacenter: name a prefix';
  if (Buffer.byteLength(prefix) > zonePrefixBytesMax) return `longer than ${zonePrefixBytesMax} bytes`;
  if (/\p{Cc}/u.test(prefix)) return 'its prefix holds a control character';
  if (region === '' && gateway === '') return 'it needs a region or a gateway';
  if (region !== '' && gateway !== '') return 'both a region and a gateway: name one of them';
  if (group === true && region === '') return 'a group is made of the servers of a region: name one';
  if (Buffer.byteLength(region) > regionBytesMax) return `a region has at most ${regionBytesMax} bytes`;
  return undefined;
}

/** Messages never contain the key, because they may be logged. */
function resolveEncryptKey(settings: Settings): string | undefined {
  // Go's base64 skips line breaks, such as the one at the end of a file.
  const key = settings.set.encrypt?.replaceAll(/[\r\n]/g, '');
  if (key === undefined || key === '') return undefined;
  const allowed = '16, 24 or 32 bytes in base64, as `grapevine keygen` prints';
  if (!/^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/.test(key)) {
    settings.reject('encrypt', 'encrypt has invalid key: illegal base64 data', allowed);
    return undefined;
  }
  const bytes = Buffer.from(key, 'base64').length;
  if (!keyBytesAllowed.includes(bytes)) {
    settings.reject(
      'encrypt',
      `encrypt has invalid key: key size must be 16, 24 or 32 bytes, and this one has ${bytes}`,
      allowed,
    );
  }
  return key;
}
