import { compareVersions, type Version } from '../../../../src/crdt/version.ts';
import { countLeading } from '../../../../src/kernel/binary-search.ts';
import { TokenBucket } from '../../../../src/kernel/token-bucket.ts';
import { keysOfNode } from '../../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import { sourceIndexOf } from '../../../../src/state/migration/source-index.ts';
import type { ReadView, Row } from '../../../../src/state/store.ts';
import { keyOfTopic, prefixOfManyKeys, topic } from '../../../../src/state/topics.ts';
import { readGrants, Zones } from '../../../../src/state/zones/zones.ts';
import { shadowLimits } from '../limits.ts';

/** A version that was committed at this gateway at `atMs` (monotonic). */
type Arrival = Version & { readonly modifyIndex: number; readonly atMs: number };

export interface GatewayVersionsOptions {
  readonly view: ReadView;
  readonly monoMs: () => number;
  /** Whether the arrivals of a key, or else of the catalog, are recorded. */
  readonly isRecorded: (key?: string) => boolean;
  /** With `skipped`, the row was not recorded, and stands for this many changes of its commit. */
  readonly onArrival: (row: Row, isFromConsul: boolean, skipped?: number) => void;
  /** Consul's timeline. Undefined: not known. */
  readonly timeline: () => number | undefined;
}

const arrivalsMax = 10_000;
const nodeTopic = topic.node('');
const nodeParts = [
  [Kind.service, topic.services],
  [Kind.check, topic.checks],
] as const;

/** Which versions of keys and catalog entries this gateway holds, and since when. */
export class GatewayVersions {
  /** When there were last more changes than are recorded. */
  skippedMs = -Infinity;
  readonly #options: GatewayVersionsOptions;
  readonly #budget: TokenBucket;
  /** By kind and key. When the newer half is full, the older one is forgotten. */
  #newer = { sinceMs: -Infinity, size: 0, arrivals: new Map<string, Arrival[]>() };
  #older = { ...this.#newer, arrivals: new Map<string, Arrival[]>() };
  #zones: Zones;
  /** Catalog entries up to this index are no news. */
  #catalogIndex: number;

  constructor(options: GatewayVersionsOptions) {
    const { changesPerSecondMax } = shadowLimits;
    this.#options = options;
    this.#zones = new Zones(readGrants(options.view));
    this.#catalogIndex = options.view.highestIndex();
    this.#budget = new TokenBucket(changesPerSecondMax, changesPerSecondMax, options.monoMs());
  }

  /** Called after every commit with the topics that it touched. */
  committed(touched: ReadonlySet<string>): void {
    const { view, monoMs, isRecorded } = this.#options;
    if (touched.has(topic.zones)) this.#zones = new Zones(readGrants(view));
    const skipped: string[] = [];
    for (const name of touched) {
      const key = keyOfTopic(name);
      if (prefixOfManyKeys(name) !== undefined) this.skippedMs = monoMs();
      if (key === undefined || !isRecorded(key)) continue;
      if (this.#affords(1)) this.#record(view.get(Kind.kv, key));
      else skipped.push(key);
    }
    this.#skip(Kind.kv, skipped);
    if (![topic.nodes, topic.services, topic.checks].some((name) => touched.has(name))) return;
    const nodes = isRecorded() ? [...touched].filter((name) => name.startsWith(nodeTopic)) : [];
    this.#skip(
      Kind.node,
      nodes.map((name) => name.slice(nodeTopic.length)).filter((node) => !this.#recordNode(node, touched)),
    );
    this.#catalogIndex = view.highestIndex();
  }

  /** Undefined: what is stored was not written by Consul. A key that was never held is deleted at version 0. */
  current(key: string): { readonly version: number; readonly deleted: boolean } | undefined {
    const row = this.#options.view.get(Kind.kv, key);
    const version = row === undefined ? 0 : this.#consulIndex(key, row);
    return version === undefined ? undefined : { version, deleted: !row?.value };
  }

  /** Consul's version of a key that this gateway showed under an index of its own; undefined: not known any more. */
  behindIndex(key: string, shownIndex: number): number | undefined {
    const row = this.#options.view.get(Kind.kv, key);
    const shown =
      row?.modifyIndex === shownIndex
        ? row
        : this.#first(Kind.kv, key, (each) => each.modifyIndex < shownIndex);
    return shown?.modifyIndex === shownIndex ? this.#consulIndex(key, shown) : undefined;
  }

  /** The arrival of Consul's version of a key. Undefined: there was none, or it is forgotten. */
  ofIndex(key: string, index: number): Arrival | undefined {
    const among = (all?: readonly Arrival[]) => all?.findLast(({ stamp }) => stamp === index);
    const id = `${Kind.kv} ${key}`;
    return among(this.#newer.arrivals.get(id)) ?? among(this.#older.arrivals.get(id));
  }

  /** The arrival of the stored version of an entry. Undefined: it was not recorded, or is forgotten. */
  latestOf({ kind, key, modifyIndex }: Row): Arrival | undefined {
    const id = `${kind} ${key}`;
    const latest = (this.#newer.arrivals.get(id) ?? this.#older.arrivals.get(id))?.at(-1);
    return latest?.modifyIndex === modifyIndex ? latest : undefined;
  }

  /** Between which times this gateway got a version that was made at `madeMs`, or a newer one. Undefined: it still lacks it. */
  arrivalOf(
    kind: Kind,
    key: string,
    version: Version,
    madeMs: number,
  ): readonly [number, number] | undefined {
    const first = this.#first(kind, key, (each) => compareVersions(each, version) < 0);
    if (first === undefined) {
      const row = this.#options.view.get(kind, key);
      return row && compareVersions(row, version) >= 0 ? [-Infinity, this.#options.monoMs()] : undefined;
    }
    const isExact =
      compareVersions(first, version) === 0 || madeMs > Math.max(this.skippedMs, this.#older.sinceMs);
    return [isExact ? first.atMs : -Infinity, first.atMs];
  }

  /** Topics name only the node, so its entries are scanned. Ten cost about as much as a look-up. False: the budget ran out. */
  #recordNode(node: string, touched: ReadonlySet<string>): boolean {
    const { view } = this.#options;
    if (!this.#affords(1)) return false;
    const rows = touched.has(topic.nodes) ? [view.get(Kind.node, node)] : [];
    const { from, to } = keysOfNode(node);
    for (const [kind, table] of nodeParts)
      for (const row of touched.has(table) ? view.range(kind, from, to) : []) {
        if (!this.#affords(0.1)) return false;
        rows.push(row);
      }
    for (const row of rows) if (row && row.modifyIndex > this.#catalogIndex) this.#record(row);
    return true;
  }

  /** One look-up tells whose the changes of a commit are. */
  #skip(kind: Kind, keys: readonly string[]): void {
    const row = keys[0] === undefined ? undefined : this.#options.view.get(kind, keys[0]);
    if (row) this.#options.onArrival(row, sourceIndexOf(this.#zones, row) !== undefined, keys.length);
  }

  #affords(lookUps: number): boolean {
    const nowMs = this.#options.monoMs();
    if (this.#budget.tryTake(lookUps, nowMs)) return true;
    this.skippedMs = nowMs;
    return false;
  }

  #record(row: Row | undefined): void {
    if (row === undefined) return;
    const { kind, key, term, timeline, stamp, modifyIndex } = row;
    const [id, atMs] = [`${kind} ${key}`, this.#options.monoMs()];
    if (this.#newer.size >= arrivalsMax)
      [this.#older, this.#newer] = [this.#newer, { sinceMs: atMs, size: 0, arrivals: new Map() }];
    const arrivals = this.#newer.arrivals.get(id) ?? [];
    if (arrivals.at(-1)?.modifyIndex === modifyIndex) return;
    arrivals.push({ term, timeline, stamp, modifyIndex, atMs });
    this.#newer.arrivals.set(id, arrivals);
    this.#newer.size += 1;
    this.#options.onArrival(row, sourceIndexOf(this.#zones, row) !== undefined);
  }

  #first(kind: Kind, key: string, isEarlier: (arrival: Arrival) => boolean): Arrival | undefined {
    const among = (all: readonly Arrival[] = []) => all[countLeading(all, isEarlier)];
    return (
      among(this.#older.arrivals.get(`${kind} ${key}`)) ?? among(this.#newer.arrivals.get(`${kind} ${key}`))
    );
  }

  #consulIndex(key: string, { term, timeline, stamp }: Version): number | undefined {
    if (timeline !== (this.#options.timeline() ?? timeline)) return undefined;
    return sourceIndexOf(this.#zones, { kind: Kind.kv, key, term, timeline, stamp });
  }
}
