import { count, plural } from '../../compat/text/format.ts';
import { clientText } from './client-text.ts';
import { sumOf } from './counts.ts';
import { differencesOf } from './differences.ts';
import { oneReadIn } from './gates.ts';
import type { Report, ReportDifference } from './model.ts';
import { clockText, msText, timeText } from './number-text.ts';
import { unlistedFailures, failureTexts, unseenTexts } from './responses.ts';
import { subjectGaps } from './subjects/subject-text.ts';
import { seenWritesText } from './traffic.ts';
import { consistencyTexts, effectiveCount } from './staleness.ts';

// What clients would notice, in sentences that need no statistics.

/** A figure that rests on fewer samples is not stated. */
export const samplesMin = 30;

export function findingsOf(report: Report): readonly string[] {
  const sentences =
    report.run.mode === 'sweep'
      ? [entriesText(report)]
      : [
          readsText(report),
          ...consistencyTexts(report),
          gatewayErrorsText(report),
          ...failureTexts(report),
          errorsText(report),
          lagText(report),
          sessionsText(report),
          ownChecksText(report),
          coverageText(report),
          ...unseenTexts(report),
          ...subjectGaps(report),
        ];
  return sentences.filter((sentence) => sentence !== '');
}

/** `1 read in 1,800`: the highest share of differing reads that is plausible. Undefined: too few reads bound it. */
export function boundText({ totals, histograms, coverage, run: { sampling } }: Report): string | undefined {
  // In data of releases up to 0.8, most names were never compared.
  const isByName = sampling.kind === 'key-hash' ? sampling.percent !== 100 : Boolean(coverage.sampledByName);
  if (totals.compared < samplesMin || isByName) return undefined;
  // Samples of unequal weight say less than their number suggests.
  const times = histograms?.staleness;
  const widening = times?.excess ? Math.max(1, (times.exact + times.bounded) / effectiveCount(times)) : 1;
  return oneReadIn({ ...totals.rate, upper95: totals.rate.upper95 * widening });
}

function entriesText({ totals }: Report): string {
  if (totals.compared === 0) return 'Nothing was compared.';
  return `${totals.persistent === 0 ? 'None' : count(totals.persistent)} of ${count(totals.compared)} entries differ.`;
}

function readsText(report: Report): string {
  const { compared, persistent, open = 0 } = report.totals;
  if (compared === 0) return "None of the clients' reads was compared.";
  const bound = boundText(report);
  return [
    persistent === 0
      ? `No lasting difference in ${plural(compared, 'read')}.`
      : `${count(persistent)} of ${plural(compared, 'read')} met a lasting difference.`,
    open > 0 && `${plural(open, 'difference is', 'differences are')} still being re-checked.`,
    bound !== undefined && `With 95 % confidence fewer than ${bound} would meet a lasting difference.`,
  ]
    .filter((sentence) => sentence !== false)
    .join(' ');
}

function gatewayErrorsText({ totals: { errors } }: Report): string {
  return errors?.target ? `${plural(errors.target, 'read')} failed at the gateways.` : '';
}

function errorsText(report: Report): string {
  const failed = unlistedFailures(report) ?? 0;
  return failed === 0 ? '' : `${plural(failed, 'request')} of clients got an error from a gateway.`;
}

/** A lag of less is not worth a line. */
const lagMsMin = 1000;

function lagText({ operations }: Report): string {
  const lagMs = operations?.tailLagP99Ms ?? 0;
  return lagMs < lagMsMin
    ? ''
    : `Replication was up to ${msText(lagMs)} late: for that long the gateways would serve an old value, or a failed instance as passing.`;
}

function sessionsText({ sessions }: Report): string {
  if (sessions === undefined) return '';
  const one = (of: typeof sessions.readYourWrites, kept: string, broken: string): readonly string[] => {
    const checks = `(${plural(of.checked, 'check')})`;
    if (of.violations > 0) return [`${broken} ${plural(of.violations, 'time')} ${checks}`];
    return of.checked < samplesMin ? [] : [`${kept} ${checks}`];
  };
  const parts = [
    ...one(
      sessions.readYourWrites,
      'read their own writes at the gateway where they wrote',
      'missed their own write',
    ),
    ...one(
      sessions.monotonicReads,
      'saw no older value again at the same gateway',
      'saw an older value again',
    ),
  ];
  return parts.length === 0 ? '' : `Clients ${parts.join(' and ')}.`;
}

function ownChecksText({ coverage, probes }: Report): string {
  const sweeps = (coverage.sweeps ?? []).filter(({ failure }) => failure === '');
  const differ = (many: number): string => (many === 0 ? 'none differed' : `${count(many)} differed`);
  return [
    sweeps.length > 0 &&
      `A full comparison covered ${plural(sumOf(sweeps, 'compared'), 'entry', 'entries')}: ${differ(sumOf(sweeps, 'persistent'))}.`,
    probes !== undefined &&
      probes.repeated > 0 &&
      `The gateways repeated ${plural(probes.repeated, 'request')} of clients: ${differ(probes.differed)}.`,
  ]
    .filter((sentence) => sentence !== false)
    .join(' ');
}

function coverageText({ coverage: { shares } }: Report): string {
  const parts = (
    [
      [shares?.requests, 'distinct request'],
      [shares?.clients, 'client'],
      [shares?.keys, 'key'],
    ] as const
  ).flatMap(([share, what]) =>
    share === undefined || share.seen === 0
      ? []
      : [`${count(share.compared)} of ${plural(share.seen, what)}`],
  );
  return parts.length === 0 ? '' : `Compared: ${parts.join(', ')}.`;
}

const mismatchTexts: Readonly<Record<string, string>> = {
  missing: 'missing at the gateways',
  extra: 'only at the gateways',
  value: 'another value',
  flags: 'other flags',
  session: 'another lock holder',
  order: 'another order',
  status: 'another status',
  header: 'another header',
  'metadata-only': 'another index',
  'target-newer': 'newer at the gateways',
  access: 'refused or hidden on one side',
  'read-your-writes': 'own write not read',
  'monotonic-reads': 'older value read again',
};

export function mismatchText({ mismatch }: Pick<ReportDifference, 'mismatch'>): string {
  return Object.hasOwn(mismatchTexts, mismatch) ? (mismatchTexts[mismatch] ?? mismatch) : mismatch;
}

export function whenText({ state, beganAt, lastSeenAt, endedAt }: ReportDifference): string {
  if (beganAt === undefined) return '';
  if (state === 'ongoing') return `since ${timeText(beganAt)}, still differs`;
  const last = endedAt ?? lastSeenAt ?? beganAt;
  if (last === beganAt) return `at ${timeText(beganAt)}`;
  const until = last.slice(0, 10) === beganAt.slice(0, 10) ? timeText(last).slice(11) : timeText(last);
  return `${timeText(beganAt)}, ${endedAt === undefined ? 'last seen' : 'equal again by'} ${until}`;
}

export function whoText({ reads, clients, foundBy }: ReportDifference): string {
  if (clients.length === 0) return foundBy === 'read' ? '' : 'no client read it';
  const others = clients.length > 3 ? ' and others' : '';
  return `${plural(reads ?? 0, 'read')} by ${clients.slice(0, 3).map(clientText).join(', ')}${others}`;
}

/** The latest writes that bypassed the gateways. Their keys are named only in a revealed report. */
export function bypassTexts({ operations, run }: Report): readonly string[] {
  const { bypassed = [], bypassWrites = 0, lastBypassAt } = operations ?? {};
  if (bypassed.length === 0 && lastBypassAt !== undefined)
    return [
      `${seenWritesText(bypassWrites ?? 0)}. The last was at ${clockText(lastBypassAt, run.finishedAt)} (-reveal names the keys)`,
    ];
  return bypassed
    .slice(0, 5)
    .map(
      ({ key, at, deleted }) =>
        `${key}: ${deleted ? 'deleted' : 'written'} at ${clockText(at, run.finishedAt)}`,
    );
}

/** Their names are shown only in a revealed report. */
export function contestedTexts({ operations }: Report): readonly string[] {
  const { count: many = 0, keys = [] } = operations?.contested ?? {};
  if (many === 0) return [];
  return [
    `${plural(many, 'key was', 'keys were')} written directly at Consul after the cutover, so Consul and the gateways disagree${keys.length === 0 ? ' (-reveal names the keys)' : ':'}`,
    ...keys.slice(0, 5).map((key) => `  ${key}`),
    ...(keys.length > 0 && many > Math.min(5, keys.length)
      ? [`  and ${count(many - Math.min(5, keys.length))} more`]
      : []),
  ];
}

/** The window of a report, with its restarts. */
export function windowTexts({ run }: Report): readonly string[] {
  const evidence = run.window?.evidenceMs;
  const asked = evidence === undefined ? '' : `, judged with -evidence ${msText(evidence)}`;
  return [
    `${timeText(run.startedAt)} to ${timeText(run.finishedAt)} UTC (${msText(run.durationMs)})${asked}`,
    ...(run.window?.restarts ?? []).map(({ rule, at, by, reason }) => {
      const of =
        rule === undefined
          ? ''
          : ` for ${rule.of === 'catalog' ? 'the catalog' : JSON.stringify(rule.prefix)}`;
      return `Restarted${of} at ${timeText(at)} through ${by}: ${reason}`;
    }),
  ];
}

/** Whether the keys of the differences are shown as hashes. */
export function isHashed(report: Report): boolean {
  return differencesOf(report).some(({ key }) => key.key === undefined);
}
