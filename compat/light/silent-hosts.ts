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
  #runningMs = 0;
  #lastTickMs: number | undefined;
  /** Hosts are heard one by one when the load ends. So the last of them get the usual time after a mass failure. */
  #massFailureSeenMs = -Infinity;
  #silent = 0;
  /**
   * When the last of the hosts that an earlier process left behind has attached, here or elsewhere. The others' silence counts from
   * then, because a thousand hosts need more than `silenceMsMax` for their TLS handshakes. It moves on while any hosts attach here in
   * quick succession, since the awaited ones may be at the end of that crowd.
   */
  #arrivedMs = 0;
  #attachedMs = -Infinity;

  /** `share`: more than this part of the hosts, from 0 to 1, are a mass failure. */
  constructor(share: number) {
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
    const isAfterMassFailure = this.#runningMs - this.#massFailureSeenMs < silenceMsMax;
    const areArriving = this.#runningMs - this.#arrivedMs < silenceMsMax;
    const failed: string[] = [];
    for (const [node, { heardMs, wasHeard }] of this.#hosts) {
      // A heartbeat is dated to the tick before it, so that one more must pass.
      const limitMs = (wasHeard ? isAfterMassFailure : areArriving)
        ? massFailureMsMax - tickMs
        : silenceMsMax + tickMs;
      if (this.#runningMs - heardMs >= limitMs) failed.push(node);
    }
    return failed;
  }
}
