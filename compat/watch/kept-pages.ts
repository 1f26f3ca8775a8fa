import { countLeading } from '../../src/kernel/binary-search.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { keyOfTopic, prefixOfManyKeys } from '../../src/state/topics.ts';
import type { Gap, ListReading, Page, PageCache } from '../wire/list-pages.ts';

interface List {
  readonly name: string;
  readonly prefix: string;
  /** In order, without overlaps. */
  readonly pages: Page[];
  readonly readings: Set<Reading>;
}

/** More changed keys than this are not looked at while a list is read: nothing more of it is kept. The value is an estimate. */
const changedMax = 1000;

/** A commit that changes more drops all pages: to find those of each key would delay everybody. */
const touchedMax = 5000;

/**
 * Pages of long lists, kept until a key in them changes. So a list of which little has changed is made by reading little,
 * however long it is.
 */
export class KeptPages implements PageCache {
  readonly #bytesMax: number;
  /** The least recently used first. */
  readonly #lists = new Map<string, List>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  read(name: string, prefix: string): ListReading {
    const list = this.#lists.get(name) ?? { name, prefix, pages: [], readings: new Set() };
    this.#lists.delete(name);
    this.#lists.set(name, list);
    const reading = new Reading(list, {
      add: (page) => this.#add(list, page),
      end: () => {
        list.readings.delete(reading);
        this.#forgetEmpty(list);
      },
    });
    list.readings.add(reading);
    return reading;
  }

  /** Drops what shows a key that has changed. */
  touch(topics: Iterable<string>): void {
    let count = 0;
    for (const topic of topics) {
      if (++count > touchedMax || prefixOfManyKeys(topic) !== undefined) this.clear();
      if (this.#lists.size === 0) return;
      const key = keyOfTopic(topic);
      if (key === undefined) continue;
      for (const list of this.#lists.values()) {
        if (!key.startsWith(list.prefix)) continue;
        for (const reading of list.readings) reading.changed(key);
        const at = lastNotAfter(list.pages, key);
        const page = list.pages[at];
        if (page === undefined || !covers(page, key)) continue;
        list.pages.splice(at, 1);
        this.#bytes -= page.text.length;
        this.#forgetEmpty(list);
      }
    }
  }

  clear(): void {
    for (const list of this.#lists.values()) this.#drop(list);
  }

  /** Returns whether the page is kept: of a list that is longer than there is room, the first pages are. */
  #add(list: List, page: Page): boolean {
    if (this.#lists.get(list.name) !== list) return false;
    const at = lastNotAfter(list.pages, page.from);
    const [before, after] = [list.pages[at], list.pages[at + 1]];
    if (before === page) return true;
    // Another reading was faster.
    if (before !== undefined && covers(before, page.from)) return false;
    if (after !== undefined && covers(page, after.from)) return false;
    for (const other of this.#lists.values()) {
      if (other === list || this.#bytes + page.text.length <= this.#bytesMax) break;
      this.#drop(other);
    }
    if (this.#bytes + page.text.length > this.#bytesMax) return false;
    list.pages.splice(at + 1, 0, page);
    this.#bytes += page.text.length;
    return true;
  }

  #drop(list: List): void {
    for (const { text } of list.pages) this.#bytes -= text.length;
    list.pages.length = 0;
    this.#lists.delete(list.name);
  }

  #forgetEmpty(list: List): void {
    if (list.pages.length > 0 || list.readings.size > 0 || this.#lists.get(list.name) !== list) return;
    this.#lists.delete(list.name);
  }
}

class Reading implements ListReading {
  readonly #list: List;
  readonly #port: { readonly add: (page: Page) => boolean; readonly end: () => void };
  /** Keys that changed since the reading began. */
  readonly #changed: string[] = [];

  constructor(list: List, port: { readonly add: (page: Page) => boolean; readonly end: () => void }) {
    this.#list = list;
    this.#port = port;
  }

  parts(to: string | undefined): readonly (Page | Gap)[] {
    const parts: (Page | Gap)[] = [];
    let from: string | undefined = this.#list.prefix;
    for (const page of this.#list.pages) {
      if (from !== page.from) parts.push({ from: from as string, to: page.from });
      parts.push(page);
      from = page.to;
    }
    if (from !== undefined && from !== to) parts.push({ from, to });
    return parts;
  }

  keep(page: Page): boolean {
    return (
      this.#changed.length < changedMax &&
      !this.#changed.some((key) => covers(page, key)) &&
      this.#port.add(page)
    );
  }

  changed(key: string): void {
    if (this.#changed.length < changedMax) this.#changed.push(key);
  }

  end(): void {
    this.#port.end();
  }
}

function covers({ from, to }: Gap, key: string): boolean {
  return compareUtf8(from, key) <= 0 && (to === undefined || compareUtf8(key, to) < 0);
}

/** Index of the last page that begins at the key or before it; -1: there is none. */
function lastNotAfter(pages: readonly Page[], key: string): number {
  return countLeading(pages, (page) => compareUtf8(page.from, key) <= 0) - 1;
}
