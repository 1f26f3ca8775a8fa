import { countLeading } from '../../kernel/binary-search.ts';
import { compareBytes } from '../../kernel/codec.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import type { KeyRecorder, ReadView, Scan, ScannedRow } from '../store.ts';
import { decodeKv } from '../values.ts';

/**
 * Reads all of an archive page by page, so that a damaged one is found out before anything changes, and finds the keys that
 * differ from those of the gateway: a restore has only them to look at in its one commit. Keys that are written meanwhile count
 * as different.
 */
export class ArchiveDiff {
  readonly #archive: ReadView;
  readonly #sides: readonly [Side, Side];
  /** In order. A set of a million would hold the event loop when it grows. */
  readonly #different: string[] = [];
  readonly #changed: KeyRecorder;
  /** Of what is not a key. */
  readonly #others: Scan<ScannedRow>[];
  #same = 0;

  constructor(archive: ReadView, view: ReadView) {
    this.#archive = archive;
    // First, since it throws where the archive is damaged: nobody would end the recording then.
    const archived = new Side(archive);
    this.#changed = view.recordKeys(Kind.kv);
    this.#sides = [archived, new Side(view)];
    this.#others = Object.values(Kind).flatMap((kind) =>
      kind === Kind.kv ? [] : [archive.scan(kind, '', undefined)],
    );
  }

  /** Reads about a page. Answers whether there is more. */
  step(): boolean {
    const other = this.#others[0];
    if (other === undefined) return this.#compare();
    if (other.next() === undefined) this.#others.shift();
    return true;
  }

  #compare(): boolean {
    const [archived, held] = this.#sides;
    for (let [rows, bytes] = [0, 0]; rows < rowsPerStep && bytes < bytesPerStep; rows++) {
      const [a, b] = [archived.row, held.row];
      if (a === undefined && b === undefined) return false;
      bytes += (a?.value?.length ?? 0) + (b?.value?.length ?? 0);
      const order = a === undefined ? 1 : b === undefined ? -1 : compareUtf8(a.key, b.key);
      if (order === 0 && a?.value && b?.value && isSame(a.value, b.value)) {
        this.#same += 1;
      } else if ((order <= 0 && a?.value) || (order >= 0 && b?.value)) {
        this.#different.push((order <= 0 ? a : b)?.key ?? '');
      }
      if (order <= 0) archived.next();
      if (order >= 0) held.next();
    }
    return true;
  }

  /** The keys that may differ, and how many others are the same on both sides. To be called once, at the moment of the restore. */
  result(): { readonly keys: readonly string[]; readonly same: number } {
    this.#changed.close();
    const keys = this.#different;
    const more = [...this.#changed.keys].filter((key) => !includes(keys, key));
    // What was not different before was the same, or on neither side.
    const same = this.#same - more.filter((key) => this.#archive.get(Kind.kv, key)?.value).length;
    for (const key of more) keys.push(key);
    return { keys, same };
  }

  close(): void {
    for (const scan of [...this.#sides, ...this.#others]) scan.close();
    this.#changed.close();
  }
}

const [rowsPerStep, bytesPerStep] = [250, 1024 * 1024];

function includes(sorted: readonly string[], key: string): boolean {
  return sorted[countLeading(sorted, (each) => compareUtf8(each, key) < 0)] === key;
}

/** A locked key is looked at anyway: its session may not come back. */
function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return compareBytes(a, b) === 0 && decodeKv(a).session === '';
}

/** The keys of one side in order. */
class Side {
  readonly #scan: Scan<ScannedRow>;
  #page: readonly ScannedRow[] | undefined;
  #at = 0;

  constructor(view: ReadView) {
    this.#scan = view.scan(Kind.kv, '', undefined);
    this.#page = this.#scan.next();
  }

  get row(): ScannedRow | undefined {
    return this.#page?.[this.#at];
  }

  next(): void {
    this.#at += 1;
    if (this.#page === undefined || this.#at < this.#page.length) return;
    this.#page = this.#scan.next();
    this.#at = 0;
  }

  close(): void {
    this.#scan.close();
  }
}
