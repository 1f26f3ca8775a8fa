import { count } from '../../../compat/text/format.ts';
import { endOf, decisionOf, decisionReasons, decisionText, verdictWord } from '../decision.ts';
import { differencesOf, keyText, lastingCount } from '../differences.ts';
import {
  boundText,
  bypassTexts,
  contestedTexts,
  findingsOf,
  isHashed,
  mismatchText,
  samplesMin,
  whenText,
  whoText,
  windowTexts,
} from '../findings.ts';
import { ruleName } from '../gates.ts';
import type { Report, ReportDifference } from '../model.ts';
import { nextCommands } from '../next-commands.ts';
import { consistencyOf } from '../staleness.ts';
import { unservedTexts } from '../subjects/subject-text.ts';
import { html, type Child, type Markup } from './markup.ts';
import { section } from './section.ts';
import { prose, table } from './tables.ts';
import { failedHostTexts } from '../subjects/health-changes.ts';

// The first screen of a page: whether the next step may be taken, what clients would notice, which keys, and what to do.

const rowsShown = 4;

export function banner(report: Report): Markup {
  const answer = decisionOf(report)?.answer;
  const { result } = report.verdict;
  const isOver = endOf(report) !== undefined;
  const look =
    answer === undefined
      ? isOver
        ? 'equal'
        : result
      : ({ yes: 'equal', no: 'different', 'not-yet': 'unknown' } as const)[answer];
  const reasons = decisionReasons(report);
  const [window, ...restarts] = windowTexts(report);
  return html`<div class="verdict ${look}" id="verdict">
    <p class="word headline">${decisionText(report)}</p>
    ${reasons.length > 0 && list(reasons)}
    <p class="hint">
      ${answer === undefined && !isOver && html`Verdict: <b>${verdictWord(report)}</b> · `}${window}${restarts.map((text) => html`<br />${text}`)}
    </p>
  </div>`;
}

export function stamps(report: Report): Child {
  const { redaction, overrides = [] } = report.run;
  return [
    redaction.mode === 'revealed' &&
      html`<p class="stamp">REVEALED: this page shows data in clear. Handle it as you handle the data.</p>`,
    overrides.map(
      (each) =>
        html`<p class="stamp">
          OVERRIDDEN by ${each.by} at ${each.at}: ${each.gates.join(', ')} skipped for ${each.phase} of
          ${ruleName(each)}. Reason: ${each.reason}
        </p>`,
    ),
  ];
}

export function unserved(report: Report): Child {
  const [lines, contested] = [[...failedHostTexts(report), ...unservedTexts(report)], contestedTexts(report)];
  return [
    lines.length > 0 && section('unserved', 'Who is not served', list(lines)),
    contested.length > 0 && section('contested', 'Contested keys', list(contested)),
  ];
}

export function findings(report: Report): Markup {
  return section('findings', 'What clients would notice', [list(findingsOf(report)), tiles(report)]);
}

export function differences(report: Report): Child {
  const rows = differencesOf(report);
  return (
    rows.length > 0 &&
    section('differences', 'Which keys and clients, and why', [
      differencesTable(rows.slice(0, rowsShown)),
      rows.length > rowsShown &&
        html`<details>
          <summary>${count(rows.length - rowsShown)} more</summary>
          ${differencesTable(rows.slice(rowsShown))}
        </details>`,
      isHashed(report) &&
        html`<p class="hint">Keys are hashed. Make the report with <code>-reveal</code> to name them.</p>`,
    ])
  );
}

export function bypassed(report: Report): Child {
  const lines = bypassTexts(report);
  return lines.length > 0 && section('bypassed', 'Writes that bypassed the gateways', list(lines));
}

export function differencesTable(rows: readonly ReportDifference[]): Markup {
  return table(rows, [
    { head: 'Key', className: 'name-cell', cell: (row) => html`<bdi class="mono">${keyText(row)}</bdi>` },
    { head: 'Difference', cell: mismatchText },
    { head: 'Clients', cell: whoText },
    { head: 'When (UTC)', cell: whenText },
    { head: 'Likely cause', cell: (row) => row.cause?.text ?? html`<span class="hint">not known</span>` },
  ]);
}

export function nextSteps(report: Report): Markup {
  return section(
    'next',
    'What to do next',
    nextCommands(report).map(
      ({ command, why }) =>
        html`<p><code class="command">${command}</code> <span class="hint">${why}</span></p>`,
    ),
  );
}

function list(sentences: readonly string[]): Markup {
  return html`<ul>
    ${sentences.map((sentence) => html`<li>${prose(sentence)}</li>`)}
  </ul>`;
}

function tile(name: string, value: Child, hint: Child): Markup {
  return html`<div class="tile"><span class="name">${name}</span><b>${value}</b><span>${hint}</span></div>`;
}

/** At most six figures. Counts are exact, and shares and times are ranges. */
function tiles(report: Report): Child {
  if (report.run.mode === 'sweep') return null;
  const { totals, coverage } = report;
  const bound = boundText(report);
  const { share, staleness, slowest } = consistencyOf(report);
  const requests = coverage.shares?.requests;
  const lasting = lastingCount(report);
  return html`<div class="tiles">
    ${[
      (lasting > 0 || totals.compared >= samplesMin) &&
        tile('Lasting', count(lasting), bound === undefined ? 'differences' : `differences; under ${bound}`),
      tile(
        'Reads compared',
        count(totals.compared),
        `of ${count(coverage.reads ?? totals.compared)} by clients`,
      ),
      share !== undefined && tile('Stale reads', share, 'with 95 % confidence'),
      staleness !== undefined && tile('Staleness', staleness, '99th percentile of reads'),
      slowest !== undefined && tile('Slowest gateway', slowest, '99th percentile of changes'),
      requests !== undefined &&
        requests.seen > 0 &&
        tile(
          'Requests covered',
          `${count(requests.compared)} of ${count(requests.seen)}`,
          'distinct requests',
        ),
    ]}
  </div>`;
}
