import { compareUtf8, prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { keysBelow } from '../../../src/state/scan-rows.ts';
import type { KeyRow, ReadView, ScannedRow, Snapshot } from '../../../src/state/store.ts';
import { topic, type Dependencies } from '../../../src/state/topics.ts';
import type { Caller } from '../../acl/access-control.ts';
import { KeptPages, type ListReading, type Page } from '../../watch/kept-pages.ts';
import { renderJsonString } from '../../wire/go-json.ts';
import { jsonType, textType, type Answer, type LongAnswer, type Piece, type Read } from '../../wire/http.ts';
import { renderKvEntry } from '../../wire/kv-json.ts';
import { ArrayBody, textOf, wholeAnswer } from '../../wire/list-body.ts';
import { LevelPages } from './level.ts';
import { RowPages, type ListPages, type RowSource } from './list-pages.ts';
import { ItemLimit, type ListWindow } from './list-window.ts';

/** What a list of keys is made for. */
export interface ListRequest {
  readonly caller: Caller;
  readonly prefix: string;
  readonly pretty: boolean;
  /** Left out: the whole list. */
  readonly window?: ListWindow | undefined;
}

/** `?recurse`: all entries below a prefix. */
export function readTree(request: ListRequest): Read {
  return listRead({ ...request, name: 'kv-tree', whenEmpty: 'left out' }, (view, limit, kept) => {
    const source = {
      scan: (from: string, to: string | undefined) => view.scan(Kind.kv, from, to),
      itemOf: (row: ScannedRow) => (row.value === null ? undefined : renderKvEntry(row)),
    };
    return rowPages(request, source, limit, kept);
  });
}

/** `?keys`: all names below a prefix, each up to the separator. */
export function readKeys(request: ListRequest, separator: string): Read {
  const { caller, prefix, pretty, window } = request;
  const name = `kv-keys:${separator.length}:${separator}`;
  // For the empty prefix Consul answers an empty list, and for others that there is nothing.
  const whenEmpty = prefix === '' ? 'shown' : 'left out';
  return listRead({ ...request, name, whenEmpty }, (view, limit, kept) => {
    if (separator !== '') {
      return new LevelPages(view, { caller, prefix, separator, pretty, limit, after: window?.after ?? '' });
    }
    const source = {
      scan: (from: string, to: string | undefined) => view.scanKeys(Kind.kv, from, to),
      itemOf: (row: KeyRow) => (row.live ? renderJsonString(row.key) : undefined),
    };
    return rowPages(request, source, limit, kept);
  });
}

function rowPages<T extends KeyRow | ScannedRow>(
  { caller, prefix, pretty, window }: ListRequest,
  source: RowSource<T>,
  limit: ItemLimit,
  kept: () => ListReading,
): RowPages<T> {
  const to = prefixEnd(prefix);
  if (window === undefined) {
    const reading = kept();
    return new RowPages(reading.parts(to), source, { caller, pretty, limit, reading });
  }
  const after = `${window.after}\0`;
  const from = window.after === '' || compareUtf8(after, prefix) < 0 ? prefix : after;
  const isBelow = to === undefined || compareUtf8(from, to) < 0;
  return new RowPages(isBelow ? [{ from, to }] : [], source, { caller, pretty, limit });
}

interface ListQuery extends ListRequest {
  readonly name: string;
  readonly whenEmpty: 'shown' | 'left out';
}

/** Lists that are longer, in bytes or in pages, are made while others are served. */
const [bytesAtOnceMax, pagesAtOnceMax] = [128 * 1024, 6];

function listRead(
  query: ListQuery,
  open: (view: Snapshot, limit: ItemLimit, kept: () => ListReading) => ListPages,
): Read {
  const { caller, name, prefix, pretty, window } = query;
  const part =
    window === undefined
      ? ''
      : `${window.limit} ${window.at ?? `now ${window.now}`} ${window.query} ${window.after}:`;
  const key = `${name}:${caller.shares}:${pretty ? 'p' : ''}:${part.length}:${part}${prefix}`;
  const begin = (view: ReadView, dependencies: Dependencies, kept: KeptPages): Answer | LongAnswer => {
    dependencies.add(topic.keyPrefix(prefix));
    const at = window?.at ?? view.tableIndex(Kind.kv);
    const range = keysBelow(prefix);
    const snapshot = window === undefined ? view.snapshot(range) : view.snapshotAt(at, range.from, range.to);
    if (snapshot === undefined) return forgotten(at);
    const limit = new ItemLimit(window?.limit);
    let reading: ListReading | undefined;
    const close = (): void => {
      reading?.end();
      snapshot.close();
    };
    const pages = open(snapshot, limit, () => (reading = kept.read(key, prefix)));
    const list = new ListAnswer(query, limit, at);
    try {
      const first: Page[] = [];
      let bytes = 0;
      for (let page = pages.next(); page !== undefined; page = pages.next()) {
        first.push(page);
        bytes += page.text.length;
        if (bytes <= bytesAtOnceMax && first.length < pagesAtOnceMax) continue;
        return long(list, first, pages, close);
      }
      const pieces = [...first.flatMap((page) => list.add(page, false)), ...list.end()];
      // Consul answers the table's index where there are no keys.
      const index = list.index || indexOfNothing(view, dependencies, prefix);
      close();
      return { ...list.head, index, body: textOf(pieces) };
    } catch (error) {
      close();
      throw error;
    }
  };
  return {
    kind: 'read',
    key,
    scope: { kind: 'prefix', prefix },
    begin,
    evaluate: (view, dependencies) => wholeAnswer(begin(view, dependencies, new KeptPages(0))),
  };
}

function forgotten(at: number): Answer {
  const why =
    `the list at index ${at} is not kept any more, or was never this gateway's: begin it anew, or leave out at and go on ` +
    'in the list as it is now';
  return { status: 410, body: why, contentType: textType, index: at };
}

function long(list: ListAnswer, first: readonly Page[], pages: ListPages, close: () => void): LongAnswer {
  const early = [...first];
  const pieces: Piece[] = [];
  let ended = false;
  return {
    kind: 'long',
    next: () => {
      while (pieces.length === 0 && !ended) {
        const page = early.shift() ?? pages.next();
        ended = page === undefined;
        pieces.push(...(page === undefined ? list.end() : list.add(page, pages.keep(page))));
      }
      return pieces.shift();
    },
    end: () => ({ ...list.head, index: list.index }),
    close,
  };
}

/** An answer that is put together of its pages. */
class ListAnswer {
  readonly #body: ArrayBody;
  readonly #query: ListQuery;
  readonly #limit: ItemLimit;
  readonly #tableIndex: number;
  #index = 0;
  #headers: Readonly<Record<string, string>> = {};
  #isEmpty = true;

  /** `tableIndex`: the highest of all keys. */
  constructor(query: ListQuery, limit: ItemLimit, tableIndex: number) {
    this.#body = new ArrayBody(query.pretty, query.whenEmpty);
    this.#query = query;
    this.#limit = limit;
    this.#tableIndex = tableIndex;
  }

  /**
   * For the empty prefix Consul answers the table's index, for others the highest below them; 0 where nothing is. A part of a
   * list does not know the highest of the whole.
   */
  get index(): number {
    const { prefix, window } = this.#query;
    return prefix === '' || window !== undefined ? this.#tableIndex : this.#index;
  }

  get head(): Pick<Answer, 'status' | 'contentType' | 'headers'> {
    const { last } = this.#limit;
    const all = {
      ...this.#headers,
      ...(last !== undefined && this.#query.window?.next(last, this.#tableIndex)),
    };
    const headers = Object.keys(all).length === 0 ? {} : { headers: all };
    return this.#isEmpty
      ? { status: 404, contentType: undefined, ...headers }
      : { status: 200, contentType: jsonType, ...headers };
  }

  add({ text, index, headers }: Page, isShared: boolean): readonly Piece[] {
    this.#index = Math.max(this.#index, index);
    this.#headers = { ...this.#headers, ...headers };
    return this.#noted(this.#body.add({ text, isShared }));
  }

  end(): readonly Piece[] {
    return this.#noted(this.#body.end());
  }

  #noted(pieces: readonly Piece[]): readonly Piece[] {
    if (pieces.length > 0) this.#isEmpty = false;
    return pieces;
  }
}

/**
 * The index of the whole table, which Consul answers for a prefix without keys. As there, a wait for such a prefix ends
 * also when a key changes that begins with the longest part of the prefix with which any key begins. Clients that wait
 * for one empty prefix after the other, as Spring Cloud Consul Config does, learn of changes by it.
 */
function indexOfNothing(view: ReadView, dependencies: Dependencies, prefix: string): number {
  const characters = Array.from(prefix);
  const partOf = (length: number): string => characters.slice(0, length).join('');
  let [least, most] = [0, Math.max(0, characters.length - 1)];
  while (least < most) {
    const middle = Math.ceil((least + most) / 2);
    if (hasKeys(view, partOf(middle))) least = middle;
    else most = middle - 1;
  }
  dependencies.add(topic.keyPrefix(partOf(least)));
  return view.tableIndex(Kind.kv);
}

/** How many tombstones `hasKeys` looks at. Beyond them, a wait may end more often than Consul's. Guess. */
const tombstonesMax = 100;

/** Whether any key begins with this prefix. */
function hasKeys(view: ReadView, prefix: string): boolean {
  let from = prefix;
  for (let seen = 0; seen < tombstonesMax; seen++) {
    const [row] = [...view.range(Kind.kv, from, prefixEnd(prefix), 1)];
    if (row === undefined) return false;
    if (row.value !== null) return true;
    from = `${row.key}\0`;
  }
  return false;
}
