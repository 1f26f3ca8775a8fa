import { z } from 'zod';
import { LeafState } from './leaf-state.ts';

/** What was done under a rule since its copying began. It is stored with the cursor. */
export interface TailCounts {
  /** Keys that were new here, or had other bytes. */
  copied: number;
  deleted: number;
  /** Size of the values that were written. */
  copiedBytes: number;
}

export function noCounts(): TailCounts {
  return { copied: 0, deleted: 0, copiedBytes: 0 };
}

/** How far the tail of one rule is. It is committed with the records that it covers. */
export interface KvCursor {
  readonly timeline: number;
  readonly term: number;
  readonly counts: TailCounts;
  readonly leaves: readonly LeafState[];
}

const count = z.number().int().nonnegative();
const shape = z.object({
  v: z.literal(1),
  timeline: count,
  term: count,
  counts: z.object({ copied: count, deleted: count, copiedBytes: count }),
  // prefix, tree, index, items, bytes, digest of the names, compared
  leaves: z.array(z.tuple([z.string(), z.boolean(), count, count, count, z.string(), z.boolean()])),
});

export function encodeKvCursor(cursor: KvCursor): string {
  const { timeline, term, counts, leaves } = cursor;
  const encoded = leaves.map((leaf) => (leaf.encoded ??= encodeLeaf(leaf)));
  return `{"v":1,"timeline":${timeline},"term":${term},"counts":${JSON.stringify(counts)},"leaves":[${encoded.join(',')}]}`;
}

function encodeLeaf({ prefix, tree, index, items, bytes, names, compared }: LeafState): string {
  return JSON.stringify([prefix, tree, index, items, bytes, names, compared]);
}

/** Undefined: there is no cursor, or none that this version can read. Everything is then compared anew, which is always safe. */
export function decodeKvCursor(text: string | undefined): KvCursor | undefined {
  if (text === undefined || text === '') return undefined;
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    return undefined;
  }
  const parsed = shape.safeParse(json);
  if (!parsed.success) return undefined;
  const { timeline, term, counts } = parsed.data;
  const leaves = parsed.data.leaves.map(([prefix, tree, index, items, bytes, names, compared]) =>
    Object.assign(new LeafState(prefix, tree), { index, items, bytes, names, compared }),
  );
  return { timeline, term, counts, leaves };
}
