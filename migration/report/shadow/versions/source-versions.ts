import { countLeading } from '../../../../src/kernel/binary-search.ts';
import { LruMap } from '../load/lru-map.ts';

/** What is known of one version of a key at Consul. Times are monotonic milliseconds of this gateway. */
interface SeenVersion {
  /** Consul's ModifyIndex. */
  readonly version: number;
  /** From when on it is certain that Consul has it. */
  firstMs: number;
  /** The last moment at which it was the newest, as far as is known. */
  lastMs: number;
  /** Consul acknowledged it to this gateway, so that `firstMs` is when it was written. */
  acknowledged: boolean;
}

/** How long a response was behind Consul, between two bounds that are equal where it is known exactly. */
export interface Staleness {
  readonly lowMs: number;
  readonly highMs: number;
  readonly versionsBehind: number;
}

/** Guesses. */
const keysMax = 20_000;
const versionsPerKeyMax = 16;

/** Which versions of a key Consul had, and when, as far as acknowledgements and answers tell. */
export class SourceVersions {
  readonly #keys = new LruMap<SeenVersion[]>(keysMax);
  readonly #writeTimes = new WriteTimes();
  #sinceMs: number;

  /** `sinceMs`: when watching began. */
  constructor(sinceMs: number) {
    this.#sinceMs = sinceMs;
  }

  /** The version was the newest at some moment from `fromMs` to `toMs`. At `toMs` it is certain that Consul has it. */
  saw(key: string, version: number, fromMs: number, toMs: number, acknowledged: boolean): void {
    const versions = this.#keys.get(key) ?? [];
    const known = versions.find((each) => each.version === version);
    if (known === undefined) {
      versions.push({ version, firstMs: toMs, lastMs: fromMs, acknowledged });
      versions.sort((a, b) => a.version - b.version);
      if (versions.length > versionsPerKeyMax) versions.shift();
    } else {
      known.firstMs = Math.min(known.firstMs, toMs);
      known.lastMs = Math.max(known.lastMs, fromMs);
      known.acknowledged ||= acknowledged;
    }
    this.#keys.set(key, versions);
  }

  /** At `atMs` Consul had no write of any key above `index`. */
  hadNothingAbove(index: number, atMs: number): void {
    this.#writeTimes.hadNothingAbove(index, atMs);
  }

  /**
   * How far a read that showed `version` and began at `readMs` was behind. Undefined: nothing is known of the key.
   *
   * The time is exact where the write that overwrote the version was acknowledged to this gateway. A write past this
   * gateway happened after the last moment at which Consul had an older version, or a lower index, and before it was
   * first seen. One that came right before a write through this gateway goes unseen: the true time is greater then, by the
   * time between the two.
   */
  staleness(key: string, version: number, readMs: number): Staleness | undefined {
    const versions = this.#keys.peek(key);
    if (versions === undefined) return undefined;
    const newer = versions.filter((each) => each.version > version);
    if (newer.length === 0) return { lowMs: 0, highMs: 0, versionsBehind: 0 };
    const first = newer.reduce((a, b) => (b.firstMs < a.firstMs ? b : a));
    const lowMs = Math.max(0, readMs - first.firstMs);
    const versionsBehind = newer.filter(({ firstMs }) => firstMs <= readMs).length;
    const isShownKnown = versions.some((each) => each.version === version);
    if (first.acknowledged && (isShownKnown || lowMs === 0)) return { lowMs, highMs: lowMs, versionsBehind };
    const overwrittenBy = Math.min(...newer.map((each) => each.version));
    const lastOlderMs = versions.filter((each) => each.version < overwrittenBy).map(({ lastMs }) => lastMs);
    const notBeforeMs = Math.max(
      this.#sinceMs,
      this.#writeTimes.notBefore(overwrittenBy) ?? -Infinity,
      ...lastOlderMs,
    );
    return { lowMs, highMs: Math.max(lowMs, readMs - Math.min(notBeforeMs, first.firstMs)), versionsBehind };
  }

  /** Forgets all versions: those of another history, or of another authority, do not compare. Watching begins again at `nowMs`. */
  clear(nowMs: number): void {
    this.#sinceMs = nowMs;
    this.#keys.clear();
    this.#writeTimes.clear();
  }
}

const writeTimesMax = 4_096;

/** When writes cannot have happened yet, by their index. A Consul's index only grows. */
class WriteTimes {
  /** Both fields ascend. */
  readonly #entries: { index: number; ms: number }[] = [];

  hadNothingAbove(index: number, ms: number): void {
    const last = this.#entries.at(-1);
    if (last !== undefined && ms <= last.ms) return;
    // Entries of higher indexes say less than this one, which is later.
    while ((this.#entries.at(-1)?.index ?? -1) >= index) this.#entries.pop();
    this.#entries.push({ index, ms });
    if (this.#entries.length > writeTimesMax) this.#entries.shift();
  }

  /** A moment at which `index` was not written yet; undefined: none is known. */
  notBefore(index: number): number | undefined {
    const before = countLeading(this.#entries, (entry) => entry.index < index);
    return this.#entries[before - 1]?.ms;
  }

  clear(): void {
    this.#entries.length = 0;
  }
}
