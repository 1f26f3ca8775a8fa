// Timing concerns only progress. No rule of the protocol trusts a clock.

export const heartbeatMs = 100;
/** Standbys learn this late at most that a slot is chosen. */
export const noticeMs = 5;
/** A standby stands after a silence between these two. They and the next two are multiplied by `Patience.factor`. */
export const [silenceMsMin, silenceMsMax] = [600, 1000];
/** A server that was heard within this time counts as present. It is below `silenceMsMin`, so the first who stands can win. */
export const presentMs = silenceMsMin - heartbeatMs;
/** A leader that hears no majority for this long steps down. */
export const majorityMsMax = 1000;
/** An idle leader offers an empty batch this often, so that the group's stamp keeps up with the time. */
export const idleMsMax = 3000;
/** After this long without a leader, a server reports that it is not ready, and its questions for the head end. */
export const leaderlessMsMax = 2000;

/** How long code outside the protocol waits for the other servers of a group. */
export interface FellowWaits {
  /** An election takes less. */
  readonly electionMs: number;
  /** For the reply to a call, which also waits for the other server's process. */
  readonly callMs: number;
}

/** `responseMsMax`: `leaderlessMsMax`, as it has grown with patience and slow disks. */
export function fellowWaits(multiplier: number, responseMsMax: number): FellowWaits {
  return { electionMs: leaderlessMsMax * multiplier, callMs: 1.5 * responseMsMax };
}

/** Waits double with each failed election: a vote costs two flushes, so slow disks would otherwise never elect. */
export function electionBackoff(elections: number): number {
  return 2 ** Math.min(Math.max(elections - 1, 0), 4);
}

/** Consul's highest `raft_multiplier`. */
const factorMax = 10;
/** What was learned grows by this factor at most with each silence, and halves in this time. */
const [growthMax, halfLifeMs] = [1.5, 300_000];

/**
 * How much longer than on healthy machines a server waits for the others. A server that was silent and then speaks again in the
 * same ballot was slow, not dead, and an election because of it was needless. So waits grow towards twice such a silence.
 */
export class Patience {
  readonly multiplier: number;
  readonly #clock: ListeningClock;
  /** What is added to the multiplier, as of `#learnedAtMs`. */
  #learned = 0;
  #learnedAtMs = 0;

  constructor(multiplier: number, clock: ListeningClock) {
    this.multiplier = multiplier;
    this.#clock = clock;
  }

  get factor(): number {
    if (this.#learned === 0) return this.multiplier;
    return this.multiplier + this.#learned / 2 ** ((this.#clock.ms - this.#learnedAtMs) / halfLifeMs);
  }

  silenceEnded(silentMs: number): void {
    const { factor } = this;
    const wanted = Math.min((2 * silentMs) / silenceMsMin, growthMax * factor, factorMax);
    // After a much longer silence the election was right.
    if (wanted <= factor || silentMs > 4 * factor * silenceMsMax) return;
    this.#learned = wanted - this.multiplier;
    this.#learnedAtMs = this.#clock.ms;
  }
}

/**
 * Counts the time in which this server could listen. A group asks for a tick every `heartbeatMs`, so a longer gap was a stall
 * of its own loop, during which the messages of others have waited unread.
 */
export class ListeningClock {
  /** The monotonic clock at the last reading. */
  realMs: number;
  ms = 0;

  constructor(nowMs: number) {
    this.realMs = nowMs;
  }

  read(nowMs: number): void {
    this.ms += Math.min(nowMs - this.realMs, 1.5 * heartbeatMs);
    this.realMs = nowMs;
  }

  /** When to read again, on the monotonic clock, for something that is due at `dueMs` on this one. */
  nextTickMs(dueMs: number): number {
    return this.realMs + Math.min(Math.max(Math.ceil(dueMs - this.ms), 0), heartbeatMs);
  }
}
