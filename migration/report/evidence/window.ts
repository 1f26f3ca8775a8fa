/** A rule of a migration: a prefix of keys, or the catalog. */
export interface RuleRef {
  readonly of: string;
  readonly prefix: string;
}

/** An operator began a new window: what was counted before it no longer counts for the gates. */
export interface WindowRestart {
  /** Null: all rules. */
  readonly rule: RuleRef | null;
  readonly atMs: number;
  readonly reason: string;
  /** The gateway that took the command. */
  readonly by: string;
}

/** The time that a report is about. Times are wall clock, in milliseconds. */
export interface EvidenceWindow {
  /** Rounded outward to the periods in which evidence is kept. */
  readonly fromMs: number;
  /** Null: until now. */
  readonly toMs: number | null;
  /** Exact: nothing from before a restart is in the window. */
  readonly restarts: readonly WindowRestart[];
  /** The last write that bypassed the gateways. Such writes have no known time, so the copy's staleness counts only after it. */
  readonly lastBypassMs?: number | undefined;
}

export const allTime: EvidenceWindow = { fromMs: 0, toMs: null, restarts: [] };

export function isSameRule(a: RuleRef, b: RuleRef): boolean {
  return a.of === b.of && a.prefix === b.prefix;
}

/** When the window of a rule was last restarted; 0: never. */
export function restartedMs(restarts: readonly Pick<WindowRestart, 'rule' | 'atMs'>[], of: RuleRef): number {
  return restarts.reduce(
    (latest, { rule, atMs }) => (rule === null || isSameRule(rule, of) ? Math.max(latest, atMs) : latest),
    0,
  );
}

/** Whether a restart lies between a time and the beginning of the window. */
export function restartedBefore({ restarts, fromMs }: EvidenceWindow, sinceMs: number): boolean {
  return restarts.some(({ atMs }) => sinceMs < atMs && atMs <= fromMs);
}
