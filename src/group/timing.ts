// Timing concerns only progress. No rule of the protocol trusts a clock.

export const heartbeatMs = 100;
/** A standby stands after a silence between these two. */
export const [silenceMsMin, silenceMsMax] = [600, 1000];
/** A server that was heard within this time counts as present. It is below `silenceMsMin`, so the first who stands can win. */
export const presentMs = silenceMsMin - heartbeatMs;
/** A leader that hears no majority for this long steps down. */
export const majorityMsMax = 1000;
/** An idle leader offers an empty batch this often, so that the group's stamp keeps up with the time. */
export const idleMsMax = 3000;
/** After this long without a leader, a standby serves default reads alone. */
export const leaderlessMsMax = 2000;

/** Waits double with each failed election: a vote costs two flushes, so slow disks would otherwise never elect. */
export function patience(elections: number): number {
  return 2 ** Math.min(Math.max(elections - 1, 0), 4);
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
