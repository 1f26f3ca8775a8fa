import { zeroOf } from './counters.ts';
import { Rows, type RowLists } from './rows.ts';
import { scopeCounts } from './snapshot.ts';
import { type EvidenceWindow, restartedBefore, restartedMs, type RuleRef } from './window.ts';

/** A period as it is saved. It lasts from `fromMs` up to, and not including, `toMs`. */
export interface SavedPeriod extends RowLists {
  readonly fromMs: number;
  readonly toMs: number;
}

interface Period {
  readonly fromMs: number;
  readonly toMs: number;
  readonly rows: Rows;
}

const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000];
const newestWidthMs = 10_000;
/** How wide periods become once they are this old, the oldest first. */
const widths = [
  { ageMs: 35 * dayMs, widthMs: Infinity },
  { ageMs: 2 * dayMs, widthMs: dayMs },
  { ageMs: 2 * hourMs, widthMs: hourMs },
  { ageMs: 20 * minuteMs, widthMs: 10 * minuteMs },
  { ageMs: 2 * minuteMs, widthMs: minuteMs },
] as const;
/** Rows of all ended periods together. A row takes 1 to 5 KB as JSON. */
const rowsMax = 2_048;

/**
 * Keeps counts by time, so that a report can be about any window. Old periods are merged into wider ones and never dropped:
 * the sum over all time stays exact, and only the edges of a window get coarser. No merge crosses the restart of a window.
 */
export class Periods {
  /** Oldest first. */
  #ended: Period[];
  #current: { readonly fromMs: number; readonly rows: Rows };
  /** The latest time that `stamp` returned. The current period cannot end before it. */
  #stampedMs = 0;
  #restartsMs: readonly number[] = [];

  constructor(nowMs: number, saved: readonly SavedPeriod[] = []) {
    this.#ended = saved.map((each) => ({ fromMs: each.fromMs, toMs: each.toMs, rows: Rows.sumOf([each]) }));
    this.#current = { fromMs: Math.max(nowMs, saved.at(-1)?.toMs ?? 0), rows: new Rows() };
  }

  get current(): Rows {
    return this.#current.rows;
  }

  /** The time closest to `nowMs` for which `at` will always return the rows that are current now. */
  stamp(nowMs: number): number {
    const { fromMs } = this.#current;
    const stampMs = Math.min(Math.max(nowMs, fromMs), gridStart(fromMs) + newestWidthMs - 1);
    this.#stampedMs = Math.max(this.#stampedMs, stampMs);
    return stampMs;
  }

  /** The rows of the period that contains a time. */
  at(atMs: number): Rows {
    return this.#ended.find(({ toMs }) => atMs < toMs)?.rows ?? this.current;
  }

  /** Begins a new period where one is due, or where a window was restarted. */
  advance(nowMs: number, restartsMs: readonly number[]): void {
    this.#restartsMs = restartsMs;
    const dueMs = Math.max(gridStart(nowMs), ...restartsMs);
    if (dueMs > this.#current.fromMs) this.split(dueMs);
  }

  /** Ends the current period, at `atMs` or as soon after it as possible. Returns when the next one begins. */
  split(atMs: number): number {
    const { fromMs, rows } = this.#current;
    const toMs = Math.max(atMs, fromMs + 1, this.#stampedMs + 1);
    this.#current = { fromMs: toMs, rows: new Rows() };
    if (rows.size > 0) {
      this.#ended.push({ fromMs, toMs, rows });
      this.#widen(toMs);
    }
    return toMs;
  }

  /** The sum of the periods in a window, and the time that they cover, which may reach beyond the window. */
  within(window: EvidenceWindow, nowMs: number): SavedPeriod {
    const toMs = window.toMs ?? Infinity;
    const inside = this.saved(nowMs)
      .filter((period) => period.toMs > window.fromMs && period.fromMs < toMs)
      .map((period) => {
        const counts = (rule: RuleRef): boolean => period.fromMs >= restartedMs(window.restarts, rule);
        // Responses belong to no rule, so they count from the restart with which the window begins.
        const isEarlier = restartedBefore(window, period.fromMs);
        const isTimed = period.fromMs >= (window.lastBypassMs ?? 0);
        return {
          ...period,
          responses: isEarlier ? [] : (period.responses ?? []),
          cells: period.cells.filter(counts),
          scopes: period.scopes
            .filter(counts)
            .map((each) => (isTimed ? each : { ...each, staleness: zeroOf(scopeCounts.shape.staleness) })),
        };
      })
      .filter(({ cells, scopes, responses }) => cells.length + scopes.length + responses.length > 0);
    const { cells, scopes, responses } = Rows.sumOf(inside);
    return {
      fromMs: Math.min(window.fromMs, inside[0]?.fromMs ?? Infinity),
      toMs: Math.min(nowMs, Math.max(toMs, inside.at(-1)?.toMs ?? 0)),
      cells,
      scopes,
      responses,
    };
  }

  /** All periods, the current one too. The rows are not copied. */
  saved(nowMs: number): readonly SavedPeriod[] {
    const current = { ...this.#current, toMs: Math.max(nowMs, this.#current.fromMs, this.#stampedMs) + 1 };
    return [...this.#ended, current].map(({ fromMs, toMs, rows }) => ({
      fromMs,
      toMs,
      cells: rows.cells,
      scopes: rows.scopes,
      responses: rows.responses,
    }));
  }

  #widen(nowMs: number): void {
    for (const { older, newer } of this.#pairs()) {
      const widthMs = widths.find(({ ageMs }) => nowMs - newer.toMs >= ageMs)?.widthMs;
      if (widthMs === undefined) break;
      if (Math.floor(older.fromMs / widthMs) === Math.floor((newer.toMs - 1) / widthMs))
        this.#mergeBack(newer);
    }
    while (this.#ended.reduce((sum, { rows }) => sum + rows.size, 0) > rowsMax) {
      // Merging the pair that is narrowest relative to its age loses the least precision.
      const loss = ({ older, newer }: Pair): number => (newer.toMs - older.fromMs) / (nowMs - older.fromMs);
      const [least] = this.#pairs().toSorted((a, b) => loss(a) - loss(b));
      if (least === undefined) return;
      this.#mergeBack(least.newer);
    }
  }

  /** Neighbours with no restart between them. */
  #pairs(): readonly Pair[] {
    return this.#ended.flatMap((newer, at) => {
      const older = this.#ended[at - 1];
      if (older === undefined) return [];
      return this.#restartsMs.some((ms) => older.fromMs < ms && ms <= newer.fromMs) ? [] : [{ older, newer }];
    });
  }

  /** Merges a period with the one before it. */
  #mergeBack(newer: Period): void {
    const at = this.#ended.indexOf(newer);
    const older = this.#ended[at - 1];
    if (older === undefined) return;
    const rows = Rows.sumOf([older.rows, newer.rows]);
    this.#ended.splice(at - 1, 2, { fromMs: older.fromMs, toMs: newer.toMs, rows });
  }
}

interface Pair {
  readonly older: Period;
  readonly newer: Period;
}

function gridStart(atMs: number): number {
  return atMs - (atMs % newestWidthMs);
}
