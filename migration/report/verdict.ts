import type { EvidencePart } from './evidence/snapshot.ts';
import { count, plural } from '../../compat/text/format.ts';
import { lastingCount } from './differences.ts';
import { readsForBound, ruleName, upperOf } from './gates.ts';
import type { Report } from './model.ts';
import { msText, rateText } from './number-text.ts';
import type { RunFacts } from './run-facts.ts';
import type { Thresholds } from './thresholds.ts';
import { wantedRate } from './traffic.ts';

/**
 * Whether clients would get the same responses from the gateways. Zero differences in too few reads is `unknown`, with how
 * many more reads are needed.
 */
export function verdictOf(report: Report, thresholds: Thresholds): Report['verdict'] {
  const different = differences(report);
  const unknown = doubts(report, thresholds);
  if (different.length > 0) return { result: 'different', reasons: [...different, ...unknown] };
  return { result: unknown.length > 0 ? 'unknown' : 'equal', reasons: unknown };
}

function differences(report: Report): readonly string[] {
  const { totals, sessions, coverage } = report;
  const reasons: string[] = [];
  if (totals.persistent > 0)
    reasons.push(
      `${count(totals.persistent)} of ${count(totals.compared)} compared reads met a lasting difference`,
    );
  for (const sweep of coverage.sweeps ?? []) {
    if (sweep.persistent > 0)
      reasons.push(
        `the sweep found ${count(sweep.persistent)} of ${count(sweep.compared)} entries to differ`,
      );
  }
  const lasting = lastingCount(report);
  if (reasons.length === 0 && lasting > 0)
    reasons.push(plural(lasting, 'entry still differs', 'entries still differ'));
  const [ryw, monotonic] = [sessions?.readYourWrites, sessions?.monotonicReads];
  if (ryw !== undefined && ryw.violations > 0)
    reasons.push(`${plural(ryw.violations, 'read')} did not see the client's own write`);
  if (monotonic !== undefined && monotonic.violations > 0)
    reasons.push(`${plural(monotonic.violations, 'read')} went back to an older version`);
  return reasons;
}

function doubts(report: Report, thresholds: Thresholds): readonly string[] {
  const { totals } = report;
  const reasons: string[] = [];
  const { nonTransientUpperMax, droppedShareMax } = thresholds.gate;
  const bound = nonTransientUpperMax === null ? null : wantedRate(report, thresholds.gate);
  const open = (totals.open ?? 0) + totals.unchecked;
  if (totals.compared === 0) return ['nothing was compared'];
  if (open > 0) reasons.push(`${plural(open, 'difference')} not settled yet`);
  if (bound !== null && totals.persistent + open === 0 && upperOf(totals.rate) > bound) {
    const missing = readsForBound(bound) - totals.compared;
    reasons.push(
      `0 of ${count(totals.compared)} is too few: ${plural(missing, 'more read')} without a difference would show a rate below ${rateText(bound)}`,
    );
  }
  const dropped = totals.dropped ?? 0;
  if (droppedShareMax !== null && dropped > 0 && dropped / (totals.compared + dropped) >= droppedShareMax)
    reasons.push(`${plural(dropped, 'comparison was', 'comparisons were')} dropped`);
  const { indeterminate } = totals;
  if (indeterminate > totals.compared / 2) reasons.push(`${count(indeterminate)} could not be decided`);
  return reasons;
}

/** The caveats that the numbers of a report come with. */
export function notesOf(report: Report, parts: readonly EvidencePart[], facts: RunFacts): readonly string[] {
  const notes: string[] = [...facts.notes];
  const { totals, coverage, run } = report;
  if (run.redaction.mode === 'revealed') notes.push('REVEALED: this report shows data in clear.');
  for (const each of run.overrides ?? []) {
    notes.push(
      `OVERRIDDEN by ${each.by} at ${each.at}, for ${each.phase} of ${ruleName(each)}: ${each.gates.join(', ')}. Reason: ${each.reason}`,
    );
  }
  if (totals.compared > 0 && totals.rate.hits === 0)
    notes.push(
      'Zero differences in n reads bound the rate at 3/n (95 %); they do not prove that it is zero.',
    );
  if (totals.compared > 0)
    notes.push(
      `Reads of one key are not independent: ${plural(totals.compared, 'comparison is', 'comparisons are')} of about ${plural(coverage.keys ?? 0, 'key')}. Where differences cluster by key the wider interval is printed.`,
    );
  if ((report.histograms?.staleness.bounded ?? 0) > 0)
    notes.push(
      'Where the time of a change is not known exactly, as for one that bypassed the gateways, staleness is a range.',
    );
  if ((totals.noise?.compared ?? 0) === 0) notes.push('No noise floor: Consul was not compared with itself.');
  if (run.clockSkewMsMax === null)
    notes.push('How far wall clocks differ is not known: times of different gateways compare roughly.');
  for (const name of coverage.absent ?? []) notes.push(`Gateway ${name} gave no evidence.`);
  if (facts.window?.isPast === true)
    notes.push('Phases, lag and the other operations are those of now, not of the window.');
  for (const part of parts) {
    for (const { failure } of part.probes)
      if (failure !== '') notes.push(`Probes at gateway ${part.gateway.name}: ${failure}.`);
    const ageMs = Date.parse(run.finishedAt) - part.untilMs;
    if (ageMs > 60_000) notes.push(`What gateway ${part.gateway.name} counted is ${msText(ageMs)} old.`);
    if (part.restarts > 0)
      notes.push(
        `Gateway ${part.gateway.name} was restarted ${plural(part.restarts, 'time')}: what it had not stored is missing.`,
      );
  }
  const distinct = (of: (part: EvidencePart) => string): boolean => new Set(parts.map(of)).size > 1;
  if (distinct((part) => part.rules.sha256))
    notes.push('Gateways compared under different rules: are all of the same version?');
  if (distinct((part) => part.redaction.secretId))
    notes.push('Gateways hash keys under different secrets: one key may appear as several.');
  return [...new Set([...notes, ...parts.flatMap((part) => part.notes)])];
}
