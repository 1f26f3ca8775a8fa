import type { EvidencePart } from '../evidence/snapshot.ts';
import { falseLosses } from './ended-sessions.ts';
import { addCount, addCounts, sumOf, type Counts } from './outcomes.ts';
import { rowsOf, subjectsMax, subjectTypes, type SubjectEvidence, type Subjects } from './subject-model.ts';
import { sumSightings } from './sum-sightings.ts';

type Row = SubjectEvidence['rows'][number];

export interface SubjectFacts {
  /** Whether the catalog surely lacks a service. */
  readonly isUnregistered: (service: string) => boolean;
  readonly mayName: (type: Row['type'] | 'key', name: string) => boolean;
}

/** The subjects of all gateways as one table. Undefined: no gateway has told any. */
export function sumSubjects(
  parts: readonly Pick<EvidencePart, 'gateway' | 'subjects'>[],
  facts: SubjectFacts,
): Subjects | undefined {
  const told = parts.flatMap(({ subjects }) => subjects ?? []);
  if (told.length === 0) return undefined;
  const all = told.flatMap((each) => rowsOf(each));
  const ended = new Map(
    told.flatMap(({ loggedOut }) => loggedOut.map((id): [string, string] => [id, 'logged-out'])),
  );
  for (const row of all)
    if (isMissedService(row) && facts.isUnregistered(row.name.toLowerCase()))
      ended.set(row.id, 'unregistered');

  const sums = new Map<string, Row>();
  for (const row of all) {
    const sum = sums.get(row.id) ?? { ...row, counts: {}, details: undefined };
    sums.set(row.id, sum);
    sum.name ||= row.name;
    if (row.details !== undefined) addCounts((sum.details ??= {}), row.details);
    sum.steadiness = Math.max(sum.steadiness, row.steadiness);
    for (const [key, count] of Object.entries(row.counts)) {
      const [kind, outcome = '', about = isMissing(outcome) ? row.id : ''] = key.split(':');
      const end = ended.get(about);
      addCount(
        sum.counts,
        `${kind}:${end === (outcome === '403' ? 'logged-out' : 'unregistered') ? end : outcome}`,
        count,
      );
    }
  }
  for (const [id, many] of falseLosses(told.flatMap(({ endedSessions }) => endedSessions))) {
    const sum = sums.get(id);
    if (sum !== undefined) sum.counts = recounted(sum.counts, 'session:lost', 'session:404', many);
  }
  const dropped: Counts = {};
  for (const each of told) addCounts(dropped, each.dropped);
  const toMs = Math.max(...told.map((each) => each.toMs));
  const sightings = Map.groupBy(
    told.flatMap((each) => each.sightings ?? []),
    ({ id }) => id,
  );
  // Every report names its gateways, and so their machines.
  const servers = new Set(parts.map(({ gateway }) => gateway.name));
  const rows = subjectTypes.flatMap((type) => {
    const ranked = [...sums.values()]
      .filter((row) => row.type === type)
      .toSorted((a, b) => b.steadiness - a.steadiness);
    for (const { counts } of ranked.slice(subjectsMax[type])) addCount(dropped, type, sumOf(counts));
    const kept = ranked.slice(0, subjectsMax[type]).map((row) => ({ row, size: sumOf(row.counts) }));
    return kept
      .toSorted((a, b) => b.size - a.size)
      .map(({ row: { id, name, counts, details } }) => ({
        type,
        id,
        ...(name !== '' && ((type === 'host' && servers.has(name)) || facts.mayName(type, name)) && { name }),
        counts: type === 'host' ? withLookUpsExplained(counts) : counts,
        ...(details && { details }),
        ...(sightings.has(id) && { seen: sumSightings(sightings.get(id) ?? [], toMs, facts.mayName) }),
      }));
  });
  return {
    since: new Date(Math.min(...told.map(({ fromMs }) => fromMs))).toISOString(),
    until: new Date(toMs).toISOString(),
    rows: rows.filter(({ type }) => type !== 'prefix'),
    prefixes: rows.filter(({ type }) => type === 'prefix'),
    isDetailed: parts.every(({ subjects }) => subjects?.isDetailed === true),
    dropped,
    uncounted: parts.filter(({ subjects }) => subjects === undefined).map(({ gateway }) => gateway.name),
  };
}

function isMissing(outcome: string): boolean {
  return outcome === 'empty' || outcome === 'NXDOMAIN';
}

/** Whether this is a service of which some client has found nothing. */
export function isMissedService({ type, counts }: Row): boolean {
  return type === 'service' && Object.keys(counts).some((key) => isMissing(key.split(':')[1] ?? ''));
}

/** A light agent counts its DNS answers without their names. But it reads the catalog for each, and those reads have names. */
function withLookUpsExplained(counts: Counts): Counts {
  return recounted(counts, 'dns:NXDOMAIN', 'dns:unregistered', counts['catalog-read:unregistered'] ?? 0);
}

/** Moves up to `most` responses from one key to another. */
function recounted(counts: Counts, from: string, to: string, most: number): Counts {
  const { [from]: held = 0, ...others } = counts;
  const moved = Math.min(held, most);
  if (moved === 0) return counts;
  addCount(others, to, moved);
  if (held > moved) addCount(others, from, held - moved);
  return others;
}
