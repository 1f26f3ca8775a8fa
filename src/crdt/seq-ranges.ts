/** A run of seqs, both ends included. */
export interface SeqRange {
  readonly from: number;
  readonly to: number;
}

/**
 * The seqs of one origin that a replica has seen, as a sorted list of runs that do not touch. Immutable. Nearly always
 * it is one run from 1, so the operations may be linear in the number of runs.
 */
export type SeqRanges = readonly SeqRange[];

export const noSeqs: SeqRanges = [];

/** The highest seq seen, 0 when none. */
export function headOf(ranges: SeqRanges): number {
  return ranges.at(-1)?.to ?? 0;
}

/** The highest seq up to which none is missing, 0 when seq 1 is. */
export function contiguousHead(ranges: SeqRanges): number {
  const first = ranges[0];
  // No gateway writes seq 0, but a peer may name it.
  return first !== undefined && first.from <= 1 ? first.to : 0;
}

export function hasSeq(ranges: SeqRanges, seq: number): boolean {
  const last = ranges.at(-1);
  if (last === undefined || seq > last.to) return false;
  return seq >= last.from || ranges.some((range) => range.from <= seq && seq <= range.to);
}

export function addRange(ranges: SeqRanges, added: SeqRange): SeqRanges {
  const last = ranges.at(-1);
  // The usual case: the next seq of a log.
  if (last !== undefined && added.from === last.to + 1) {
    return [...ranges.slice(0, -1), { from: last.from, to: added.to }];
  }
  const result: SeqRange[] = [];
  let { from, to } = added;
  for (const range of ranges) {
    if (range.to + 1 < from) result.push(range);
    else if (range.from > to + 1) {
      result.push({ from, to });
      ({ from, to } = range);
    } else {
      from = Math.min(from, range.from);
      to = Math.max(to, range.to);
    }
  }
  result.push({ from, to });
  return result;
}

export function unionRanges(a: SeqRanges, b: SeqRanges): SeqRanges {
  if (b.length === 0) return a;
  const union: SeqRange[] = [];
  // Sorting two sorted lists merges them.
  for (const range of [...a, ...b].toSorted((x, y) => x.from - y.from)) {
    const last = union.at(-1);
    if (last === undefined || range.from > last.to + 1) union.push(range);
    else if (range.to > last.to) union[union.length - 1] = { from: last.from, to: range.to };
  }
  return union;
}

/** The seqs in `wanted` that are not in `existing`. */
export function missingRanges(wanted: SeqRanges, existing: SeqRanges): SeqRanges {
  const missing: SeqRange[] = [];
  let first = 0;
  for (const want of wanted) {
    let { from } = want;
    while ((existing[first]?.to ?? Infinity) < from) first += 1;
    for (let at = first; at < existing.length; at++) {
      const have = existing[at] as SeqRange;
      if (have.from > want.to) break;
      if (have.from > from) missing.push({ from, to: have.from - 1 });
      from = have.to + 1;
    }
    if (from <= want.to) missing.push({ from, to: want.to });
  }
  return missing;
}

export function countSeqs(ranges: SeqRanges): number {
  return ranges.reduce((sum, range) => sum + range.to - range.from + 1, 0);
}

/** The form in which ranges are stored: `1-7,9`. */
export function rangesText(ranges: SeqRanges): string {
  return ranges.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`)).join(',');
}

/** Reads what `rangesText` wrote. */
export function parseRanges(text: string): SeqRanges {
  if (text === '') return noSeqs;
  return text.split(',').map((part) => {
    const [from = '', to = from] = part.split('-');
    return { from: Number(from), to: Number(to) };
  });
}

/** The ranges without the seqs above `to`. */
export function upTo(ranges: SeqRanges, to: number): SeqRanges {
  return ranges
    .filter((range) => range.from <= to)
    .map((range) => ({ ...range, to: Math.min(range.to, to) }));
}

/** Whether all of `wanted` is in `existing`. */
export function coversRanges(existing: SeqRanges, wanted: SeqRanges): boolean {
  return missingRanges(wanted, existing).length === 0;
}
