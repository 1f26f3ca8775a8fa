import { count, plural } from '../../compat/text/format.ts';
import { commonPrefix, sortedUnique } from '../../src/kernel/utf8-order.ts';
import type { ReplicationDeps } from './deps.ts';
import { breakerFloor, tripsBreaker } from './rules/breaker.ts';

export interface BreakerOptions {
  /** How many entries the rule has. */
  readonly total: () => number;
  /** Whether this replica still has an entry. A client may have deleted it through a gateway meanwhile. */
  readonly isLive: (name: string) => boolean;
}

/** What one response proves. */
export interface Loss {
  readonly deletes: readonly string[];
  /** How many entries are new at Consul. A queue, whose keys come and go, does not trip the breaker. */
  readonly creates: number;
  /** How many keys this replica has in the leaf. If omitted: the entries are not those of one leaf. */
  readonly live?: number;
}

/** Losses within this time count as one deletion. */
const windowMs = 60_000;
const piecesMax = 60;
/** A leaf with fewer keys is often emptied by ordinary deletions. */
const emptiedMin = 8;

/**
 * Rule R4: holds back an unusually large number of deletions of keys until an operator allows or forbids them. It counts across parts.
 * Otherwise a Consul that has lost everything would pass one small part at a time.
 */
export class DeleteBreaker {
  /** Since when deletions are held back, in monotonic milliseconds. */
  withheldSinceMs = 0;
  readonly #deps: ReplicationDeps;
  readonly #options: BreakerOptions;
  readonly #withheld = new Set<string>();
  readonly #denied = new Set<string>();
  readonly #allowed = new Set<string>();
  /** How many of the held keys Consul has again. */
  #returned = 0;
  /** The folders that have such keys, with how many are directly in each. */
  readonly #returnedIn = new Map<string, number>();
  /** The recent deletions that were let through, and when. Several parts may find the same one, and it counts once. */
  readonly #passed = new Map<string, number>();
  /** `emptied`: the part of the loss that was in leaves which lost most of their keys. */
  #losses: { readonly fromMs: number; all: number; emptied: number }[] = [];

  constructor(deps: ReplicationDeps, options: BreakerOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Whether an entry is known to be gone at Consul, and stays until an operator allows its deletion. */
  keeps(name: string): boolean {
    return this.#withheld.has(name) || this.#denied.has(name);
  }

  /** To be called when Consul has an entry. */
  saw(name: string): void {
    this.#passed.delete(name);
    if (this.#withheld.has(name)) {
      this.#returned += 1;
      for (const [at, folder] of foldersOf(name).toReversed().entries())
        this.#returnedIn.set(folder, (this.#returnedIn.get(folder) ?? 0) + (at === 0 ? 1 : 0));
    }
    this.#forget(name);
  }

  /** Lets the held deletions through if so many keys have returned that the rest are no mass deletion. Returns their names. */
  release(): readonly string[] {
    const { size } = this.#withheld;
    if (size === 0 || this.#returned === 0 || tripsBreaker(size, size + this.#returned)) return [];
    if (tripsBreaker(this.#recentLoss().all + size, this.#options.total())) return [];
    // The return of one tree says nothing about another, so each folder is judged by its own keys.
    const byFolder = Map.groupBy(this.#withheld, (name) => {
      const folders = foldersOf(name);
      return folders.find((folder) => !this.#returnedIn.has(folder)) ?? folders.at(-1) ?? '';
    });
    const names = [...byFolder].flatMap(([folder, withheld]) =>
      tripsBreaker(withheld.length, withheld.length + (this.#returnedIn.get(folder) ?? 0)) ? [] : withheld,
    );
    for (const name of names) {
      this.#withheld.delete(name);
      this.#allowed.add(name);
    }
    return names;
  }

  #forget(name: string): void {
    if (this.#withheld.size + this.#denied.size + this.#allowed.size === 0) return;
    for (const names of [this.#withheld, this.#denied, this.#allowed]) names.delete(name);
  }

  /** Holds the deletions back if they are too many. Afterwards `keeps` tells which must not be made. */
  weigh({ deletes, creates, live = Infinity }: Loss): void {
    const sum = this.#recentLoss();
    const asked = deletes.filter(
      (name) => !this.keeps(name) && !this.#passed.has(name) && !this.#allowed.has(name),
    );
    const net = asked.length - creates;
    const emptied = net >= emptiedMin && 2 * net > live ? net : 0;

    const trips = (): boolean =>
      tripsBreaker(asked.length, live) ||
      (emptied > 0 && sum.emptied + emptied + this.#withheld.size > breakerFloor) ||
      tripsBreaker(sum.all + net, this.#options.total());
    if (asked.length > 0 && trips()) this.#withhold(asked);
    else if (net !== 0) this.#addLoss(net, emptied);
    for (const name of deletes) {
      if (this.keeps(name) || this.#passed.has(name)) continue;
      this.#allowed.delete(name);
      this.#passed.set(name, this.#deps.gateway.clock.monoMs());
    }
  }

  /** An operator allows or forbids the deletions below a prefix. Forbidden ones may be allowed later. Returns their names. */
  answer(prefix: string, allow: boolean): readonly string[] {
    const names = [...this.#withheld, ...(allow ? this.#denied : [])].filter((name) =>
      name.startsWith(prefix),
    );
    for (const name of names) {
      this.#forget(name);
      (allow ? this.#allowed : this.#denied).add(name);
    }
    if (allow && names.length > 0) this.#losses = [];
    return names;
  }

  get isTripped(): boolean {
    return this.#hasLive(this.#withheld);
  }

  /** What the operator is asked. Undefined: nothing. */
  get question(): string | undefined {
    if (!this.isTripped) return undefined;
    const examples = [...this.#withheld].slice(0, 5).join(', ');
    const total = Math.max(this.#options.total(), this.#withheld.size);
    return `${count(this.#withheld.size)} of ${count(total)} under ${this.#where(this.#withheld)} are gone at Consul (${examples})`;
  }

  /** How many entries are kept although Consul lacks them. */
  get size(): number {
    return this.#withheld.size + this.#denied.size;
  }

  /** Names the keys whose deletion an operator has forbidden. */
  get forbidden(): string | undefined {
    if (!this.#hasLive(this.#denied)) return undefined;
    return (
      `${plural(this.#denied.size, 'key')} under ${this.#where(this.#denied)} are gone at Consul, and were kept at ` +
      'the gateways by an operator: write them at Consul again, or delete them ("grapevine migrate breaker PREFIX allow")'
    );
  }

  #withhold(names: readonly string[]): void {
    const { gateway, evidence } = this.#deps;
    const isNew = !this.isTripped;
    for (const name of names) this.#withheld.add(name);
    if (!isNew) return;
    this.#returned = 0;
    this.#returnedIn.clear();
    this.withheldSinceMs = gateway.clock.monoMs();
    const text = `${names.length} keys under ${this.#where(this.#withheld)} are gone at Consul`;
    gateway.log.warn({ deletes: names.length }, `mass delete held back: ${text}`);
    evidence.mark('mass-delete', text);
  }

  /** Drops the leading names that this replica has lost anyway. */
  #hasLive(names: Set<string>): boolean {
    for (const name of names) {
      if (this.#options.isLive(name)) return true;
      names.delete(name);
    }
    return false;
  }

  #where(names: ReadonlySet<string>): string {
    let [prefix = ''] = names;
    for (const name of names)
      if (!name.startsWith(prefix)) prefix = commonPrefix(sortedUnique([prefix, name]));
    return `${prefix.slice(0, prefix.lastIndexOf('/') + 1)}*`;
  }

  #addLoss(all: number, emptied: number): void {
    const nowMs = this.#deps.gateway.clock.monoMs();
    const last = this.#losses.at(-1);
    if (last === undefined || nowMs - last.fromMs >= windowMs / piecesMax) {
      this.#losses.push({ fromMs: nowMs, all, emptied });
      return;
    }
    last.all += all;
    last.emptied += emptied;
  }

  /** Entries that were created before others were deleted do not make up for those. */
  #recentLoss(): { readonly all: number; readonly emptied: number } {
    const sinceMs = this.#deps.gateway.clock.monoMs() - windowMs;
    this.#losses = this.#losses.filter(({ fromMs }) => fromMs > sinceMs);
    for (const [name, atMs] of this.#passed) {
      if (atMs > sinceMs) break;
      this.#passed.delete(name);
    }
    const sum = { all: 0, emptied: 0 };
    for (const { all, emptied } of this.#losses) {
      sum.all = Math.max(0, sum.all + all);
      sum.emptied = Math.min(sum.all, sum.emptied + emptied);
    }
    return sum;
  }
}

/** For `a/b/c`: the root, `a/` and `a/b/`. */
function foldersOf(name: string): readonly string[] {
  return ['', ...[...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index + 1))];
}
