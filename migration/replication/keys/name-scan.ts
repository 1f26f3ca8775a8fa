import { countLeading } from '../../../src/kernel/binary-search.ts';
import { filterEach, type Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { mergeNames } from '../../consul/read/plan-leaves.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { localKeyNames } from '../../ports/local-keys.ts';
import type { PartSet } from '../follow/part-set.ts';
import { provenIndex, type Look, type LookOptions, type Part } from '../follow/part.ts';
import { digestNames, LeafPart, type LeafHost } from './leaf-part.ts';
import { leavesOf, namesAtConsul, namesBytes } from './leaf-planner.ts';
import type { LeafTable } from './leaf-table.ts';

export interface ScanHost extends LeafHost {
  readonly rule: PhaseRule;
  readonly table: LeafTable;
  readonly parts: PartSet;
  /** Returns the leaf of a key, which it makes if the key is in a gap. Undefined: no request can name such a leaf. */
  cover(key: string): LeafPart | undefined;
  replace(old: readonly LeafPart[], leaves: readonly LeafPart[]): void;
  narrow(leaf: LeafPart, leaves: readonly LeafPart[]): Promise<void>;
}

/** A list up to this size, about 10,000 names, may be read twice a second. */
const smallBytes = 400_000;
/** A longer list is polled, because a watch sends all of it when it times out. */
const watchedBytesMax = 1_000_000;
const task = 'looking for new keys';

/**
 * Lists all key names of a rule. That finds keys in the gaps between leaves (the prefixes that are each read with one request), for
 * which Consul has no cheaper read. It sends no request while one leaf covers the whole rule.
 */
export class NameScan implements Part {
  readonly role = 'scan';
  readonly table = 'keys';
  bytes = 0;
  wakeIndex = 0;
  /** Names that are not UTF-8. No leaf can be made for them. */
  nameless: readonly string[] = [];
  /** Consul said that it hides keys from the token. */
  isFiltered = false;
  readonly #host: ScanHost;
  #index = 0;
  #looksBegun = 0;
  /** The next look also lists the names of this replica, which may have changed while another gateway was the copier. */
  #isThorough = true;

  constructor(host: ScanHost) {
    this.#host = host;
  }

  get probeBytes(): number {
    return this.bytes;
  }

  get waitIndex(): number {
    const { deps, rule, table } = this.#host;
    return this.bytes <= watchedBytesMax && !table.isWhole && deps.reader.canWait(rule.prefix)
      ? this.#index
      : 0;
  }

  forget(): void {
    this.#isThorough = true;
  }

  async look(options: LookOptions): Promise<Look> {
    const { deps, rule, table } = this.#host;
    const { limits, gateway, reader } = deps;
    if (table.isWhole) {
      [this.bytes, this.nameless, this.isFiltered] = [0, [], false];
      return { isChanged: false, isCertain: true, bytes: 0, restMs: limits.restMs };
    }
    const look = ++this.#looksBegun;
    const before = new Map(table.all.map((leaf) => [leaf, leaf.fingerprint]));
    const list = await reader.keys(rule.prefix, undefined, options);
    const indexBefore = this.#index;
    this.#index = list.kind === 'keys' ? provenIndex(list.meta, `${rule.prefix}*`) : 0;
    if (options.waiting !== undefined)
      this.wakeIndex = list.kind === 'keys' && list.names.length > 0 ? this.#index : 0;
    this.isFiltered = list.kind === 'keys' && list.meta.filtered;
    const atConsul = list.kind === 'keys' ? list.names : await namesAtConsul(deps, rule.prefix);
    const isThorough = this.#isThorough;
    const all = await mergeNames([
      atConsul,
      isThorough ? await localKeyNames(gateway.view, rule.prefix) : [],
    ]);
    const own = await scheduler.run(
      task,
      filterEach(all, (name) => this.#host.owns(name)),
    );
    const digests = await scheduler.run(task, this.#digestsOf(own), options.signal);
    for await (const [leaf, fingerprint] of scheduler.paced(before)) {
      // A leaf that was read meanwhile may be ahead of the list.
      if (fingerprint === undefined || fingerprint !== leaf.fingerprint) continue;
      // A later look may have seen a new key there, and relies on the leaf to read it.
      const isEmpty = !digests.has(leaf) && leaf.content.items === 0 && look === this.#looksBegun;
      // An empty leaf would wake on its neighbours' writes.
      if (isEmpty) await this.#host.narrow(leaf, []);
      else if (digests.get(leaf) !== fingerprint.names) {
        if (isThorough) leaf.forget();
        this.#host.parts.of(leaf)?.distrust();
      }
    }
    await scheduler.run(task, this.#join(all), options.signal);
    if (isThorough) this.#isThorough = false;
    const bytes = (this.bytes = namesBytes(atConsul));
    const restMs =
      Math.max(limits.restMs, (limits.tickMs * Math.min(bytes, smallBytes)) / smallBytes) +
      (1000 * Math.max(0, bytes - smallBytes)) / limits.scanBytesPerSecond;
    return { isChanged: this.#index !== indexBefore, isCertain: !this.isFiltered, bytes, restMs };
  }

  /** Gives every name a leaf. */
  *#digestsOf(names: readonly string[]): Steps<ReadonlyMap<LeafPart, string>> {
    const digests = new Map<LeafPart, string>();
    const nameless: string[] = [];
    for (let at = 0; at < names.length; yield) {
      const leaf = this.#host.cover(names[at] as string);
      const end = countLeading(names, (name, i) => i <= at || leaf?.covers(name) === true);
      const covered = names.slice(at, end);
      if (leaf === undefined) nameless.push(...covered);
      else digests.set(leaf, digestNames(covered));
      at = end;
    }
    this.nameless = nameless;
    return digests;
  }

  /** Joins neighbours that have become small together. `names` includes the keys of other rules, which a leaf has to read too. */
  *#join(names: readonly string[]): Steps<void> {
    const { deps, rule, table } = this.#host;
    const { leafNamesMax, branchBytesMax } = deps.limits;
    for (const region of leavesOf({ prefix: rule.prefix, tree: true, names }, leafNamesMax / 4)) {
      yield;
      const leaves = table.below(region.prefix);
      const isRule = region.prefix === rule.prefix;
      if (!region.tree || !hasTrueName(region.prefix) || (isRule ? table.isWhole : leaves.length < 2))
        continue;
      const isKnown =
        leaves.every(({ fingerprint }) => fingerprint !== undefined) &&
        deps.phases.under(region.prefix).length === 1;
      if (isKnown && leaves.reduce((sum, { bytes }) => sum + bytes, 0) <= branchBytesMax / 4)
        this.#host.replace(leaves, [new LeafPart(this.#host, region)]);
    }
  }
}
