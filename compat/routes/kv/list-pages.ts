import type { Scan } from '../../../src/state/store.ts';
import type { Caller } from '../../acl/access-control.ts';
import type { Gap, Page } from '../../wire/list-pages.ts';
import { arrayPart } from '../../wire/list-body.ts';
import type { ItemLimit } from './list-window.ts';
import { Visible } from '../../acl/permissions.ts';
import { unpooled } from '../../wire/unpooled.ts';

/** The pages of a list in order. */
export interface ListPages {
  /** Undefined: that was all. */
  next(): Page | undefined;
}

interface ListedRow {
  readonly key: string;
  readonly modifyIndex: number;
}

export interface RowSource<T extends ListedRow> {
  scan(from: string, to: string | undefined): Scan<T>;
  /** The JSON of a row; undefined: it was deleted. */
  itemOf(row: T): string | undefined;
}

export interface RowPagesOptions {
  readonly caller: Caller;
  readonly pretty: boolean;
  readonly limit: ItemLimit;
}

/** A list with an item for each row, made of pages that were kept and of what is read anew in between. */
export class RowPages<T extends ListedRow> implements ListPages {
  readonly #parts: readonly (Page | (Gap & { readonly scan: Scan<T> }))[];
  readonly #source: RowSource<T>;
  readonly #options: RowPagesOptions;
  #at = 0;
  /** Where the next page begins within a gap. */
  #from: string | undefined;

  constructor(parts: readonly (Page | Gap)[], source: RowSource<T>, options: RowPagesOptions) {
    this.#parts = parts.map((part) =>
      'text' in part ? part : { ...part, scan: source.scan(part.from, part.to) },
    );
    this.#source = source;
    this.#options = options;
  }

  next(): Page | undefined {
    while (this.#options.limit.last === undefined) {
      const part = this.#parts[this.#at];
      if (part === undefined) return undefined;
      if ('text' in part) {
        this.#at += 1;
        return part;
      }
      const from = this.#from ?? part.from;
      const rows = part.scan.nextPage();
      if (rows !== undefined) return this.#page(from, rows);
      this.#at += 1;
      this.#from = undefined;
      if (from !== part.to) return { from, to: part.to, text: nothing, index: 0, headers: {} };
    }
    return undefined;
  }

  #page(from: string, rows: readonly T[]): Page {
    const { caller, limit, pretty } = this.#options;
    const visible = new Visible(caller);
    const items: string[] = [];
    let index = 0;
    for (const row of rows) {
      if (row.modifyIndex > index) index = row.modifyIndex;
      const item = this.#source.itemOf(row);
      if (item === undefined || !visible.sees('key', row.key)) continue;
      if (!limit.takes(row.key)) break;
      items.push(item);
    }
    const to = `${rows.at(-1)?.key ?? from}\0`;
    this.#from = to;
    return {
      from,
      to,
      index,
      text: unpooled(arrayPart(items.join(','), pretty)),
      headers: visible.headers.headers ?? {},
    };
  }
}

const nothing = new Uint8Array();
