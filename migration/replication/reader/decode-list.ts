import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { decodeEncodedEntries, type EncodedEntry } from '../../consul/read/decode-kv.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';

/** A list of keys with the bytes that it was decoded from. Of the next response only what differs is decoded. */
export interface DecodedList {
  readonly body: Buffer;
  /** Where each entry begins in the body. One more element has the place where the next entry would begin. */
  readonly starts: readonly number[];
  /** An entry whose bytes did not change is the same object as in the previous list. */
  readonly entries: readonly EncodedEntry[];
  /** Digest of the names, if one was made of this list or of an earlier one with the same names. */
  names: string | undefined;
}

export interface ListedEntries {
  readonly entries: readonly EncodedEntry[];
  /** Missing where the body is not written as Consul writes it: it cannot be compared byte by byte. */
  readonly decoded?: DecodedList;
}

/** The bytes between two entries. They occur nowhere else, since quotes inside a string are escaped. */
const between = Buffer.from('},{"LockIndex":');
const [comma, bracketOpen, bracketClose, braceOpen] = [0x2c, 0x5b, 0x5d, 0x7b];

/** Entries that are compared at once. */
const runMax = 64;

/**
 * Decodes the body of `?recurse`. Most entries are as they were in the previous response. They are found by comparing bytes,
 * many entries at a time, and are not decoded again.
 */
export function decodeList(
  body: Buffer,
  previous: DecodedList | undefined,
): Promise<Result<ListedEntries, string>> {
  return previous === undefined || !isArray(body) ? decodeWhole(body) : decodeChanges(body, previous);
}

async function decodeWhole(body: Buffer): Promise<Result<ListedEntries, string>> {
  const decoded = await decodeInSlices(body, (text) => decodeEncodedEntries(text, 'list'));
  if (!decoded.ok) return decoded;
  const entries = decoded.value;
  if (!isArray(body)) return ok({ entries });
  const starts = [1];
  for (let at = body.indexOf(between); at >= 0; at = body.indexOf(between, at + between.length)) {
    starts.push(at + 2);
  }
  if (starts.length !== entries.length) return ok({ entries });
  starts.push(body.length);
  return ok({ entries, decoded: { body, starts, entries, names: undefined } });
}

function isArray(body: Buffer): boolean {
  return body.length > 2 && body[0] === bracketOpen && body[1] === braceOpen && body.at(-1) === bracketClose;
}

async function decodeChanges(body: Buffer, previous: DecodedList): Promise<Result<ListedEntries, string>> {
  const entries: EncodedEntry[] = [];
  const starts: number[] = [];
  let sameNames = true;
  let old = 0;
  for (let at = 1; at < body.length;) {
    const run = sameRun(body, at, previous, old);
    if (run > 0) {
      const shift = at - (previous.starts[old] as number);
      for (const end = old + run; old < end; old += 1) {
        entries.push(previous.entries[old] as EncodedEntry);
        starts.push((previous.starts[old] as number) + shift);
      }
      at = (previous.starts[old] as number) + shift;
      continue;
    }
    await scheduler.pause();
    const next = body.indexOf(between, at);
    const end = next < 0 ? body.length - 1 : next + 1;
    const decoded = decodeEncodedEntries(`[${body.toString('utf8', at, end)}]`, 'list');
    if (!decoded.ok) return decoded;
    const [entry] = decoded.value;
    if (entry === undefined || decoded.value.length > 1) return err('expected an array of entries');
    const was = old;
    while (
      old < previous.entries.length &&
      compareUtf8((previous.entries[old] as EncodedEntry).key, entry.key) < 0
    ) {
      old += 1;
    }
    if (old > was) {
      sameNames = false;
      if (sameRun(body, at, previous, old) > 0) continue;
    }
    if (previous.entries[old]?.key === entry.key) old += 1;
    else sameNames = false;
    entries.push(entry);
    starts.push(at);
    at = end + 1;
  }
  if (old < previous.entries.length) sameNames = false;
  starts.push(body.length);
  const names = sameNames ? previous.names : undefined;
  return ok({ entries, decoded: { body, starts, entries, names } });
}

/** How many entries from here on have the same bytes as in the previous list; at most `runMax`. */
function sameRun(body: Buffer, at: number, previous: DecodedList, old: number): number {
  const left = previous.entries.length - old;
  for (let run = Math.min(left, runMax); run > 0; run >>>= 1) {
    const from = previous.starts[old] as number;
    // The character after the last entry is not compared, because one list may end there while the other continues.
    const length = (previous.starts[old + run] as number) - 1 - from;
    const behind = body[at + length];
    if (behind !== comma && behind !== bracketClose) continue;
    if (previous.body.compare(body, at, at + length, from, from + length) === 0) return run;
  }
  return 0;
}
