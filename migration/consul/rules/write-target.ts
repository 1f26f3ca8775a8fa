/**
 * What a write changes, as it is stored: a key (`k/…`), all keys below a prefix (`t/…`), or a node of the catalog (`c/…`,
 * which is never stored).
 */
export type WriteTarget = string;

/** Without a node: a prepared query, or a request that names no node. */
export function catalogTarget(node = ''): WriteTarget {
  return `c/${node.toLowerCase()}`;
}

/** The target of a request that this gateway cannot decode. It is never stored. */
export const unknownTarget: WriteTarget = '?/';

export function isOfCatalog(target: WriteTarget): boolean {
  return target.startsWith('c/');
}

export function keyTarget(key: string): WriteTarget {
  return `k/${key}`;
}

export function treeTarget(prefix: string): WriteTarget {
  return `t/${prefix}`;
}

/** The key or the prefix of a target. */
export function pathOf(target: WriteTarget): string {
  return target.slice(2);
}

export function isTree(target: WriteTarget): boolean {
  return target.startsWith('t/');
}

/** Whether a write of this target may change keys below the prefix. */
export function mayChangeBelow(target: WriteTarget, prefix: string): boolean {
  if (isOfCatalog(target)) return false;
  const path = pathOf(target);
  return path.startsWith(prefix) || (isTree(target) && prefix.startsWith(path));
}

/** The prefixes of the trees among targets. */
export function treesOf(targets: readonly WriteTarget[]): readonly string[] {
  return targets.filter(isTree).map(pathOf);
}
