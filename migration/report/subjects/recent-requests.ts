import { topTypes } from '../../../compat/incident/bodies.ts';
import type { RecentCounts } from '../../../compat/incident/top.ts';
import type { Asker, ResponseCount, ResponseSink } from '../../../compat/wire/response-counts.ts';
import { isRefusal, kindName } from '../responses.ts';
import { copyOf, nameLengthMax } from './examples.ts';
import { sumOf, type Counts } from './outcomes.ts';
import { nameOf, prefixOf } from './subject-counter.ts';
import { rowsOf } from './subject-model.ts';
import { SubjectTable } from './subject-table.ts';
import { isUnrestricted } from '../../../compat/acl/access-control.ts';

const windowMs = 120_000;
/** A gateway reports so many of the busiest subjects of each type, and as many of the most refused. */
const rowsPerType = 100;

/** Counts responses by token, host and prefix for `grapevine top`, with the table and the names of reports. It needs no migration. */
export class RecentRequests implements ResponseSink {
  readonly #monoMs: () => number;
  readonly #startMs: number;
  readonly #table: SubjectTable;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
    this.#startMs = monoMs();
    this.#table = new SubjectTable(this.#startMs, () => undefined);
  }

  add(response: ResponseCount, asker?: Asker): void {
    if (asker === undefined) return;
    const { kind, outcome, count } = response;
    const isRefused = isRefusal(response) || outcome === '413' || outcome === '429';
    const refusal = asker.isDenied === true ? '403' : isRefused ? outcome : '';
    const names = {
      token: tokenName(asker),
      host: nameOf('host', asker.host),
      prefix: asker.key === undefined ? undefined : nameOf('prefix', prefixOf(asker.key)),
    };
    this.#table.advance(this.#monoMs(), []);
    for (const type of topTypes) {
      if (names[type] === undefined) continue;
      const name = copyOf(names[type].slice(0, nameLengthMax));
      // A refused client keeps its place in a full table as a served one does.
      this.#table.add(this.#table.subject(type, name, name), `${kind}:${refusal}`, count, true);
    }
  }

  counts(): RecentCounts {
    const nowMs = this.#monoMs();
    const fromMs = Math.max(this.#startMs, nowMs - windowMs);
    this.#table.advance(nowMs, []);
    const counted = this.#table.within({ fromMs, toMs: null, restarts: [] }, nowMs);
    const all = rowsOf(counted);
    const rows = topTypes.flatMap((type) => {
      const ofType = all
        .filter((row) => row.type === type)
        .map(({ name, counts }) => ({ type, name, ...split(counts) }));
      const first = (field: 'requests' | 'refused'): typeof ofType =>
        ofType
          .map((row) => ({ row, sum: sumOf(row[field]) }))
          .toSorted((a, b) => b.sum - a.sum)
          .slice(0, rowsPerType)
          .map(({ row }) => row);
      return [...new Set([...first('requests'), ...first('refused')])];
    });
    return {
      seconds: (nowMs - Math.min(fromMs, counted.fromMs)) / 1000,
      rows,
      isCut: rows.length < all.length,
    };
  }
}

/** No secret is kept, so all tokens that do not exist share one name. */
function tokenName({ token, caller }: Asker): string | undefined {
  if (token === undefined || caller === undefined || isUnrestricted(caller)) return undefined;
  return caller.accessorId || (caller.refusal === undefined ? 'anonymous' : '(unknown token)');
}

function split(counts: Readonly<Counts>): { readonly requests: Counts; readonly refused: Counts } {
  const [requests, refused]: [Counts, Counts] = [{}, {}];
  for (const [key, count] of Object.entries(counts)) {
    const [kind = '', refusal = ''] = key.split(':');
    requests[kindName(kind)] = (requests[kindName(kind)] ?? 0) + count;
    if (refusal !== '') refused[refusal] = (refused[refusal] ?? 0) + count;
  }
  return { requests, refused };
}
