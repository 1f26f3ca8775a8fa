import { filterEach } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { gatewayKeys } from '../../consul/rules/gateway-keys.ts';
import { LeafSizer, planLeaves, type NameSource } from '../../consul/read/plan-leaves.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { branchesOf, splitLeaves, type PlannedLeaf, type Leaf } from '../../consul/rules/leaves.ts';
import type { TailDeps } from '../deps.ts';
import { namesHere } from '../../ports/names-here.ts';
import { commonPrefix } from '../../../src/kernel/utf8-order.ts';

/** How many entries are sampled to learn their size. The second constant is the number of names above which no sample is taken. */
const sampleSize = 32;
const namesResizedMax = 400_000;

/** Plans the leaves of a rule from the names of both sides, so that keys that only one side has are compared, too. */
export class LeafPlanner {
  readonly #deps: TailDeps;
  readonly #owns: (key: string) => boolean;
  readonly #sizer: LeafSizer;
  readonly #signal: AbortSignal;
  #isSized = false;

  constructor(deps: TailDeps, owns: (key: string) => boolean, signal: AbortSignal) {
    this.#deps = deps;
    this.#owns = owns;
    this.#signal = signal;
    this.#sizer = new LeafSizer(deps.limits.leafBytesAim, deps.limits.leafNamesMax);
  }

  get namesMax(): () => number {
    return this.#sizer.namesMax;
  }

  learn(items: number, bytes: number): void {
    this.#sizer.learn(items, bytes);
  }

  /** The leaves below a prefix, and how many names are in them. */
  async plan(prefix: string): Promise<{ readonly leaves: readonly Leaf[]; readonly total: number }> {
    const leaves: PlannedLeaf[] = [];
    let total = 0;
    const count = (many: number): number => (total += many);
    // A comparison goes through the tombstones of a leaf, too.
    const sides = [this.#namesThere(), this.#namesHere(true)];
    for await (const leaf of planLeaves(prefix, sides, this.namesMax, count)) {
      // The names of a large tree are not needed again.
      leaves.push(total > namesResizedMax ? { ...leaf, names: [] } : leaf);
    }
    return { leaves: await this.#resized(prefix, leaves, total), total };
  }

  /** The leaves of the live keys below a prefix, one by one, with the names of each. */
  pieces(prefix: string): AsyncGenerator<PlannedLeaf, void, undefined> {
    return planLeaves(prefix, [this.#namesThere(), this.#namesHere(false)], this.namesMax, () => undefined);
  }

  /** A leaf for each key below a prefix. */
  async singles(prefix: string): Promise<readonly Leaf[]> {
    const leaves: Leaf[] = [];
    for await (const { names } of this.pieces(prefix))
      leaves.push(...names.map((name) => ({ prefix: name, tree: false })));
    return leaves;
  }

  /** Leaves below a prefix that cover no keys of other rules. */
  async planAround(prefix: string, hasRuleBelow: (prefix: string) => boolean): Promise<readonly Leaf[]> {
    const around = ({ prefix: below, tree, names }: PlannedLeaf): readonly Leaf[] => {
      if (!tree || !hasRuleBelow(below)) return [{ prefix: below, tree }];
      const branches = [...branchesOf(below, names)].flatMap((branch) =>
        around({ prefix: commonPrefix(branch), tree, names: branch }),
      );
      return names[0] === below ? [{ prefix: below, tree: false }, ...branches] : branches;
    };
    const leaves: Leaf[] = [];
    for await (const piece of this.pieces(prefix)) leaves.push(...around(piece));
    return leaves;
  }

  /** The first plan assumes a usual size of entries. This reads a few of them, and plans again by their size. */
  async #resized(prefix: string, planned: readonly PlannedLeaf[], total: number): Promise<readonly Leaf[]> {
    if (this.#isSized || planned.length < 2 || total > namesResizedMax) return planned;
    const names: string[] = [];
    for await (const leaf of scheduler.paced(planned)) for (const name of leaf.names) names.push(name);
    const step = Math.max(1, Math.floor(names.length / sampleSize));
    const sample = Array.from({ length: sampleSize }, (_, at) => names[at * step] ?? [])
      .flat()
      .filter(hasTrueName);
    for (const read of await this.#deps.reader.getAll(sample, { signal: this.#signal })) {
      const entry = read.kind === 'read' ? read.entry : null;
      if (entry !== null) this.learn(1, entry.key.length + (entry.value.length * 4) / 3 + entryOverhead);
    }
    this.#isSized = true;
    return [...splitLeaves(prefix, names, this.#sizer.namesMax)];
  }

  #namesThere(): NameSource {
    const ask = async (below: string, separator: string | undefined): Promise<readonly string[] | null> => {
      const answer = await this.#deps.reader.keys(below, separator, { signal: this.#signal });
      return answer.kind === 'too-large'
        ? null
        : scheduler.run(
            'planning the initial copy',
            filterEach(answer.names, (name) => this.#mayOwn(name)),
          );
    };
    return { names: (below) => ask(below, undefined), children: (below) => ask(below, '/') };
  }

  /** As `owns`, for a name that may stand for the keys below it. For example, the keys of a rehearsal are below `_gw/`. */
  #mayOwn(name: string): boolean {
    return this.#owns(name) || name === gatewayKeys;
  }

  #namesHere(withTombstones: boolean): NameSource {
    const { view } = this.#deps.gateway;
    return {
      names: (below) => namesHere(view, below, undefined, this.#owns, withTombstones),
      children: (below) => namesHere(view, below, '/', (name) => this.#mayOwn(name), withTombstones),
    };
  }
}

/** What an entry takes in a list beside its key and its value, in bytes. */
const entryOverhead = 150;
