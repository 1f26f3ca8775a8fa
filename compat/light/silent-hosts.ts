import { lanProfile } from '../../src/swim/profile.ts';
import { suspicionMsMin, type SuspicionTiming } from '../../src/swim/suspicion.ts';
import { heartbeatMs, silenceMsMax } from './protocol.ts';

/** How often `SilentHosts.tick` is to be called. */
export const tickMs = 500;

/** Fewer silent hosts are never a mass failure, whatever their share. */
export const massFailureHostsMin = 10;
/** In a mass failure a host keeps its last state for this long after its last heartbeat. */
export const massFailureMsMax = 300_000;

/** A host counts towards a mass failure once it has missed two heartbeats. */
const suspectMs = 2.5 * heartbeatMs;

/** Attachments that are less than this apart are a crowd. */
const crowdMs = 1000;

/**
 * After this time without a heartbeat a node is critical. Where `gossip_lan` is more patient than by default, a host may be away for as
 * long as Consul allows at the least: one failed probe and the shortest suspicion. Its last heartbeat precedes that time.
 */
export function allowedSilenceMs(lan: SuspicionTiming, members: number): number {
  const suspicionMs = suspicionMsMin(lan, members);
  if (suspicionMs <= suspicionMsMin(lanProfile, members)) return silenceMsMax;
  return Math.max(silenceMsMax, heartbeatMs + lan.probeIntervalMs + suspicionMs);
}

interface Host {
  heardMs: number;
  /** False for a host that an earlier process of this gateway left behind. It is not part of a mass failure. */
  wasHeard: boolean;
}

/**
 * Decides which of a gateway's hosts have failed. Silence is counted only while the gateway runs, so that its own stall fails
 * nobody. If a large share of them is silent while its core is full, it may just not hear them, and they fail later.
 */
export class SilentHosts {
  readonly #hosts = new Map<string, Host>();
  readonly #share: number;
  readonly #silenceMs: () => number;
  #runningMs = 0;
  #lastTickMs: number | undefined;
  /** Hosts are heard one by one when the load ends. So the last of them get the usual time after a mass failure. */
  #massFailureSeenMs = -Infinity;
  #silent = 0;
  /**
   * When the last of the hosts that an earlier process left behind has attached, to this gateway or elsewhere. The others' silence counts
   * from then, because a thousand hosts need more than `silenceMsMax` for their TLS handshakes. It moves on while any hosts attach to this
   * gateway in quick succession, since the awaited ones may be at the end of that crowd.
   */
  #arrivedMs = 0;
  #attachedMs = -Infinity;

  /** `share`: more than this part of the hosts, from 0 to 1, are a mass failure. `silenceMs`: see `allowedSilenceMs`. */
  constructor(share: number, silenceMs: () => number) {
    this.#silenceMs = silenceMs;
    this.#share = share;
  }

  /** The number of silent hosts during a mass failure; else 0. */
  get inMassFailure(): number {
    return this.#silent;
  }

  heard(node: string): void {
    this.arrived(node);
    this.#hosts.set(node, { heardMs: this.#runningMs, wasHeard: true });
  }

  /** Some host asks this gateway for an attachment, and gets it or is told to wait. */
  attaching(): void {
    this.#attachedMs = this.#runningMs;
  }

  /** Starts counting for a host, unless that is done already. */
  expect(node: string): void {
    if (!this.#hosts.has(node)) this.#hosts.set(node, { heardMs: this.#runningMs, wasHeard: false });
  }

  /** The host has attached to some gateway. */
  arrived(node: string): void {
    if (this.#hosts.get(node)?.wasHeard === false) this.#arrivedMs = this.#runningMs;
  }

  forget(node: string): void {
    this.#hosts.delete(node);
  }

  /** Returns the hosts that have failed, at every tick until they are forgotten. While `isPaused` silence does not count. */
  tick(nowMs: number, isPaused: boolean, hasFullCore: boolean): readonly string[] {
    const passedMs = isPaused ? 0 : Math.min(nowMs - (this.#lastTickMs ?? nowMs), 2 * tickMs);
    if (this.#runningMs - this.#attachedMs < crowdMs) this.#arrivedMs += passedMs;
    this.#runningMs += passedMs;
    this.#lastTickMs = nowMs;
    let [heard, silent] = [0, 0];
    for (const { heardMs, wasHeard } of this.#hosts.values()) {
      if (!wasHeard) continue;
      heard += 1;
      if (this.#runningMs - heardMs >= suspectMs) silent += 1;
    }
    this.#silent = hasFullCore && silent >= massFailureHostsMin && silent > this.#share * heard ? silent : 0;
    if (this.#silent > 0) this.#massFailureSeenMs = this.#runningMs;
    const silenceMs = this.#silenceMs();
    const isAfterMassFailure = this.#runningMs - this.#massFailureSeenMs < silenceMs;
    const areArriving = this.#runningMs - this.#arrivedMs < silenceMs;
    const failed: string[] = [];
    for (const [node, { heardMs, wasHeard }] of this.#hosts) {
      // A heartbeat is dated to the tick before it, so that one more must pass.
      const limitMs = (wasHeard ? isAfterMassFailure : areArriving)
        ? Math.max(massFailureMsMax - tickMs, silenceMs + tickMs)
        : silenceMs + tickMs;
      if (this.#runningMs - heardMs >= limitMs) failed.push(node);
    }
    return failed;
  }
}
