import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';
import { commonPrefix } from '../../../src/kernel/utf8-order.ts';
import { mergeNames } from '../../consul/read/plan-leaves.ts';
import { hasTrueName } from '../../consul/rules/key-rules.ts';
import { branchesOf } from '../../consul/rules/leaves.ts';
import { isUnchangedSince } from '../rules/leaf-decision.ts';
import type { Discovery, DiscoveryHost } from './discovery.ts';
import type { LeafState } from './leaf-state.ts';

export interface Search {
  readonly host: DiscoveryHost;
  readonly discovery: Discovery;
  /** The index of a checkpoint. Every key that Consul had then is in a leaf. */
  readonly index: number;
  /** False: the leaf is read in any case, so nothing is asked about it. */
  readonly isOfInterest: (leaf: LeafState) => boolean;
  readonly signal: AbortSignal;
}

/**
 * Finds the leaves below a prefix in which nothing has changed at Consul after an index. A list of one level of names carries the
 * index of all keys below it, so the search follows only the branches that have changed. It creates leaves for new keys that no
 * leaf covers.
 */
export async function unchangedLeaves(search: Search, below: string): Promise<readonly LeafState[]> {
  const { host, discovery, index, isOfInterest, signal } = search;
  const { table, deps } = host;
  if (!hasTrueName(below) || !(host.owns(below) || rehearsalPrefix.startsWith(below))) return [];
  const around = table.find(below);
  const leaf = around?.tree === true ? around : undefined;
  if (leaf !== undefined && !isOfInterest(leaf)) return [];
  const prefix = leaf?.prefix ?? below;
  const leaves = table.below(prefix);
  if (leaves.length === 0 && host.owns(prefix) && !table.hasRuleBelow(prefix)) {
    await discovery.cover([prefix]);
    return [];
  }

  const level = await deps.reader.keys(prefix, '/', { signal });
  if (level.kind === 'too-large') throw new Error(`too many keys directly under "${prefix}" to list them`);
  if (isUnchangedSince(index, level.meta, level.names.length)) return leaves;
  if (leaf !== undefined) return [];

  if (level.names[0] === prefix && host.owns(prefix)) await discovery.cover([prefix]);
  const names = await mergeNames([level.names, leaves.map((each) => each.prefix)]);
  const branches = [...branchesOf(prefix, names)].map((branch) =>
    unchangedLeaves(search, commonPrefix(branch)),
  );
  return (await Promise.all(branches)).flat();
}
