import * as z from 'zod/mini';
import type { Caller } from '../acl/access-control.ts';
import { plural } from '../text/format.ts';
import { isNodeName } from './client-host.ts';
import type { Replies } from './all-gateways.ts';
import { topTypes, type TopBody, type TopRow } from './bodies.ts';

const counts = z.record(z.string(), z.number());

export const recentCountsForm = z.object({
  seconds: z.number(),
  /** `requests` are counted by their kind, and `refused` by the response. */
  rows: z.array(z.object({ type: z.enum(topTypes), name: z.string(), requests: counts, refused: counts })),
  /** Subjects with few requests are left out. */
  isCut: z.boolean(),
});

/** The requests that one gateway has counted in the last minutes. */
export type RecentCounts = z.infer<typeof recentCountsForm>;
type Counted = RecentCounts['rows'][number];

const rowsPerType = 10;

/** Adds up the counts of all gateways. Names that the caller may not read share one row. */
export function sumRecentCounts({ replies, missed }: Replies<RecentCounts>, caller: Caller): TopBody {
  const sums = new Map<string, Counted & { perSecond: number }>();
  for (const { rows, seconds } of replies.values()) {
    for (const row of rows) {
      const [type, name] = [row.type, mayName(caller, row) ? row.name : '<hidden>'];
      const sum = sums.get(`${type} ${name}`) ?? { type, name, requests: {}, refused: {}, perSecond: 0 };
      sums.set(`${type} ${name}`, sum);
      // A gateway that has restarted has counted for a shorter time.
      sum.perSecond += total(row.requests) / Math.max(1, seconds);
      for (const field of ['requests', 'refused'] as const)
        for (const [key, count] of Object.entries(row[field]))
          sum[field][key] = (sum[field][key] ?? 0) + count;
    }
  }
  const rows = [...sums.values()].map(({ type, name, requests, refused, perSecond }): TopRow => ({
    Type: type,
    Name: name,
    Requests: total(requests),
    PerSecond: Math.round(10 * perSecond) / 10,
    Refused: total(refused),
    Mostly: mostFrequent(requests),
    RefusedWith: mostFrequent(refused),
  }));
  const first = (field: 'Requests' | 'Refused'): readonly TopRow[] =>
    topTypes.flatMap((type) =>
      rows
        .filter((row) => row.Type === type && row[field] > 0)
        .toSorted((a, b) => b[field] - a[field])
        .slice(0, rowsPerType),
    );
  const cut = [...replies.values()].filter(({ isCut }) => isCut).length;
  return {
    Seconds: Math.round(Math.max(0, ...[...replies.values()].map(({ seconds }) => seconds))),
    Gateways: [...replies.keys()].toSorted(),
    Busiest: first('Requests'),
    MostRefused: first('Refused'),
    Notes: [
      ...missed.map((gateway) => `The clients of ${gateway} are missing.`),
      ...(cut > 0
        ? [
            `Small counts may be too low: ${plural(cut, 'gateway has', 'gateways have')} reported only the busiest clients.`,
          ]
        : []),
    ],
  };
}

/** As in reports, accessor IDs and addresses need no permission beyond `operator:read`. */
function mayName({ rights }: Caller, { type, name }: Counted): boolean {
  // A name without a slash stands for the keys of the top level, or was cut.
  if (type === 'prefix')
    return name.endsWith('/') ? rights.allows('key', name, 'read') : rights.allowsEvery('key', 'read');
  return type === 'token' || !isNodeName(name) || rights.allows('node', name, 'read');
}

function total(all: Counted['requests']): number {
  return Object.values(all).reduce((sum, count) => sum + count, 0);
}

function mostFrequent(all: Counted['requests']): string {
  return Object.entries(all).toSorted((a, b) => b[1] - a[1])[0]?.[0] ?? '';
}
