import type { ScannedRow, Snapshot } from '../../src/state/store.ts';

/** A part of a long list of keys, as it is sent. */
export interface Page {
  /** It shows the keys from `from` on and before `to`; undefined: all that follow. */
  readonly from: string;
  readonly to: string | undefined;
  /** Empty where nothing of it is shown. */
  readonly text: Uint8Array;
  /** The highest index of its rows, also of those that are not shown; 0 without any. */
  readonly index: number;
  /** Headers that the whole answer gets because of this page. */
  readonly headers: Readonly<Record<string, string>>;
}

export type Gap = Pick<Page, 'from' | 'to'>;

/** Keeps the pages of long lists until a key in them changes. */
export interface PageCache {
  /** Begins to read a list. `name` tells it from all others, `prefix` is that of its keys. */
  read(name: string, prefix: string): ListReading;
}

/** One reading of a list: what of it is kept, and what has to be read. */
export interface ListReading {
  /** The whole list in order, as it is now. `to`: the end of its range. */
  parts(to: string | undefined): readonly (Page | Gap)[];
  /** Keeps a page that shows the state at the start of the reading, unless that has changed. Returns whether it is kept. */
  keep(page: Page): boolean;
  end(): void;
}

/** Keeps the rows of small trees until a key in them changes. */
export interface TreeCache {
  /** The rows below a prefix, tombstones included. Call it in the step in which the snapshot was taken. */
  rows(snapshot: Snapshot, prefix: string): Iterable<ScannedRow>;
}
