import { must } from '../../src/kernel/assert.ts';
import { prefixEnd } from '../../src/kernel/utf8-order.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { KeyScan, ReadView } from '../../src/state/store.ts';

export function isLiveHere(view: ReadView, key: string): boolean {
  return (view.get(Kind.kv, key)?.value ?? null) !== null;
}

/** A scan keeps all that is written ahead of it, which is much during a copy. So a new one takes over after so many pages. */
const pagesOfScan = 16;

/**
 * The names of the live keys that a replica has below a prefix, in bytewise order. With a separator they are cut behind it, as by
 * `?keys&separator`. They are read page by page: a key that comes or goes meanwhile may be among them or not.
 */
export async function namesHere(
  view: ReadView,
  prefix: string,
  separator?: string,
  isWanted: (name: string) => boolean = () => true,
  withTombstones = false,
): Promise<readonly string[]> {
  const names: string[] = [];
  const open = (from: string): KeyScan => view.scanKeys(Kind.kv, from, prefixEnd(prefix));
  let scan = open(prefix);
  try {
    for (let page = scan.next(), pages = 1; page !== undefined; page = scan.next(), pages++) {
      let directory: string | undefined;
      for (const { key, live } of page) {
        const counts = live || withTombstones;
        const cut = counts && separator !== undefined ? key.indexOf(separator, prefix.length) : -1;
        directory = cut < 0 ? undefined : key.slice(0, cut + (separator?.length ?? 0));
        const name = directory ?? key;
        if (counts && name !== names.at(-1) && isWanted(name)) names.push(name);
      }
      if (pages % pagesOfScan === 0) {
        scan.close();
        scan = open(`${must(page.at(-1)).key}\0`);
      }
      if (directory !== undefined) scan.skipTo(prefixEnd(directory));
      await scheduler.pause();
    }
    return names;
  } finally {
    scan.close();
  }
}
