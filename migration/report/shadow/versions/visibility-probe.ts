import type { GatewayMember, GatewayPort } from '../../../ports/gateway-port.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { ScopeKey } from '../../evidence/snapshot.ts';
import { shadowLimits } from '../limits.ts';
import type { GatewayVersions } from './gateway-versions.ts';
import { ask, otherLiveGateways, serve } from '../../../calls/calls.ts';
import { calls } from '../../../calls/table.ts';

/** When the other gateways are asked, counted from the acknowledgement. */
const askAfterMs = [250, 1_000, 5_000, 20_000, 60_000] as const;

interface WatchedWrite {
  readonly at: ScopeKey;
  readonly key: string;
  readonly version: number;
  /** When Consul acknowledged it (monotonic milliseconds). */
  readonly ackMs: number;
  round: number;
  /** Gateways that are not known to have the write. The number says how long after the acknowledgement they had not. */
  readonly missing: Map<string, number>;
}

/**
 * Measures how long it takes until acknowledged writes can be read on the other gateways. Each gateway notes by its own
 * clock when a version arrived, and tells how long ago that was: only durations pass between machines, so their clocks
 * need not agree. A reply was made between asking (s) and hearing (r), both by the clock here. A version that had arrived
 * `a` before it arrived between s − a and r − a, so that the round trip bounds the error.
 */
export class VisibilityProbe {
  readonly #gateway: GatewayPort;
  readonly #evidence: Evidence;
  readonly #watched = new Set<WatchedWrite>();
  readonly #onArrival: (nodeName: string, afterMs: number) => void;
  #asking: Promise<void> | undefined;

  constructor(
    gateway: GatewayPort,
    evidence: Evidence,
    versions: GatewayVersions,
    onArrival: (nodeName: string, afterMs: number) => void,
  ) {
    this.#onArrival = onArrival;
    this.#gateway = gateway;
    this.#evidence = evidence;
    serve(gateway, calls.peek, ({ keys }) => ({
      keys: keys.map(({ key, version }) => versions.since(key, version)),
    }));
  }

  get watched(): number {
    return this.#watched.size;
  }

  /** False: too many writes are watched already. */
  watch(at: ScopeKey, key: string, version: number, ackMs: number): boolean {
    if (this.#watched.size >= shadowLimits.watchedMax) return false;
    const missing = new Map(otherLiveGateways(this.#gateway).map(({ nodeName }) => [nodeName, 0]));
    if (missing.size > 0) this.#watched.add({ at, key, version, ackMs, round: 0, missing });
    return true;
  }

  /** Asks the other gateways for the writes that are due. Called a few times a second. */
  tick(): void {
    this.#asking ??= this.#ask().finally(() => (this.#asking = undefined));
  }

  /** Resolves when no gateway is being asked. */
  async settled(): Promise<void> {
    await this.#asking;
  }

  async #ask(): Promise<void> {
    const nowMs = this.#gateway.clock.monoMs();
    const due = [...this.#watched].filter(({ ackMs, round }) => nowMs - ackMs >= (askAfterMs[round] ?? 0));
    if (due.length === 0) return;
    const others = otherLiveGateways(this.#gateway);
    await Promise.all(
      others.map((member) =>
        this.#askOne(
          member,
          due.filter(({ missing }) => missing.has(member.nodeName)),
        ),
      ),
    );
    for (const write of due) {
      write.round += 1;
      if (write.round < askAfterMs.length && write.missing.size > 0) continue;
      this.#watched.delete(write);
      // A gateway that never had it was stale until it was last asked. Of one that never answered nothing is known.
      for (const [nodeName, lowMs] of write.missing) {
        const region = this.#gateway.gateways().find((member) => member.nodeName === nodeName)?.region;
        if (lowMs === 0) continue;
        this.#count(write.at, region, lowMs, Infinity);
        this.#onArrival(nodeName, lowMs);
      }
    }
  }

  async #askOne({ nodeName, region }: GatewayMember, writes: readonly WatchedWrite[]): Promise<void> {
    if (writes.length === 0) return;
    const { monoMs } = this.#gateway.clock;
    const body = { keys: writes.map(({ key, version }) => ({ key, version })) };
    const askedMs = monoMs();
    const reply = await ask(this.#gateway, nodeName, calls.peek, body).catch(() => undefined);
    if (reply === undefined) return;
    const heardMs = monoMs();
    for (const [at, write] of writes.entries()) {
      const answer = reply.keys[at];
      if (answer === undefined) return;
      const missingMs = write.missing.get(nodeName) ?? 0;
      if (!answer.here) {
        write.missing.set(nodeName, Math.max(missingMs, askedMs - write.ackMs));
        continue;
      }
      write.missing.delete(nodeName);
      const { sinceMs } = answer;
      const lowMs = sinceMs === null ? missingMs : Math.max(missingMs, askedMs - sinceMs - write.ackMs);
      const highMs = heardMs - (sinceMs ?? 0) - write.ackMs;
      this.#count(write.at, region, Math.max(0, lowMs), Math.max(0, lowMs, highMs));
      // A slow link also delays this question, and so widens the bounds. Their middle is right if it is equally slow both ways.
      this.#onArrival(nodeName, (lowMs + highMs) / 2);
    }
  }

  #count(at: ScopeKey, region: string | undefined, lowMs: number, highMs: number): void {
    this.#evidence.visible(at, 'all', lowMs, highMs);
    const own = this.#gateway.gateways().find(({ nodeId }) => nodeId === this.#gateway.nodeId);
    if (region === own?.region) this.#evidence.visible(at, 'zone', lowMs, highMs);
  }
}
