/** Timing and sizes of a pool. Durations in milliseconds. */
export interface SwimProfile {
  /** One member is probed per interval. */
  readonly probeIntervalMs: number;
  /** Least time to wait for a direct answer. Members whose measured round trip is longer get more. */
  readonly probeTimeoutMs: number;
  /** How many others are asked to ping a member that did not respond. */
  readonly indirectProbes: number;
  /** A suspicion lasts at least `suspicionMult * log10(N) * probeIntervalMs` … */
  readonly suspicionMult: number;
  /** … and, until others confirm it, up to this many times that (Lifeguard). */
  readonly suspicionMaxMult: number;
  /** An update is sent `retransmitMult * ceil(log10(N + 1))` times by each member. */
  readonly retransmitMult: number;
  readonly gossipIntervalMs: number;
  readonly gossipNodes: number;
  /** For this long after a member failed it still gets gossip: if it is alive, it learns that it must refute. */
  readonly gossipToDeadMs: number;
  /**
   * Interval at which a member compares its membership with a random other one, in pools of up to 32; grows with
   * log2(N).
   */
  readonly pushPullIntervalMs: number;
  /** Ceiling of the local health score's multiplier (Lifeguard). */
  readonly awarenessMax: number;
  /** How long an answer over a stream may take. */
  readonly streamTimeoutMs: number;
  /** How often members are pinged that failed long ago, or were removed. */
  readonly reconnectIntervalMs: number;
  /** A failed member is forgotten after this. */
  readonly reconnectTimeoutMs: number;
  /** A member that left is forgotten after this. */
  readonly tombstoneMs: number;
  /** How long a leaving member tries to tell others that it leaves. */
  readonly leaveTimeoutMs: number;
  /** How long it then waits for that to spread. */
  readonly leavePropagateMs: number;
  /** Members of a pool at most; further ones are refused. */
  readonly membersMax: number;
  /** Updates that wait to be spread at most; those that were sent most often are dropped first. */
  readonly broadcastsMax: number;
  /** Encoded size of a message in the packet channel at most. */
  readonly packetBytesMax: number;
}

/** memberlist's DefaultLANConfig with the timeouts of Serf and Consul 1.8. Values that are our own are marked. */
export const lanProfile: SwimProfile = {
  probeIntervalMs: 1000,
  probeTimeoutMs: 500,
  indirectProbes: 3,
  suspicionMult: 4,
  suspicionMaxMult: 6,
  retransmitMult: 4,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  gossipToDeadMs: 30_000,
  pushPullIntervalMs: 30_000,
  awarenessMax: 8,
  streamTimeoutMs: 10_000,
  reconnectTimeoutMs: 72 * 3_600_000,
  tombstoneMs: 24 * 3_600_000,
  leaveTimeoutMs: 5000,
  leavePropagateMs: 1000,
  // Our own: Serf tries one failed member every 30 s.
  reconnectIntervalMs: 10_000,
  // Our own: memberlist bounds only the packet (1,400 bytes, for a LAN).
  membersMax: 10_000,
  broadcastsMax: 16_384,
  packetBytesMax: 1100,
};

/** The same for memberlist's DefaultWANConfig. */
export const wanProfile: SwimProfile = {
  ...lanProfile,
  probeIntervalMs: 5000,
  probeTimeoutMs: 3000,
  suspicionMult: 6,
  gossipIntervalMs: 500,
  gossipNodes: 4,
  gossipToDeadMs: 60_000,
  pushPullIntervalMs: 60_000,
  streamTimeoutMs: 30_000,
  reconnectIntervalMs: 30_000,
};

/** memberlist's pushPullScale: twice the interval above 32 members, three times above 64, and so on. */
export function pushPullIntervalMs(profile: SwimProfile, members: number): number {
  return profile.pushPullIntervalMs * (members <= 32 ? 1 : Math.ceil(Math.log2(members) - 5) + 1);
}

/** How often each member sends an update. */
export function retransmitLimit(profile: SwimProfile, members: number): number {
  return profile.retransmitMult * Math.ceil(Math.log10(members + 1));
}
