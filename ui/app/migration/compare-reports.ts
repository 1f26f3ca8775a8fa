// oxlint-disable-next-line import/no-unassigned-import -- It configures the modules below.
import './without-eval.ts';
import { compareReports, windowsOf } from '../../../migration/report/diff.ts';
import { diffContent } from '../../../migration/report/html/diff-html.ts';
import { html } from '../../../migration/report/html/markup.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';

/** Whether a saved report names keys, hosts or services. Its comparison would name them too. */
export function isRevealed(report: string): boolean {
  const parsed = parseReport(report);
  return parsed.ok && parsed.value.run.redaction.mode === 'revealed';
}

/**
 * The page of `grapevine report diff`, made in the browser, so that no gateway parses a file of many megabytes. It takes its style
 * and its content security policy from `reportPage`.
 */
export function comparisonPage(earlier: string, present: string, reportPage: string): Result<string, string> {
  const [a, b] = [parseReport(earlier), parseReport(present)];
  if (!a.ok) return err(`That file is no report: ${a.error}. Choose one that "Save as JSON" has written.`);
  if (!b.ok) return err(`The present report cannot be read: ${b.error}. Reload this page.`);
  const { title, body } = diffContent(
    compareReports(a.value, b.value, defaultThresholds),
    ...windowsOf(a.value, b.value),
  );
  return ok(
    reportPage
      .replace(/<title>.*?<\/title>/, () => html`<title>${title}</title>`.toString())
      .replace(/<main>.*<\/main>/s, () => html`<main>${body}</main>`.toString()),
  );
}
