import type { z } from 'zod';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { reportModel, reportSchemaName, type Report } from './model.ts';
import { thresholdsModel, thresholdsSchemaName, type Thresholds } from './thresholds.ts';
import { parseFileJson } from './file-json.ts';
import { firstProblems, type Problem } from './first-problems.ts';
import { upgradeReport } from './upgrade-report.ts';

/** Longer files are refused. */
export const reportLengthMax = 256 * 1024 * 1024;

/**
 * Parses a report of shadow reads or of `migrate compare`, of any release. Fields that a later minor version added are ignored. The error
 * is one line that says what is wrong.
 */
export function parseReport(text: string): Result<Report, string> {
  const json = parseFileJson(text);
  if (!json.ok) return json;
  const schema = schemaOf(json.value);
  if (schema === undefined) return err('it is JSON, but no report: it has no `schema`');
  if (schema !== reportSchemaName) {
    const [name, major] = schema.split('/');
    if (name === 'readconsistency' && Number(major) > 1)
      return err(`it is of schema ${schema}, later than ${reportSchemaName}: read it with a newer grapevine`);
    return err(`it is of schema ${JSON.stringify(schema.slice(0, 60))}, not a report (${reportSchemaName})`);
  }
  const parsed = checked(reportModel, json.value);
  if (!parsed.ok) return err(`it says ${reportSchemaName} but is not: ${parsed.error}`);
  const wrong = contradictionOf(parsed.value);
  return wrong === undefined
    ? ok(upgradeReport(parsed.value))
    : err(`its numbers contradict each other: ${wrong}`);
}

export function parseThresholds(text: string): Result<Thresholds, string> {
  const json = parseFileJson(text);
  if (!json.ok) return json;
  const schema = schemaOf(json.value);
  if (schema !== undefined && schema !== thresholdsSchemaName)
    return err(`it is of schema ${JSON.stringify(schema.slice(0, 60))}, not ${thresholdsSchemaName}`);
  return checked(thresholdsModel, json.value);
}

function schemaOf(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null || !('schema' in value)) return undefined;
  return typeof value.schema === 'string' ? value.schema : undefined;
}

const problemsShown = 3;

function checked<T>(model: z.ZodType<T>, value: unknown): Result<T, string> {
  const first = firstProblems(model, value, problemsShown + 1);
  if (first.length > 0) return err(problemsText(first));
  const parsed = model.safeParse(value);
  return parsed.success ? ok(parsed.data) : err(problemsText(parsed.error.issues));
}

function problemsText(problems: readonly Problem[]): string {
  const shown = problems
    .slice(0, problemsShown)
    .map(({ path, message }) =>
      (path.length === 0 ? message : `${path.map(String).join('.')}: ${message}`).slice(0, 500),
    );
  return shown.join('; ') + (problems.length > problemsShown ? '; and more' : '');
}

/** Finds sums that do not add up, as after a change by hand. Undefined: there are none. */
function contradictionOf(report: Report): string | undefined {
  const { totals, histograms, run } = report;
  const parts =
    totals.matched +
    totals.transient +
    totals.persistent +
    totals.indeterminate +
    totals.unchecked +
    (totals.ignored ?? 0) +
    (totals.open ?? 0);
  if (parts !== totals.compared) return `totals.compared is ${totals.compared}, its parts add up to ${parts}`;
  if (report.verdict.result === 'equal' && totals.persistent > 0)
    return `the verdict is equal, and ${totals.persistent} differ`;
  if (totals.rate.of !== undefined && totals.rate.of !== totals.compared)
    return `totals.rate is of ${totals.rate.of}, totals.compared is ${totals.compared}`;
  if (Date.parse(run.finishedAt) < Date.parse(run.startedAt)) return 'it ended before it began';
  for (const [name, each] of Object.entries({
    'latency.source': histograms?.latency.source,
    'latency.target': histograms?.latency.target,
    'staleness.low': histograms?.staleness.low,
    'staleness.high': histograms?.staleness.high,
  })) {
    if (each === undefined) continue;
    const known = each.buckets.reduce((sum, [, many]) => sum + many, each.zero);
    if (known !== each.count) return `histograms.${name} counts ${each.count}, its buckets hold ${known}`;
  }
  return undefined;
}
