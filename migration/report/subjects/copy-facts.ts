import { serviceValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { keysBelow } from '../../../src/state/scan-rows.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { Phases } from '../../ports/parts.ts';

/** What the copy has of a key, a prefix or a service. */
export interface Found {
  readonly state: 'live' | 'deleted' | 'none';
  /** The first keys, or the nodes of the first instances. */
  readonly names: readonly string[];
  /** The name of a service, spelled as it is registered. */
  readonly service?: string | undefined;
}

interface KeyVersion {
  /** 0: the copy has no row. */
  readonly index: number;
  readonly isLive: boolean;
  readonly isLocked: boolean;
  /** Whether a client may have read this ModifyIndex of the key, at Consul or at a gateway. */
  readonly mayHaveHad: (index: number) => boolean;
}

/** This many keys or instances are looked at. */
const namesMax = 32;
const cachedMax = 1000;
/** The indexes of gateways are times in microseconds, and Consul counts its writes. */
const gatewayIndexMin = 1e15;
/** By this many of its writes Consul may be ahead of the copy. */
const aheadMax = 1e6;

/** What a gateway's copy says about the things that clients ask for. Methods return undefined while nothing is copied. */
export class CopyFacts {
  readonly #view: ReadView;
  readonly #phases: Pick<Phases, 'ofKey' | 'catalog'>;
  /** A client that polls must not cost a scan for each request. */
  readonly #cached = new Map<string, Found>();
  #late: readonly PhaseRule[] = [];

  constructor(view: ReadView, phases: Pick<Phases, 'ofKey' | 'catalog'>) {
    this.#view = view;
    this.#phases = phases;
  }

  /** To be called about once a second. `late`: the rules of which this gateway serves an old copy. */
  refresh(late: readonly PhaseRule[]): void {
    this.#cached.clear();
    this.#late = late;
  }

  /** Whether a key, or else the catalog, is copied. */
  has(key: string | undefined): boolean {
    const phase = this.#ruleOf(key)?.phase;
    return phase !== undefined && phase !== 'passthrough' && phase !== 'mirror';
  }

  get servesCatalog(): boolean {
    return this.#phases.catalog?.phase === 'local-reads';
  }

  isLate(key: string | undefined): boolean {
    return this.#late.length > 0 && this.#late.some((rule) => rule === this.#ruleOf(key));
  }

  keys(key: string, isPrefix: boolean): Found | undefined {
    if (!this.has(key)) return undefined;
    if (!isPrefix) {
      const row = this.#view.get(Kind.kv, key);
      return foundOf(row?.value ? [key] : [], () => row !== undefined);
    }
    return this.#once(`key ${key}`, () => {
      const { from, to } = keysBelow(key);
      const rows = first(this.#view.range(Kind.kv, from, to));
      return foundOf(
        rows.flatMap((row) => (row.value === null ? [] : row.key)),
        () => rows.length > 0,
      );
    });
  }

  service(spelled: string): Found | undefined {
    if (!this.has(undefined)) return undefined;
    const name = spelled.toLowerCase();
    // Its last instance may have gone since it was cached.
    const [live] = this.#view.liveByIndex(Kind.service, name);
    if (live === undefined) return foundOf([], () => this.#view.deletedIndex(Kind.service, name) > 0);
    return this.#once(`service ${name}`, () => ({
      state: 'live',
      names: first(this.#view.liveByIndex(Kind.service, name)).map((row) => serviceValue(row).node),
      service: serviceValue(live).service,
    }));
  }

  versionOf(key: string): KeyVersion | undefined {
    if (!this.has(key)) return undefined;
    const row = this.#view.get(Kind.kv, key);
    return {
      index: row?.modifyIndex ?? 0,
      isLive: Boolean(row?.value),
      isLocked: Boolean(row?.value && row.ix),
      mayHaveHad: (index) => {
        if (row === undefined || index >= gatewayIndexMin) return true;
        return row.stamp < gatewayIndexMin && index <= row.stamp + aheadMax;
      },
    };
  }

  #ruleOf(key: string | undefined): PhaseRule | undefined {
    return key === undefined ? this.#phases.catalog : this.#phases.ofKey(key);
  }

  #once(name: string, find: () => Found): Found {
    const found = this.#cached.get(name) ?? find();
    if (this.#cached.size < cachedMax && found.state !== 'none') this.#cached.set(name, found);
    return found;
  }
}

function foundOf(names: readonly string[], hasTombstone: () => boolean): Found {
  return { state: names.length > 0 ? 'live' : hasTombstone() ? 'deleted' : 'none', names };
}

function first<T>(all: Iterable<T>): readonly T[] {
  const some: T[] = [];
  for (const each of all) if (some.push(each) === namesMax) break;
  return some;
}
