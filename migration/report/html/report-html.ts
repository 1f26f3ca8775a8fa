import { count, plural } from '../../../compat/text/format.ts';
import { usageInReport } from '../usage/usage-text.ts';
import { verdictWord } from '../decision.ts';
import type { Report } from '../model.ts';
import { rateText } from '../number-text.ts';
import { ageOfAnswers, latency, visibility } from './freshness-section.ts';
import { guarantees } from './guarantees-section.ts';
import { html, type Child, type Markup } from './markup.ts';
import { page } from './page.ts';
import { aboutSection, runSection } from './run-section.ts';
import { samplesSection } from './samples-section.ts';
import { foldedSection, section } from './section.ts';
import { banner, bypassed, differences, findings, nextSteps, stamps, unserved } from './summary-section.ts';
import {
  figure,
  boundText,
  comparedColumn,
  gatesTable,
  kindColumns,
  latencyColumns,
  prose,
  quantileText,
  table,
  tools,
} from './tables.ts';
import { overTimePlot } from './over-time-plot.ts';

/** A report as one HTML file that needs nothing else. */
export function reportHtml(report: Report): string {
  const { run } = report;
  const what = run.mode === 'sweep' ? 'Comparison' : 'Read consistency';
  return page(`${verdictWord(report)}: ${what.toLowerCase()} of ${run.source.datacenter}`, [
    html`<h1>Grapevine · ${what} · ${run.source.address} → ${run.target.address || run.target.node}</h1>`,
    banner(report),
    stamps(report),
    unserved(report),
    findings(report),
    differences(report),
    bypassed(report),
    nextSteps(report),
    timeline(report),
    usage(report),
    html`<h2 class="part">Details</h2>`,
    gates(report),
    prefixes(report),
    samplesSection(report),
    notes(report),
    runSection(report),
    report.run.mode === 'shadow' && html`<h2 class="part">Appendix: distributions</h2>`,
    visibility(report),
    ageOfAnswers(report),
    latency(report),
    guarantees(report),
    aboutSection(),
    html`<footer>
      Made by grapevine ${run.tool.version} of run <span class="mono">${run.id}</span> at ${run.finishedAt}.
      Schema ${report.schema}.
    </footer>`,
  ]);
}

function gates(report: Report): Child {
  const { gate = [] } = report;
  const stopping = gate.filter(({ state }) => state === 'red' || state === 'unknown');
  const passed = gate.filter((each) => !stopping.includes(each));
  return (
    gate.length > 0 &&
    foldedSection('gates', 'Gates of a cutover', [
      html`<p class="hint">
        What the report must show before a cutover. It also waits for gates that are unknown.
      </p>`,
      stopping.length === 0 ? html`<p>Nothing stops a cutover.</p>` : gatesTable(report, stopping),
      passed.length > 0 &&
        html`<details>
          <summary>${plural(passed.length, 'gate')} that stop nothing</summary>
          ${gatesTable(report, passed)}
        </details>`,
    ])
  );
}

function usage(report: Report): Child {
  const lines = usageInReport(report, 10).map((line) =>
    line.startsWith(' ') ? html`<p class="item">${line.trim()}</p>` : html`<p>${line}</p>`,
  );
  return lines.length > 0 && section('usage', 'Who uses what, in the whole datacenter', lines);
}

function timeline(report: Report): Child {
  return report.timeline !== undefined && section('timeline', 'Over time', overTimePlot(report));
}

function prefixes(report: Report): Markup {
  const rows = report.prefixes;
  return foldedSection('prefixes', 'By prefix and gateway', [
    html`<p class="hint">
      Worst first. Of each kind: <b>lasting</b>, then cleared by itself. Colour: share of the comparisons. The
      bound is that of lasting differences, at 95 %.
    </p>`,
    tools('prefix-table', 'prefixes'),
    table(
      rows,
      [
        {
          head: 'prefix',
          className: 'name-cell',
          cell: (row) =>
            html`${row.kind === 'kv' ? html`<code>${row.prefix === '' ? '(all keys)' : row.prefix}</code>` : row.kind}${row.phase !== undefined && html`<br /><span class="hint">${row.phase}</span>`}`,
        },
        comparedColumn(),
        figure('keys', (row) => (row.keys === undefined ? '' : count(row.keys))),
        ...kindColumns(rows),
        figure('undecided', (row) => count(row.indeterminate + row.unchecked + (row.open ?? 0))),
        figure('lasting, 95 %', (row) =>
          row.rate === undefined ? `≤ ${rateText(row.upper95)}` : boundText(row.rate, row.compared),
        ),
        ...(rows.some((row) => row.staleness !== undefined)
          ? [figure('staleness p99', (row: (typeof rows)[number]) => quantileText(row.staleness?.p99))]
          : []),
      ],
      { id: 'prefix-table', item: (row) => row.kind },
    ),
    (report.gateways ?? []).length > 0 &&
      html`<h3>By gateway</h3>
        ${table(report.gateways ?? [], [
          {
            head: 'gateway',
            className: 'name-cell',
            cell: (row) =>
              html`${row.name} <span class="hint">${row.region}${row.alive === false && ', gone'}</span>`,
          },
          comparedColumn(),
          ...kindColumns(report.gateways ?? []),
          figure('dropped', (row) => count(row.dropped ?? 0)),
          figure('errors', (row) => `${count(row.errors?.source ?? 0)} / ${count(row.errors?.target ?? 0)}`),
          figure('lasting, 95 %', (row) => boundText(row.rate, row.compared)),
          ...latencyColumns<NonNullable<Report['gateways']>[number]>(),
        ])}`,
  ]);
}

function notes(report: Report): Markup {
  return foldedSection(
    'notes',
    'Caveats',
    html`<ul>
      ${report.notes.map((note) => html`<li>${prose(note)}</li>`)}
    </ul>`,
  );
}
