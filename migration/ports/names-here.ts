import { prefixEnd } from '../../src/kernel/utf8-order.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView } from '../../src/state/store.ts';
import { entriesAtOnce, nextTurn } from './slices.ts';

/**
 * The names of the live keys that a replica has below a prefix, in bytewise order. They are read page by page, and show one
 * moment. With a separator they are cut behind it, as by `?keys&separator`.
 */
export async function namesHere(
  view: ReadView,
  prefix: string,
  separator?: string,
): Promise<readonly string[]> {
  const names: string[] = [];
  const scan = view.scanKeys(Kind.kv, prefix, prefixEnd(prefix));
  try {
    let rows = 0;
    for (let page = scan.next(); page !== undefined; page = scan.next()) {
      let directory: string | undefined;
      for (const { key, live } of page) {
        const cut = live && separator !== undefined ? key.indexOf(separator, prefix.length) : -1;
        directory = cut < 0 ? undefined : key.slice(0, cut + (separator?.length ?? 0));
        if (live && (directory ?? key) !== names.at(-1)) names.push(directory ?? key);
      }
      if (directory !== undefined) scan.skipTo(prefixEnd(directory));
      rows += page.length;
      if (rows > entriesAtOnce) await nextTurn();
    }
    return names;
  } finally {
    scan.close();
  }
}
