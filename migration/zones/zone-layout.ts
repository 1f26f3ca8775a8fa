import { parentPrefix, type Tie } from '../../compat/incident/clients/usage.ts';

/** Writes under a prefix that came in through one gateway, from clients that are now in `region`. */
export interface Writes {
  readonly prefix: string;
  readonly gateway: string;
  readonly region: string;
  readonly writes: number;
}

export interface Ownership {
  readonly prefix: string;
  /** The name of a gateway or group. */
  readonly owner: string;
}

export interface LayoutInput {
  readonly writes: readonly Writes[];
  /** Sets of prefixes that need one owner, from `tiedGroups`. */
  readonly groups: readonly (readonly string[])[];
  /** The zones as they are. The root zone is among them, and stays where it is. */
  readonly zones: readonly Ownership[];
  /** By the name of a gateway or group. */
  readonly regions: ReadonlyMap<string, string>;
  /** The names of groups. A region's group gets the region's zones, because it survives the loss of a server. */
  readonly preferred?: readonly string[];
  /** Prefixes that keep their owner, with all that is tied to them. */
  readonly pinned: ReadonlySet<string>;
  /** Prefixes of held locks, with the region of their holders. They go there with all that is tied to them. */
  readonly pulled: ReadonlyMap<string, string>;
  /** Whether a new zone of a region may begin at a folder. */
  readonly mayCover: (folder: string, region: string) => boolean;
}

/** A zone must save more writes from crossing regions than this: a number, and a share of those that it keeps local. */
const [savedMin, savedShareMin] = [5, 0.1];

interface Node {
  readonly prefix: string;
  readonly children: Node[];
  /** Writes by region: at this prefix alone, and in its whole subtree. */
  readonly own: Map<string, number>;
  readonly below: Map<string, number>;
}

/** The best choice for a subtree. */
interface Choice {
  readonly cost: number;
  readonly owner: string;
}

/**
 * The delegations that keep the most writes in the region of their client, with few zones.
 *
 * Prefixes form a tree, and each has the owner of its parent unless it is a zone. The cost of a layout is the writes that cross
 * regions, plus a price for each delegation. It is minimized exactly from the leaves up: the best layout of a subtree depends
 * only on the owner that it inherits. Tied prefixes span subtrees, so their owner is chosen first, and is fixed.
 */
export function suggestZones(input: LayoutInput): readonly Ownership[] {
  const { zones, regions } = input;
  const regionOf = (gateway: string): string => regions.get(gateway) ?? '';
  const present = new Map(zones.map(({ prefix, owner }) => [prefix, owner]));
  const rootOwner = present.get('');
  if (rootOwner === undefined) return [];
  const candidates = candidatesOf(input);
  const nodes = treeOf(input);
  const fixed = fixedOwners(input, nodes, candidates).set('', rootOwner);
  const owners = [...new Set([...candidates.values(), ...fixed.values()])];

  const choices = new Map<Node, Map<string, Choice>>();
  const choose = (node: Node, parentOwner: string): Choice => {
    const inherited = present.get(node.prefix) ?? parentOwner;
    const known = choices.get(node) ?? new Map<string, Choice>();
    choices.set(node, known);
    const earlier = known.get(inherited);
    if (earlier !== undefined) return earlier;
    const forced = fixed.get(node.prefix);
    const best = (
      forced === undefined
        ? [inherited, ...owners.filter((owner) => input.mayCover(node.prefix, regionOf(owner)))]
        : [forced]
    )
      .map((owner) => {
        const region = regionOf(owner);
        const crossing = sumOf(node.own) - (node.own.get(region) ?? 0);
        const below = node.children.reduce((sum, child) => sum + choose(child, owner).cost, 0);
        return { owner, cost: crossing + below + (owner === inherited ? 0 : priceOf(node, region)) };
      })
      .reduce((a, b) => (b.cost < a.cost ? b : a));
    known.set(inherited, best);
    return best;
  };
  const delegations = (node: Node, parentOwner: string): readonly Ownership[] => {
    const { owner } = choose(node, parentOwner);
    const own = owner === (present.get(node.prefix) ?? parentOwner) ? [] : [{ prefix: node.prefix, owner }];
    return [...own, ...node.children.flatMap((child) => delegations(child, owner))];
  };
  const root = nodes.get('');
  return root === undefined ? [] : delegations(root, rootOwner);
}

/** The owner of the keys under a prefix. `zones`: if two have the same prefix, the later counts. */
export function ownerOf(zones: readonly Ownership[], prefix: string): string | undefined {
  const around = zones.filter((zone) => prefix.startsWith(zone.prefix));
  return around.toSorted((a, b) => a.prefix.length - b.prefix.length).at(-1)?.owner;
}

/** Joins ties that share a prefix. A deleted tree ties the known prefixes in it. */
export function tiedGroups(ties: readonly Tie[], known: readonly string[]): readonly (readonly string[])[] {
  const groupOf = new Map<string, Set<string>>();
  for (const { prefixes, trees } of ties) {
    const members = [...prefixes, ...known.filter((prefix) => trees.some((tree) => prefix.startsWith(tree)))];
    // A zone that begins inside a tree would split it.
    members.push(...trees.map((tree) => tree.slice(0, tree.lastIndexOf('/') + 1)));
    const touched = new Set(members.flatMap((prefix) => groupOf.get(prefix) ?? []));
    const group = new Set([...members, ...[...touched].flatMap((each) => [...each])]);
    for (const prefix of group) groupOf.set(prefix, group);
  }
  return [...new Set(groupOf.values())].filter(({ size }) => size > 1).map((group) => [...group].toSorted());
}

/** Among equally good zones, one without other regions' writes in it wins, and then the one with the shorter prefix. */
function priceOf({ prefix, below }: Node, region: string): number {
  const local = below.get(region) ?? 0;
  const foreignShare = 1 - local / Math.max(1, sumOf(below));
  return savedMin + savedShareMin * local + 0.1 * foreignShare + 1e-6 * prefix.length;
}

/** One owner for each region: its group, a gateway that owns a zone already, or else the gateway that takes the most writes. */
export function candidatesOf({
  writes,
  zones,
  regions,
  preferred = [],
}: LayoutInput): ReadonlyMap<string, string> {
  const taken = new Map<string, number>();
  for (const each of writes) add(taken, each.gateway, each.writes);
  const busiest = [...taken]
    .toSorted((a, b) => b[1] - a[1] || (a[0] < b[0] ? -1 : 1))
    .map(([gateway]) => gateway);
  const candidates = new Map<string, string>();
  for (const gateway of [
    ownerOf(zones, '') ?? '',
    ...preferred,
    ...zones.map(({ owner }) => owner),
    ...busiest,
    ...[...regions.keys()].toSorted(),
  ]) {
    const region = regions.get(gateway);
    if (region !== undefined && !candidates.has(region)) candidates.set(region, gateway);
  }
  return candidates;
}

function treeOf({ writes, groups, zones, pinned, pulled }: LayoutInput): ReadonlyMap<string, Node> {
  const nodes = new Map<string, Node>();
  const nodeOf = (prefix: string): Node => {
    const earlier = nodes.get(prefix);
    if (earlier !== undefined) return earlier;
    const node = { prefix, children: [], own: new Map(), below: new Map() };
    nodes.set(prefix, node);
    if (prefix !== '') nodeOf(parentOf(prefix)).children.push(node);
    return node;
  };
  // A zone need not end in a slash: `eu` lies between the root and `europe/`.
  const odd = zones.map(({ prefix }) => prefix).filter((prefix) => prefix !== '' && !prefix.endsWith('/'));
  const parentOf = (prefix: string): string =>
    odd
      .filter((zone) => zone !== prefix && prefix.startsWith(zone))
      .reduce((a, b) => (b.length > a.length ? b : a), parentPrefix(prefix));
  for (const prefix of [
    ...zones.map((zone) => zone.prefix),
    ...groups.flat(),
    ...pinned,
    ...pulled.keys(),
  ].toSorted())
    nodeOf(prefix);
  for (const { prefix, region, writes: many } of writes) {
    add(nodeOf(prefix).own, region, many);
    for (let at = prefix; at !== ''; at = parentOf(at)) add(nodeOf(at).below, region, many);
  }
  return nodes;
}

/**
 * The owner of each tied, pinned or pulled prefix. A tied group goes to the region that holds its locks, or else to the one that
 * writes it most, unless moving it saves too little.
 */
function fixedOwners(
  { groups, zones, regions, pinned, pulled }: LayoutInput,
  nodes: ReadonlyMap<string, Node>,
  candidates: ReadonlyMap<string, string>,
): Map<string, string> {
  const fixed = new Map<string, string>();
  const tied = new Set(groups.flat());
  const alone = [...new Set([...pinned, ...pulled.keys()])]
    .filter((prefix) => !tied.has(prefix))
    .map((prefix) => [prefix]);
  for (const group of [...groups, ...alone]) {
    const holders = new Set(group.flatMap((prefix) => pulled.get(prefix) ?? []));
    if (holders.size > 1 || group.some((prefix) => pinned.has(prefix))) {
      for (const prefix of group) fixed.set(prefix, ownerOf(zones, prefix) ?? '');
      continue;
    }
    const pooled = new Map<string, number>();
    for (const prefix of group)
      for (const [region, many] of nodes.get(prefix)?.own ?? []) add(pooled, region, many);
    const [busiest = '', most = 0] = [...pooled].toSorted((a, b) => b[1] - a[1])[0] ?? [];
    const [region = busiest] = holders;
    const present = ownerOf(zones, group[0] ?? '') ?? '';
    const saved = most - (pooled.get(regions.get(present) ?? '') ?? 0);
    const isWorthIt =
      holders.size > 0 ? regions.get(present) !== region : saved > savedMin + savedShareMin * most;
    const isMoved = !group.includes('') && isWorthIt;
    for (const prefix of group) fixed.set(prefix, (isMoved ? candidates.get(region) : undefined) ?? present);
  }
  return fixed;
}

function add(sums: Map<string, number>, name: string, many: number): void {
  sums.set(name, (sums.get(name) ?? 0) + many);
}

function sumOf(sums: ReadonlyMap<string, number>): number {
  return [...sums.values()].reduce((sum, many) => sum + many, 0);
}
