import { reportRowOf, type ReportRow } from './gate-table.ts';
import { gateLine } from './gates.ts';
import type { Judged } from './judge-metric.ts';
import type { Gate, Report } from './model.ts';

// The gates of two reports, as metrics of their diff.

/** Judges every gate that is turned on in either report. */
export function gateMetricsOf(a: Report, b: Report): readonly Judged[] {
  const [before, after] = [gatesOf(a), gatesOf(b)];
  const names = [...new Set([...after.keys(), ...before.keys()])];
  return [...names.map((name) => judgeGate(name, before.get(name), after.get(name))), ...newlyTooLarge(a, b)];
}

/** Such responses stop no step, but less is compared than before. Up to 0.6 they counted in the gate `dropped`. */
function newlyTooLarge(a: Report, { coverage: { tooLarge = 0 } }: Report): readonly Judged[] {
  const hadNone =
    a.coverage.tooLarge === undefined
      ? gatesOf(a).get('dropped')?.state === 'green'
      : a.coverage.tooLarge === 0;
  if (!hadNone || tooLarge === 0) return [];
  const sides = { a: '0', b: `${tooLarge}`, change: `0 before, ${tooLarge} after` };
  const cause = 'responses are too large to compare';
  return [{ name: 'too-large', title: 'responses too large to compare', ...sides, verdict: 'worse', cause }];
}

function gatesOf({ gate = [] }: Report): ReadonlyMap<string, Gate> {
  return new Map(
    gate
      .filter(({ name, state }) => state !== 'off' && reportRowOf(name)?.diff !== null)
      .map((each) => [each.name, each]),
  );
}

const ofLaterRelease: Pick<ReportRow, 'diff'> = {
  diff: { cause: 'a gate of a later release has turned red' },
};

/** A gate is undefined in a report that has it turned off, or whose release lacks it. */
function judgeGate(name: string, before: Gate | undefined, after: Gate | undefined): Judged {
  const { cause, judgedAs } = (reportRowOf(name) ?? ofLaterRelease).diff ?? {};
  const [was, is] = [before?.state ?? 'absent', after?.state ?? 'absent'];
  const change = `${was} before, ${is} after`;
  const b = after === undefined ? is : `${is} (${after.observed})`;
  const judged = { name: `gate:${name}`, title: `gate report-${name}`, a: was, b, change };
  const same: Judged = { ...judged, verdict: 'same' };
  const why = `It was ${change}${after === undefined ? '' : ` (${gateLine(after)})`}.`;
  const unknown = (isMinor: boolean): Judged => ({ ...judged, verdict: 'unknown', why, isMinor });

  if (was === 'green' && is === 'green') return same;
  if (cause === undefined)
    return is === 'green' || (was === 'red' && is === 'red') ? same : unknown(was !== 'green');
  if (is === 'green') return was === 'red' ? { ...judged, verdict: 'better' } : unknown(true);
  if (is !== 'red') return unknown(was === 'unknown' || judgedAs === 'rate');
  // A gate that stays red may hide a figure that has grown.
  if (was === 'red') return judgedAs || before?.observed === after?.observed ? same : unknown(false);
  return was === 'absent' ? unknown(false) : { ...judged, verdict: 'worse', cause };
}
