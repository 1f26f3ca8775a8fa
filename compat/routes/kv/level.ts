import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { KeyRow, Scan, Snapshot } from '../../../src/state/store.ts';
import type { Caller } from '../../acl/access-control.ts';
import type { Page } from '../../wire/list-pages.ts';
import { renderJsonString } from '../../wire/go-json.ts';
import { arrayPart } from '../../wire/list-body.ts';
import type { ListPages } from './list-pages.ts';
import type { ItemLimit } from './list-window.ts';
import { Visible } from '../../acl/permissions.ts';

/** Keys read at once: many where there are names to list, few where each name has many keys below it. */
const [keysMin, keysMax] = [2, 1000];

/** What it costs to begin reading elsewhere, in keys. */
const skipCost = 10;

export interface LevelQuery {
  readonly caller: Caller;
  readonly prefix: string;
  readonly separator: string;
  readonly pretty: boolean;
  readonly limit: ItemLimit;
  /** The name behind which it begins; '': with the first one. */
  readonly after: string;
}

/** `?keys&separator=`: the names of one level of the tree. If a name has many keys below it, only the first keys are read. */
export class LevelPages implements ListPages {
  readonly #query: LevelQuery;
  readonly #scan: Scan<KeyRow>;
  /** The highest index of all keys when the list was begun. */
  readonly #tableIndex: number;
  #last: string | undefined;
  #keysAtOnce = keysMax;

  constructor(view: Snapshot, query: LevelQuery) {
    this.#query = query;
    this.#scan = view.scanKeys(Kind.kv, query.prefix, prefixEnd(query.prefix));
    this.#tableIndex = view.tableIndex(Kind.kv);
    if (query.after !== '') this.#scan.skipTo(this.#startAfter(query.after));
  }

  next(): Page | undefined {
    const { caller, limit, prefix, pretty } = this.#query;
    const visible = new Visible(caller);
    const names: string[] = [];
    let index = 0;
    let keys = 0;
    while (keys < keysMax && limit.last === undefined) {
      const rows = this.#scan.nextPage(this.#keysAtOnce);
      if (rows === undefined) break;
      keys += rows.length + skipCost;
      const before = names.length;
      for (const row of rows) {
        if (row.modifyIndex > index) index = row.modifyIndex;
        if (!row.live || !visible.sees('key', row.key)) continue;
        const name = this.#nameOf(row.key);
        if (name === this.#last) continue;
        if (!limit.takes(name)) break;
        names.push(renderJsonString(name));
        this.#last = name;
      }
      if (this.#skip(rows, names.length - before)) index = this.#tableIndex;
    }
    if (keys === 0) return undefined;
    const text = arrayPart(names.join(','), pretty);
    return { from: prefix, to: undefined, text, index, headers: visible.headers.headers ?? {} };
  }

  /**
   * Goes on behind the keys that are below the last name, where names have so many that it pays. What is skipped has an index
   * that is not known, but not above that of all keys. `names`: how many these rows added.
   */
  #skip(rows: readonly KeyRow[], names: number): boolean {
    const last = rows.at(-1)?.key ?? '';
    const name = this.#last;
    const pays = this.#keysAtOnce === keysMin ? names <= 1 : rows.length >= skipCost * names;
    const isBelow = name !== undefined && last.length > name.length && this.#nameOf(last) === name;
    // Where a key may be hidden, the response has to say so.
    if (!pays || !isBelow || !this.#query.caller.permissions.allowsKeyTree(name)) {
      this.#keysAtOnce = Math.min(4 * this.#keysAtOnce, keysMax);
      return false;
    }
    this.#scan.skipTo(prefixEnd(name));
    this.#keysAtOnce = keysMin;
    return true;
  }

  /** Behind a name and all keys below it. */
  #startAfter(after: string): string | undefined {
    const name = this.#nameOf(after);
    const isCut = after.includes(this.#query.separator, this.#query.prefix.length);
    return isCut ? prefixEnd(name) : `${name}\0`;
  }

  #nameOf(key: string): string {
    const { prefix, separator } = this.#query;
    const cut = key.indexOf(separator, prefix.length);
    return cut < 0 ? key : key.slice(0, cut + separator.length);
  }
}
