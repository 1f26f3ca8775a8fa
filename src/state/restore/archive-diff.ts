import { countLeading } from '../../kernel/binary-search.ts';
import { compareBytes } from '../../kernel/codec.ts';
import { forEach, type Steps } from '../../kernel/steps.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import { keysBelow, rowsOf, scanRows } from '../scan-rows.ts';
import type { KeyRecorder, ReadView, ScannedRow } from '../store.ts';
import { decodeKv } from '../values.ts';

/**
 * Reads all of an archive page by page, so that a damaged one is found out before anything changes, and finds the keys that
 * differ from those of the gateway: a restore has only them to look at in its one commit. Keys that are written meanwhile count
 * as different.
 */
export class ArchiveDiff {
  readonly #archive: ReadView;
  readonly #sides: readonly [Side, Side];
  /** In order. A set of a million would stall the event loop when it grows. */
  readonly #different: string[] = [];
  readonly #changed: KeyRecorder;
  #same = 0;

  constructor(archive: ReadView, view: ReadView) {
    this.#archive = archive;
    // First, since it throws where the archive is damaged: nobody would end the recording then.
    const archived = new Side(archive);
    this.#changed = view.recordKeys(Kind.kv);
    this.#sides = [archived, new Side(view)];
  }

  /** Reads both sides, in a step for each key. */
  *compare(): Steps<void> {
    for (const kind of Object.values(Kind)) {
      if (kind !== Kind.kv)
        yield* forEach(scanRows(this.#archive, { kind, from: '', to: undefined }), () => undefined);
    }
    const [archived, existing] = this.#sides;
    while (archived.row !== undefined || existing.row !== undefined) {
      const [a, b] = [archived.row, existing.row];
      const order = a === undefined ? 1 : b === undefined ? -1 : compareUtf8(a.key, b.key);
      if (order === 0 && a?.value && b?.value && isSame(a.value, b.value)) {
        this.#same += 1;
      } else if ((order <= 0 && a?.value) || (order >= 0 && b?.value)) {
        this.#different.push((order <= 0 ? a : b)?.key ?? '');
      }
      if (order <= 0) archived.next();
      if (order >= 0) existing.next();
      yield;
    }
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
    for (const side of this.#sides) side.close();
    this.#changed.close();
  }
}

function includes(sorted: readonly string[], key: string): boolean {
  return sorted[countLeading(sorted, (each) => compareUtf8(each, key) < 0)] === key;
}

/** A locked key is looked at anyway: its session may not come back. */
function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return compareBytes(a, b) === 0 && decodeKv(a).session === '';
}

/** The keys of one side in order. */
class Side {
  readonly #rows: Generator<ScannedRow, void, void>;
  row: ScannedRow | undefined;

  constructor(view: ReadView) {
    this.#rows = rowsOf(scanRows(view, keysBelow('')));
    this.next();
  }

  next(): void {
    this.row = this.#rows.next().value ?? undefined;
  }

  close(): void {
    this.#rows.return();
  }
}
