import { count, plural } from '../../compat/text/format.ts';
import {
  isRefusal,
  kindName,
  requestKinds,
  timeClassesMs,
  twoOwners,
} from '../../compat/wire/response-counts.ts';
import { groupBy } from './counts.ts';
import type { Report } from './model.ts';
import { msText } from './number-text.ts';
import { outcomeTexts, subjectsText } from './subjects/subject-text.ts';

// What the responses that clients got mean, and their sentences.

export type Responses = NonNullable<Report['responses']>;
export type IsHit = (row: Responses[number]) => boolean;

const makers = new Map([
  ['consul', 'Consul'],
  ['gateway', 'a gateway'],
  ['acls', "a gateway, by Consul's ACLs"],
  ['agent', 'a light agent'],
]);

export function kindTitle(kind: string): string {
  return kindName(kind).replace(/^./, (first) => first.toUpperCase());
}

/** A request that needs the data of two owners. For a transaction, a plain 409 only says that a condition did not hold. */
export const isConflict: IsHit = ({ outcome, kind }) => outcome === (kind === 'txn' ? twoOwners : '409');
export const isFailure: IsHit = (row) => /^(5..|413|429|SERVFAIL)$/.test(row.outcome) || isConflict(row);
export const isUnknownName: IsHit = ({ outcome }) => outcome === 'NXDOMAIN';

export function total(rows: Responses): number {
  return rows.reduce((sum, row) => sum + row.count, 0);
}

export function ownFailures(rows: Responses = []): number {
  return total(rows.filter((row) => isFailure(row) && row.by !== 'consul'));
}

/** The gateways' own errors that are in no row of `responses`. Data of releases up to 0.4 has only their sum. */
export function unlistedFailures({ coverage: { failed }, responses }: Report): number | undefined {
  return failed && Math.max(0, failed - ownFailures(responses));
}

/** The values of a field, the most frequent first. */
export function valuesOf(rows: Responses, field: 'kind' | 'outcome' | 'by' | 'gateway'): readonly string[] {
  return groupBy(rows, (row) => row[field])
    .toSorted((a, b) => total(b) - total(a))
    .flatMap(([first]) => first?.[field] ?? []);
}

/** `got 502 from Consul`. */
export function gotText(hits: Responses): string {
  const what = valuesOf(hits, 'outcome').map((each) => outcomeTexts.get(each) ?? each);
  return `got ${what.join(' or ')} from ${valuesOf(hits, 'by')
    .map((by) => makers.get(by) ?? by)
    .join(' or ')}`;
}

/** `37 of 84 got 502 from Consul, at all gateways`. */
export function hitsSentence(
  { gateways = [], subjects }: Report,
  rows: Responses,
  hits: Responses,
  what = gotText(hits),
): string {
  const names = valuesOf(hits, 'gateway');
  const more = names.length > 3 ? ` and ${names.length - 3} more` : '';
  const place =
    names.length > 1 && names.length === gateways.length
      ? 'all gateways'
      : names.slice(0, 3).join(', ') + more;
  // These are about one client's requests, so it is named however few they are.
  const own = hits.filter((row) => isConflict(row) || /^4(13|29)/.test(row.outcome));
  const clients = (subjects?.rows ?? []).filter(
    ({ type, counts }) =>
      /token|host/.test(type) && own.some(({ kind, outcome }) => counts[`${kind}:${outcome}`]),
  );
  const who = clients.length === 0 ? '' : `, for ${subjectsText(clients)}`;
  return `${count(total(hits))} of ${count(total(rows))} ${what}, at ${place}${who}`;
}

function byKind({ responses = [] }: Report): readonly (readonly [kind: string, rows: Responses])[] {
  return valuesOf(responses, 'kind').map((kind) => [kind, responses.filter((row) => row.kind === kind)]);
}

/** Fewer may be somebody's typing errors. */
const mostlyMin = 10;

export function isMost(hits: Responses, rows: Responses): boolean {
  return (
    total(hits) >= mostlyMin && total(hits) > total(rows.filter(({ outcome }) => outcome !== 'left')) / 2
  );
}

/** Clients would get these without the gateways, too. */
const isConsulsRefusal: IsHit = ({ by, outcome }) =>
  (by === 'consul' || by === 'acls') && outcome.startsWith('4');

/** A sentence for each kind of request that mostly fails. Unknown names are ordinary, unless no name at all resolves. */
export function failingKinds(report: Report): readonly string[] {
  return byKind(report).flatMap(([kind, rows]) => {
    const hasSuccess = rows.some(({ outcome }) => outcome === 'ok');
    const hits = rows.filter(
      (row) =>
        // A request gets 409 while each side owns a part of the data, so it must not stop the step that ends this.
        !isConflict(row) &&
        !isConsulsRefusal(row) &&
        (isFailure(row) || isRefusal(row) || (isUnknownName(row) && !hasSuccess)),
    );
    return isMost(hits, rows) ? `${kindTitle(kind)} mostly fail: ${hitsSentence(report, rows, hits)}.` : [];
  });
}

export function failureTexts(report: Report): readonly string[] {
  return byKind(report).flatMap(([kind, rows]) => {
    const hits = rows.filter((row) => isFailure(row) || row.outcome === 'hidden');
    return hits.length === 0 ? [] : `${kindTitle(kind)}: ${hitsSentence(report, rows, hits)}.`;
  });
}

/** Gateways that were restarted or unreachable in the window. `before` reveals the restart of one that has lost its counts. */
export function interruptedGateways(
  { run, gateways = [], marks = [] }: Report,
  before?: Report,
): readonly string[] {
  const isInside = (at: string): boolean => at > run.startedAt && at <= run.finishedAt;
  const restarted = gateways.filter(({ id, restarts, startedAt = '' }) => {
    const earlier = before?.gateways?.find((each) => each.id === id)?.startedAt ?? startedAt;
    return isInside(startedAt) && (restarts > 0 || earlier < startedAt);
  });
  const down = marks.filter(({ what, at }) => what === 'gateway-down' && isInside(at));
  return [...new Set([...restarted.map(({ name }) => name), ...down.map(({ detail }) => detail)])].toSorted();
}

/** What the report can say nothing about. */
export function unseenTexts(report: Report): readonly string[] {
  const {
    responses,
    coverage: { hosts, tooLarge = 0 },
  } = report;
  if (responses === undefined) return [];
  const idle = requestKinds.filter((kind) => kind !== 'other' && !responses.some((row) => row.kind === kind));
  const interrupted = interruptedGateways(report);
  const direct = hosts?.direct ?? 0;
  return [
    idle.length > 0 && `${idle.map(kindName).join(', ')}. No client sent any.`,
    tooLarge > 0 &&
      `${plural(tooLarge, 'response that was', 'responses that were')} too large to compare. The full comparison covers the same entries.`,
    direct > 0 &&
      `${count(direct)} of ${plural(direct + (hosts?.swapped ?? 0), 'host')}, whose agents still ask Consul directly.`,
    hosts?.direct === null && 'hosts that still ask Consul directly. Consul did not say how many there are.',
    interrupted.length > 0 && `requests to ${interrupted.join(', ')} during a restart or an outage.`,
  ].flatMap((text) => (text === false ? [] : `Not seen: ${text}`));
}

export interface Traffic {
  readonly requests: number;
  readonly failed: number;
  readonly refused: number;
  /** The time within which half, and 99 %, of the responses were sent: `under 25 ms`. */
  readonly p50: string;
  readonly p99: string;
}

export function trafficOf(rows: Responses): Traffic {
  const timed = rows.filter(({ fromMs }) => fromMs !== null);
  const within = (share: number): string => {
    if (timed.length === 0) return 'not measured';
    const bound = timeClassesMs.find(
      (ms) => total(timed.filter(({ fromMs }) => (fromMs ?? 0) < ms)) >= share * total(timed),
    );
    return bound === undefined ? `over ${msText(Math.max(...timeClassesMs))}` : `under ${msText(bound)}`;
  };
  return {
    requests: total(rows),
    failed: total(rows.filter(isFailure)),
    refused: total(rows.filter(isRefusal)),
    p50: within(0.5),
    p99: within(0.99),
  };
}
