// Lag and rates of the last minutes. Only the browser's tab remembers them, also over a reload.

export const pointsMax = 180;
const storageKey = 'grapevine-history';

/** null: not known at that time. */
export type Series = readonly (number | null)[];

interface Stored {
  readonly atMs: number;
  readonly series: readonly (readonly [string, Series])[];
}

export class History {
  readonly #series = new Map<string, Series>();

  /** Continues what this tab has stored, after a gap for the time in which the page was not open. */
  constructor(pointMs: number) {
    const stored = JSON.parse(sessionStorage.getItem(storageKey) ?? 'null') as Stored | null;
    if (stored === null) return;
    const missed = Math.min(pointsMax, Math.max(0, Math.floor((Date.now() - stored.atMs) / pointMs) - 1));
    const gap = Array.from({ length: missed }, () => null);
    for (const [name, series] of stored.series) this.#series.set(name, [...series, ...gap].slice(-pointsMax));
  }

  /** Adds a point to each of these series, and forgets all others. */
  add(points: ReadonlyMap<string, number | null>): void {
    const series = [...points].map(
      ([name, value]) => [name, [...this.of(name), value].slice(-pointsMax)] as const,
    );
    this.#series.clear();
    for (const [name, values] of series) this.#series.set(name, values);
    try {
      sessionStorage.setItem(storageKey, JSON.stringify({ atMs: Date.now(), series } satisfies Stored));
    } catch {
      // Thousands of rules exceed the browser's quota. The charts then start again with each reload.
    }
  }

  of(name: string): Series {
    return this.#series.get(name) ?? [];
  }
}
