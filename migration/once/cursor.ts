import { z } from 'zod';
import type { Leaf } from '../consul/rules/leaves.ts';
import type { CountsByKind } from './counts.ts';
import type { NoticeSummary } from './notices.ts';

/**
 * How far a copy has come. The target commits it in one transaction with the batch that it describes, so that it is exact after
 * any crash.
 */
export type CopyCursor = {
  /** A hash of what is copied. A run with another selection starts anew. */
  readonly selection: string;
  readonly timeline: number;
  readonly phase: 'kv' | 'catalog' | 'done';
  readonly position: Leaf | null;
  readonly startedAtMs: number;
  readonly counts: CountsByKind;
  readonly notices: readonly NoticeSummary[];
};

export const cursorName = 'copy';

const count = z.number().int().nonnegative();
const counts = z.object({
  copied: count,
  deleted: count,
  unchanged: count,
  skipped: count,
  withheld: count,
  kept: count,
  refused: count,
  overtaken: count,
});

const shape = z.object({
  selection: z.string(),
  timeline: count,
  phase: z.enum(['kv', 'catalog', 'done']),
  position: z.object({ prefix: z.string(), tree: z.boolean() }).nullable(),
  startedAtMs: z.number(),
  counts: z.object({ kv: counts, node: counts, service: counts, check: counts }),
  notices: z.array(z.object({ code: z.string(), action: z.string(), count, examples: z.array(z.string()) })),
});

export function encodeCursor(cursor: CopyCursor): string {
  return JSON.stringify(cursor);
}

/** Null: there is no cursor, or none that this version can read. The copy then starts anew, which is always safe. */
export function decodeCursor(text: string | undefined): CopyCursor | null {
  if (text === undefined || text === '') return null;
  try {
    const parsed = shape.safeParse(JSON.parse(text));
    return parsed.success ? (parsed.data as CopyCursor) : null;
  } catch {
    return null;
  }
}
