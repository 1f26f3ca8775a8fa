import { must } from '../../src/kernel/assert.ts';
import { forEach } from '../../src/kernel/steps.ts';
import { prefixEnd } from '../../src/kernel/utf8-order.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { isAttachedNode } from '../../src/state/catalog/attached-nodes.ts';
import { isGatewayVersion } from '../../src/state/catalog/own-node-version.ts';
import { Kind } from '../../src/state/kinds.ts';
import { keysBelow, rowsInPages } from '../../src/state/scan-rows.ts';
import type { ReadView } from '../../src/state/store.ts';

export function hasLocalKey(view: ReadView, key: string): boolean {
  return (view.get(Kind.kv, key)?.value ?? null) !== null;
}

/**
 * The names of the live keys that a replica has below a prefix, in bytewise order. With a separator they are cut behind it, as by
 * `?keys&separator`.
 */
export async function localKeyNames(
  view: ReadView,
  prefix: string,
  separator?: string,
  isWanted: (name: string) => boolean = () => true,
): Promise<readonly string[]> {
  const names: string[] = [];
  const range = keysBelow(prefix);
  const snapshot = view.snapshot(range);
  try {
    const scan = snapshot.scanKeys(range.kind, range.from, range.to);
    for (let page = scan.nextPage(); page !== undefined; page = scan.nextPage()) {
      let directory: string | undefined;
      for (const { key, live } of page) {
        const cut = live && separator !== undefined ? key.indexOf(separator, prefix.length) : -1;
        directory = cut < 0 ? undefined : key.slice(0, cut + (separator?.length ?? 0));
        const name = directory ?? key;
        if (live && name !== names.at(-1) && isWanted(name)) names.push(name);
      }
      snapshot.forgetBefore(must(page.at(-1)).key);
      if (directory !== undefined) scan.skipTo(prefixEnd(directory));
      await scheduler.pause();
    }
    return names;
  } finally {
    snapshot.close();
  }
}

/** The node names of all light agents, in lower case. */
export async function lightAgentNames(view: ReadView): Promise<readonly string[]> {
  const names: string[] = [];
  await scheduler.run(
    'listing light agents',
    forEach(rowsInPages(view, Kind.node), (row) => {
      if (row.value !== null && isGatewayVersion(row) && isAttachedNode(view, row.key)) names.push(row.key);
    }),
  );
  return names;
}
