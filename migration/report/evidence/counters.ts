import { z } from 'zod';
import { addHash } from './distinct.ts';
import { addHistogram, type Histogram } from './histogram.ts';

// A counter is declared once, in a schema of snapshot.ts. Its zero and its sum follow from that.

/** These numbers say which span is counted. */
const labels: ReadonlySet<string> = new Set(['atMs', 'widthMs']);
const maxima: ReadonlySet<string> = new Set(['longestOpenMs', 'stalenessMsMax']);

/** Every number is 0, and every list and record is empty. */
export function zeroOf<Schema extends z.ZodObject>({ shape }: Schema): z.infer<Schema> {
  const zero = (field: unknown): unknown => {
    if (field instanceof z.ZodDefault) return zero(field.unwrap());
    if (field instanceof z.ZodObject) return zeroOf(field);
    return field instanceof z.ZodArray ? [] : field instanceof z.ZodRecord ? {} : 0;
  };
  return Object.fromEntries(Object.keys(shape).map((name) => [name, zero(shape[name])])) as z.infer<Schema>;
}

/** Adds field by field, and lists by position. Texts are left out. The result shares no object with `more`. */
export function addCounters<T extends object>(into: T, more: T): T {
  const sum = into as Record<string, unknown>;
  for (const [name, value] of Object.entries(more) as [string, unknown][]) {
    const existing = sum[name];
    if (typeof value === 'string' || labels.has(name)) continue;
    if (typeof value === 'number')
      sum[name] = maxima.has(name) ? Math.max(Number(existing), value) : Number(existing ?? 0) + value;
    else if (name === 'clusters')
      (existing as object[]).push(...(value as object[]).map((each) => ({ ...each })));
    else if (name === 'keys') for (const hash of value as number[]) addHash(existing as number[], hash);
    else if ('buckets' in (value as object)) addHistogram(existing as Histogram, value as Histogram);
    else addCounters(existing as object, value as object);
  }
  return into;
}
