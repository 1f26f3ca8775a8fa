import * as z from 'zod/mini';
import type { Caller } from '../acl/access-control.ts';
import { plural } from '../text/format.ts';
import { kindName } from '../wire/response-counts.ts';
import { hostName, isNodeName } from './client-host.ts';
import { addRecent, others, total, type ClientCounts } from './clients/client-counts.ts';
import type { Replies } from './all-gateways.ts';
import { topTypes, type TopBody, type TopRow } from './bodies.ts';

const counts = z.record(z.string(), z.number());

export const recentCountsForm = z.object({
  seconds: z.number(),
  /** `requests` are counted by their kind, and `refused` by the response. */
  rows: z.array(z.object({ type: z.enum(topTypes), name: z.string(), requests: counts, refused: counts })),
  /** Subjects with few requests are left out. */
  isCut: z.boolean(),
  /** This look has made light agents begin to count the requests that they serve themselves. */
  lacksAgents: z.optional(z.boolean()),
});

/** The requests that one gateway has counted in the last minutes. */
export type RecentCounts = z.infer<typeof recentCountsForm>;
type Counted = RecentCounts['rows'][number];

const rowsPerType = 10;
/** A gateway reports so many of the busiest subjects of each type, and as many of the most refused. */
const reportedPerType = 100;

/** One gateway's counts by token, by host, and by the first segment of keys. */
export function recentCountsOf(clients: ClientCounts): RecentCounts {
  const { seconds, rows } = clients.recent();
  const sums = new Map<string, Counted>();
  let isMerged = false;
  for (const [{ token, host, prefix }, recent] of rows) {
    const names = {
      token: token || undefined,
      host: hostName(host),
      prefix: prefix === undefined ? undefined : prefix.slice(0, prefix.indexOf('/') + 1) || '(none)',
    };
    isMerged ||= token === others;
    for (const type of topTypes) {
      const name = names[type];
      if (name === undefined || (name === others && type !== 'prefix')) continue;
      const sum = sums.get(`${type} ${name}`) ?? { type, name, requests: {}, refused: {} };
      sums.set(`${type} ${name}`, sum);
      addRecent(sum, recent);
    }
  }
  const first = (type: Counted['type'], field: 'requests' | 'refused'): readonly Counted[] =>
    [...sums.values()]
      .filter((row) => row.type === type && total(row.requests) > 0)
      .map((row) => ({ row, sum: total(row[field]) }))
      .toSorted((a, b) => b.sum - a.sum)
      .slice(0, reportedPerType)
      .map(({ row }) => row);
  const reported = topTypes.flatMap((type) => [
    ...new Set([...first(type, 'requests'), ...first(type, 'refused')]),
  ]);
  return {
    seconds,
    rows: reported.map((row) => ({
      ...row,
      requests: Object.fromEntries(
        Object.entries(row.requests).map(([kind, count]) => [kindName(kind), count]),
      ),
    })),
    isCut: isMerged || topTypes.some((type) => first(type, 'requests').length === reportedPerType),
  };
}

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
      addRecent(sum, row);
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
      ...([...replies.values()].some(({ lacksAgents }) => lacksAgents)
        ? [
            'Requests that light agents answer themselves, such as DNS queries, are counted from now on, for 10 minutes.',
          ]
        : []),
      ...(cut > 0
        ? [
            `Small counts may be too low: ${plural(cut, 'gateway has', 'gateways have')} reported only the busiest clients.`,
          ]
        : []),
    ],
  };
}

/** Names the busiest clients of each of these gateways, which the sums over all gateways may hide. */
export function fullCoreNotes(
  full: readonly string[],
  { replies }: Replies<RecentCounts>,
  caller: Caller,
): readonly string[] {
  return full.map((gateway) => {
    const own = new Map([...replies].filter(([name]) => name === gateway));
    const { Busiest } = sumRecentCounts({ replies: own, missed: [], left: [] }, caller);
    const clients = ['host', 'token']
      .flatMap((type) => Busiest.filter(({ Type }) => Type === type).slice(0, 3))
      .map(({ Type, Name, PerSecond, Mostly }) => `${Type} ${Name} (${PerSecond}/s, mostly ${Mostly})`);
    return `The core of ${gateway} is full.${clients.length > 0 ? ` Its busiest clients: ${clients.join(', ')}.` : ''}`;
  });
}

/** As in reports, accessor IDs and addresses need no permission beyond `operator:read`. */
function mayName(caller: Caller, { type, name }: Counted): boolean {
  if (type === 'prefix') return seesPrefix(caller, name);
  return type === 'token' || !isNodeName(name) || caller.permissions.allows('node', name, 'read');
}

/** Whether the caller may see what is counted under a prefix. A prefix without a slash stands for the keys of the top level, or was cut. */
export function seesPrefix({ permissions }: Caller, prefix: string): boolean {
  return prefix.endsWith('/')
    ? permissions.allows('key', prefix, 'read')
    : permissions.allowsEvery('key', 'read');
}

function mostFrequent(all: Counted['requests']): string {
  return Object.entries(all).toSorted((a, b) => b[1] - a[1])[0]?.[0] ?? '';
}
