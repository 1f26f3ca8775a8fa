import { count, plural } from '../../../compat/text/format.ts';
import { isPartial, type Comparison, type KeySets } from '../diff.ts';
import type { Report, ReportHistogram } from '../model.ts';
import {
  comparisonHeadline,
  namesWho,
  newDifferenceGroups,
  notJudgedText,
  trafficRows,
} from '../report-text.ts';
import { distribution } from './freshness-section.ts';
import { measuresArrivals } from '../staleness.ts';
import { html, type Child, type Markup } from './markup.ts';
import { foldedSection, section } from './section.ts';
import { differencesTable } from './summary-section.ts';
import { figure, chip, prose, table } from './tables.ts';

const meanings = {
  worse: 'Clients are served worse than in the first report.',
  better: 'Clients are served better than in the first report, and nowhere worse.',
  same: 'Clients are served as in the first report.',
  partial: 'Nothing that could be judged is worse than in the first report.',
  unknown: 'Too little was measured to say whether clients are served better or worse.',
  incomparable: 'These two reports cannot be compared: they were not made alike.',
} as const;

/** The comparison of two reports as the content of a page, with the curves of both in the same plots. */
export function diffContent(
  comparison: Comparison,
  a: Report,
  b: Report,
): { readonly title: string; readonly body: Child } {
  const [word = '', rest = ''] = comparisonHeadline(comparison).split(/: (.*)/s);
  const meaning = meanings[isPartial(comparison) ? 'partial' : comparison.result];
  const harms = comparison.metrics.filter((each) => each.verdict === 'worse' && namesWho(each));
  const changed = comparison.metrics.filter(
    (each) => ['worse', 'better'].includes(each.verdict) && !harms.includes(each),
  );
  const traffic = trafficRows(comparison).slice(1);
  const body = [
    html`<h1>Grapevine · Two reports compared</h1>`,
    html`<div class="verdict ${comparison.result}" id="verdict">
      <div class="word">${word}</div>
      <p class="headline">${meaning}</p>
      <p>${prose(rest)}</p>
    </div>`,
    comparison.forced &&
      html`<p class="stamp">FORCED: these reports are not comparable. What follows may mean nothing.</p>`,
    obstacles(comparison),
    harms.length > 0 &&
      section(
        'harmed',
        'Who is harmed',
        table(harms, [
          { head: 'who', className: 'name-cell', cell: ({ title }) => title },
          { head: 'how', cell: ({ change }) => change },
          { head: 'where to look', cell: ({ cause = '' }) => prose(cause) },
        ]),
      ),
    changed.length > 0 && section('changed', 'What changed', metricsTable(changed)),
    ...newDifferenceGroups(comparison).map(({ id, title, rows }) =>
      section(id, title, differencesTable(rows.slice(0, 20))),
    ),
    comparison.listed.length > 0 &&
      section(
        'listed',
        'Changed, and no regression',
        comparison.listed.map((text) => html`<p>${text}</p>`),
      ),
    traffic.length > 0 &&
      section(
        'traffic',
        'What clients got',
        table(traffic, [
          { head: '', cell: ([what]) => what },
          figure('before', ([, before]) => before),
          figure('after', ([, , after]) => after),
        ]),
      ),
    runs(comparison),
    [...comparison.notes, notJudgedText(comparison)].map(
      (note) => note !== '' && html`<p class="hint">${note}</p>`,
    ),
    comparison.metrics.length > 0 && metrics(comparison),
    comparison.result !== 'incomparable' && keys(comparison.keys),
    comparison.result !== 'incomparable' && curves(a, b),
    html`<footer>Schema ${comparison.schema}.</footer>`,
  ];
  return { title: `${word}: two reports compared`, body };
}

function runs(comparison: Comparison): Markup {
  return section(
    'runs',
    'The windows',
    table(
      [
        { name: 'A, before', run: comparison.a },
        { name: 'B, after', run: comparison.b },
      ],
      [
        { head: 'window', cell: ({ name }) => html`<b>${name}</b>` },
        { head: 'run', className: 'name-cell', cell: ({ run }) => html`<span class="mono">${run.id}</span>` },
        { head: 'from', cell: ({ run }) => run.startedAt },
        { head: 'to', cell: ({ run }) => run.finishedAt },
        figure('comparisons', ({ run }) => count(run.compared)),
      ],
    ),
  );
}

function obstacles({ obstacles: found }: Comparison): Child {
  return (
    found.length > 0 &&
    section(
      'obstacles',
      'Why they are not comparable',
      table(found, [
        { head: '', cell: (each) => each.what },
        { head: 'A', cell: (each) => each.a },
        { head: 'B', cell: (each) => each.b },
      ]),
    )
  );
}

function metrics(comparison: Comparison): Markup {
  const shown = comparison.metrics.filter((metric) => !metric.isAbsent);
  const absent = comparison.metrics.length - shown.length;
  return foldedSection('metrics', 'All metrics', [
    html`<p class="hint">
      Intervals are at 95 %. Worse and better hold for all metrics together: chance alone would otherwise make
      one in twenty look changed.
    </p>`,
    metricsTable(shown),
    absent > 0 &&
      html`<p class="hint">${plural(absent, 'metric was', 'metrics were')} measured by neither.</p>`,
  ]);
}

function metricsTable(rows: Comparison['metrics']): Markup {
  const order = { worse: 0, better: 1, same: 2, unknown: 3 };
  const symbols = { worse: '✕ worse', unknown: '? unknown', better: '↑ better', same: '= same' };
  return table(
    rows.toSorted((x, y) => order[x.verdict] - order[y.verdict]),
    [
      { head: 'result', cell: (metric) => chip(metric.verdict, symbols[metric.verdict]) },
      { head: 'metric', className: 'name-cell', cell: (metric) => metric.title },
      { head: 'before', cell: (metric) => metric.a },
      { head: 'after', cell: (metric) => metric.b },
      { head: 'note', cell: (metric) => metric.why },
    ],
  );
}

function curves(a: Report, b: Report): Child {
  const [x, y] = [a.histograms, b.histograms];
  if (x === undefined || y === undefined) return null;
  const both = (before: ReportHistogram, after: ReportHistogram) => [
    { name: 'before', look: 2, histogram: before },
    { name: 'after', look: 1, histogram: after },
  ];
  return foldedSection('curves', 'Staleness and latency', [
    measuresArrivals(a) === measuresArrivals(b) &&
      distribution('Staleness, at most', 'time behind', both(x.staleness.high, y.staleness.high)),
    distribution('Latency of gateways', 'response time', both(x.latency.target, y.latency.target)),
  ]);
}

function keys(sets: KeySets): Markup {
  if (!sets.known)
    return foldedSection('keys', 'Keys that differ', html`<p class="nothing">Unknown: ${sets.why}</p>`);
  const rows = [
    ...sets.appeared.map((each) => ({ ...each, state: 'new', look: 'worse' })),
    ...sets.same.map((each) => ({ ...each, state: 'still', look: 'unknown' })),
    ...sets.gone.map((each) => ({ ...each, state: 'gone', look: 'better' })),
  ];
  return foldedSection('keys', 'Keys that differ', [
    html`<p class="hint">
      Among those listed: ${sets.appeared.length} new, ${sets.gone.length} gone, ${sets.same.length} still.
    </p>`,
    rows.length > 0 &&
      table(rows, [
        { head: '', cell: (each) => chip(each.look, each.state) },
        { head: 'key', className: 'name-cell', cell: (each) => html`<bdi class="mono">${each.key}</bdi>` },
        { head: 'kind', cell: (each) => each.mismatch },
      ]),
  ]);
}
