import { Kind } from '../../../../src/state/kinds.ts';
import { sourceIndexOf } from '../../../../src/state/migration/source-index.ts';
import type { ReadView } from '../../../../src/state/store.ts';
import { keyOfTopic, topic } from '../../../../src/state/topics.ts';
import { readGrants, Zones } from '../../../../src/state/zones/zones.ts';
import { LruMap } from '../load/lru-map.ts';

/** A version of a key as this gateway holds it. */
interface StoredVersion {
  /** Consul's ModifyIndex. */
  readonly version: number;
  readonly deleted: boolean;
  /** The index that this gateway shows for it. */
  readonly shownIndex: number;
}

interface Arrival extends StoredVersion {
  /** When it was committed, and readers began to see it (monotonic milliseconds). */
  readonly atMs: number;
}

export interface GatewayVersionsOptions {
  readonly view: ReadView;
  readonly monoMs: () => number;
  /** Whether arrivals of a key's versions are recorded. */
  readonly isRecorded: (key: string) => boolean;
  /** A version that a gateway has made, and not Consul, was committed here. Its stamp is the time of its writer. */
  readonly onOwnVersion?: (stampUs: number) => void;
  /** Consul's timeline. Undefined: not known. */
  readonly timeline: () => number | undefined;
}

/** Guesses. */
const keysMax = 20_000;
const arrivalsPerKeyMax = 8;

/**
 * Which of Consul's versions of a key this gateway holds, and since when, by its own clock. Other gateways ask for it
 * as a duration, so that nobody compares the clocks of two machines.
 */
export class GatewayVersions {
  readonly #options: GatewayVersionsOptions;
  readonly #arrivals = new LruMap<Arrival[]>(keysMax);
  #zones: Zones;

  constructor(options: GatewayVersionsOptions) {
    this.#options = options;
    this.#zones = new Zones(readGrants(options.view));
  }

  /** Called after every commit with the topics that it touched. */
  committed(touched: ReadonlySet<string>): void {
    const { view, monoMs, isRecorded } = this.#options;
    if (touched.has(topic.zones)) this.#zones = new Zones(readGrants(view));
    for (const name of touched) {
      const key = keyOfTopic(name);
      if (key === undefined || !isRecorded(key)) continue;
      const stored = this.#stored(key);
      if (stored === undefined) {
        const row = view.get(Kind.kv, key);
        if (row !== undefined && sourceIndexOf(this.#zones, row) === undefined)
          this.#options.onOwnVersion?.(row.stamp);
        continue;
      }
      const arrivals = this.#arrivals.get(key) ?? [];
      if (arrivals.at(-1)?.version === stored.version) continue;
      arrivals.push({ ...stored, atMs: monoMs() });
      if (arrivals.length > arrivalsPerKeyMax) arrivals.shift();
      this.#arrivals.set(key, arrivals);
    }
  }

  /** Undefined: what is stored was not written by Consul. A key that was never held is deleted at version 0. */
  current(key: string): Pick<StoredVersion, 'version' | 'deleted'> | undefined {
    if (this.#options.view.get(Kind.kv, key) === undefined) return { version: 0, deleted: true };
    return this.#stored(key);
  }

  /** Consul's version of a key that this gateway showed under an index of its own; undefined: not known any more. */
  behindIndex(key: string, shownIndex: number): number | undefined {
    const stored = this.#stored(key);
    if (stored?.shownIndex === shownIndex) return stored.version;
    return this.#arrivals.peek(key)?.find((arrival) => arrival.shownIndex === shownIndex)?.version;
  }

  /** How long this gateway has had a version, or a newer one. `sinceMs` null: longer than is remembered. */
  since(key: string, version: number): { readonly here: boolean; readonly sinceMs: number | null } {
    const current = this.current(key);
    if (current === undefined || current.version < version) return { here: false, sinceMs: null };
    const arrivals = this.#arrivals.peek(key) ?? [];
    const first = arrivals.findIndex((arrival) => arrival.version >= version);
    const arrival = arrivals[first];
    // Before the oldest arrival that is remembered another one may have been new enough, too.
    if (arrival === undefined || (first === 0 && arrival.version !== version))
      return { here: true, sinceMs: null };
    return { here: true, sinceMs: Math.max(0, this.#options.monoMs() - arrival.atMs) };
  }

  #stored(key: string): StoredVersion | undefined {
    const row = this.#options.view.get(Kind.kv, key);
    const timeline = this.#options.timeline();
    if (row === undefined || (timeline !== undefined && row.timeline !== timeline)) return undefined;
    const version = sourceIndexOf(this.#zones, row);
    if (version === undefined) return undefined;
    return { version, deleted: row.value === null, shownIndex: row.modifyIndex };
  }
}
