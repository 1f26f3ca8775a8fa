import { isOwnMachine } from '../../compat/wire/own-machine.ts';
import type { EvidencePart, LastingDifference, Mark } from './evidence/snapshot.ts';
import { isSameRule } from './evidence/window.ts';
import { groupBy, sumOf } from './counts.ts';
import { iso } from './number-text.ts';
import type { Report, ReportDifference, ReportSample } from './model.ts';
import type { RunFacts } from './run-facts.ts';

// Which entries differed lastingly, for which clients, when, and why.

const differencesMax = 500;
const clientsMax = 8;

/** One row for each entry and kind of difference, over all gateways. Ongoing differences come first, then the latest. */
export function listDifferences(
  parts: readonly EvidencePart[],
  facts: RunFacts,
): readonly ReportDifference[] {
  const marks = parts.flatMap((part) => part.marks).toSorted((a, b) => a.atMs - b.atMs);
  const records = parts.flatMap((part) =>
    part.differences.map((each) => ({
      ...withSweeps(each, part, parts),
      gateway: part.gateway.name,
    })),
  );
  const rows = groupBy(records, ({ of, kind, name }) => `${of} ${kind} ${name}`).map(
    (same): ReportDifference => {
      const first = same.reduce((a, b) => (b.beganMs < a.beganMs ? b : a));
      const state =
        (['ongoing', 'unknown'] as const).find((one) => same.some((each) => each.state === one)) ?? 'ended';
      const clients = groupBy(
        same.flatMap(({ clients: own, gateway }): ReportDifference['clients'] =>
          own.map((each) => (isOwnMachine(each.address) ? { ...each, host: gateway } : each)),
        ),
        ({ accessor, address, host = address }) => `${accessor} ${host}`,
      );
      const cause = causeOf(first, marks);
      return {
        entry: first.of,
        rule: first.prefix,
        key: facts.mayReveal?.(first.of, first.name) === true ? { ...first.key, key: first.name } : first.key,
        mismatch: first.kind,
        foundBy: first.foundBy,
        state,
        beganAt: iso(first.beganMs),
        lastSeenAt: iso(Math.max(...same.map(({ seenMs }) => seenMs))),
        ...(state === 'ended' && { endedAt: iso(Math.max(...same.map(({ stateMs }) => stateMs))) }),
        reads: sumOf(same, 'reads'),
        clients: clients.slice(0, clientsMax).map(([client]) => client),
        gateways: [...new Set(same.map(({ gateway }) => gateway))],
        ...(cause && { cause }),
      };
    },
  );
  const isOngoing = ({ state }: ReportDifference): number => Number(state === 'ongoing');
  return rows
    .toSorted((a, b) => isOngoing(b) - isOngoing(a) || (b.lastSeenAt ?? '').localeCompare(a.lastSeenAt ?? ''))
    .slice(0, differencesMax);
}

/** The lasting differences of any report. One of `migrate compare`, or of the first releases, has only samples of them. */
export function differencesOf(report: Report): readonly ReportDifference[] {
  return report.differences ?? ofSamples(report.samples);
}

/** How many lasting differences count against a step: reads that met one, or else entries that still differ. */
export function lastingCount({ totals, coverage, differences = [] }: Report): number {
  const swept = sumOf(coverage.sweeps ?? [], 'persistent');
  return Math.max(totals.persistent, swept, differences.filter(({ state }) => state === 'ongoing').length);
}

/** Whether a client has read an outdated value, which may have been so only once. The metric of a diff has the name of the mismatch. */
export function breaksGuarantee({ mismatch }: ReportDifference): boolean {
  return causesByKind[mismatch] === brokenGuarantee;
}

/** A key in clear where it was revealed, and else as its first segment and hash. */
export function keyText({ key }: Pick<ReportDifference, 'key'>): string {
  return key.key ?? `${key.prefix}…${key.hmac.slice(0, 12)}`;
}

function ofSamples(samples: readonly ReportSample[]): readonly ReportDifference[] {
  const lasting = samples.filter(({ outcome }) => outcome === 'persistent');
  return groupBy(lasting, ({ entry, mismatch, key }) => `${entry} ${mismatch} ${key.hmac}`).flatMap((same) =>
    same.slice(0, 1).map(({ entry, rule, key, mismatch, at, openMs }) => ({
      entry,
      ...(rule !== undefined && { rule }),
      key,
      mismatch,
      foundBy: at === undefined ? 'sweep' : 'read',
      state: 'unknown',
      ...(at !== undefined && { beganAt: iso(Date.parse(at) - openMs), lastSeenAt: at }),
      clients: [],
      gateways: [...new Set(same.flatMap(({ gateway }) => gateway ?? []))],
    })),
  );
}

/** A later sweep that found everything equal ends a difference at its gateway, and one that an earlier sweep found. */
function withSweeps(
  record: LastingDifference,
  own: EvidencePart,
  parts: readonly EvidencePart[],
): LastingDifference {
  if (record.state === 'ended' || record.kind in causesByKind) return record;
  const clean = (record.foundBy === 'sweep' ? parts : [own])
    .flatMap((part) => part.sweeps)
    .find(
      (sweep) =>
        isSameRule(sweep, record) &&
        sweep.startedMs > record.seenMs &&
        sweep.failure === '' &&
        !sweep.filtered &&
        sweep.persistent + sweep.unchecked === 0,
    );
  return clean === undefined ? record : { ...record, state: 'ended', stateMs: clean.finishedMs };
}

type Cause = NonNullable<ReportDifference['cause']>;

const brokenGuarantee = { name: 'stale-read', text: 'Consul, or a cache before it, served old values' };

/** Kinds that tell their cause. A sweep cannot see them. */
const causesByKind: Readonly<Record<string, Cause>> = {
  access: { name: 'access', text: "Consul and the gateways give this client's token different permissions" },
  'read-your-writes': brokenGuarantee,
  'monotonic-reads': brokenGuarantee,
};

/** States that begin with one mark and end with another, the likeliest cause first. */
const spans = [
  { name: 'paused', from: 'pause', to: 'resume', text: (why: string) => `replication was paused (${why})` },
  { name: 'hidden', from: 'hidden', to: 'hidden-over', text: () => 'ACLs hid keys from the migration token' },
  {
    name: 'gateway-down',
    from: 'gateway-down',
    to: 'gateway-up',
    text: (name: string) => `gateway ${name} was down`,
  },
] as const;

/** Marks of single events, with how long before a difference each may have caused it. */
const events = [
  { name: 'other-cluster', beforeMs: 3_600_000, text: "another cluster responded at Consul's address" },
  { name: 'mass-delete', beforeMs: 3_600_000, text: 'the mass-delete breaker held deletes back' },
  { name: 'fork', beforeMs: 600_000, text: 'Consul was restored from a snapshot, or rebuilt' },
  { name: 'bypass', beforeMs: 60_000, text: 'a write bypassed the gateways and was not copied in time' },
] as const;

/** A cause may be noticed after its effect, but no later than the last re-check. */
const noticedMs = 30_000;

/** `marks`: the marks of all gateways, the oldest first. */
function causeOf({ kind, beganMs }: LastingDifference, marks: readonly Mark[]): Cause | undefined {
  if (kind in causesByKind) return causesByKind[kind];
  for (const { name, from, to, text } of spans) {
    const lasted = (begin: Mark): boolean =>
      !marks.some(
        ({ what, atMs, detail }) =>
          what === to &&
          atMs >= begin.atMs &&
          atMs < beganMs &&
          (name !== 'gateway-down' || detail === begin.detail),
      );
    const begin = marks.findLast(
      (mark) => mark.what === from && mark.atMs <= beganMs + noticedMs && lasted(mark),
    );
    if (begin !== undefined) return { name, text: text(begin.detail) };
  }
  const event = events.find(
    ({ name, beforeMs }) =>
      (name !== 'mass-delete' || kind === 'extra') &&
      marks.some(
        ({ what, atMs }) => what === name && atMs >= beganMs - beforeMs && atMs <= beganMs + noticedMs,
      ),
  );
  return event && { name: event.name, text: event.text };
}
