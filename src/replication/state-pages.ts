import { compareCursors, type Cursor, type Page, type ReplicatedLog } from './log.ts';

/** The first page has a whole run of an audit. Two of the later ones are read in one step. */
const [firstRowsMax, firstBytesMax] = [512, 256 * 1024];
const [laterRowsMax, laterBytesMax] = [128, 48 * 1024];

/** Pages under way to one peer. */
const windowMax = 18;

/**
 * Reads the pages of whole state for one peer. They are small, so that reading one delays nobody. To fill a long link they are
 * sent ahead: a peer that asks for what follows a page acknowledges that page, and two more are sent, as in TCP's slow start.
 */
export class StatePages {
  readonly #log: ReplicatedLog;
  #transferId: number | undefined;
  /** Where the pages end that are not acknowledged. */
  #ends: Page['to'][] = [];

  constructor(log: ReplicatedLog) {
    this.#log = log;
  }

  /** The pages to send to a peer that has all before `from`. A repeated request begins anew there. */
  after(transferId: number, from: Cursor): readonly Page[] {
    const at = this.#ends.findIndex((end) => end !== undefined && compareCursors(end, from) === 0);
    if (at < 0 || transferId !== this.#transferId) {
      const first = this.#log.page(from, firstRowsMax, firstBytesMax);
      this.#transferId = transferId;
      this.#ends = [first.to];
      return [first];
    }
    let next = this.#ends.at(-1);
    this.#ends = this.#ends.slice(at + 1);
    const pages: Page[] = [];
    while (next !== undefined && pages.length < 2 && this.#ends.length < windowMax) {
      const page = this.#log.page(next, laterRowsMax, laterBytesMax);
      pages.push(page);
      next = page.to;
      this.#ends.push(next);
    }
    return pages;
  }
}
