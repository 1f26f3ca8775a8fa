import { count } from '../../../compat/text/format.ts';
import type { Report } from '../model.ts';
import { cdfPlot } from './charts.ts';
import { quantile } from '../evidence/histogram.ts';
import { html, type Child } from './markup.ts';
import { foldedSection } from './section.ts';
import {
  figure,
  boundText,
  comparedColumn,
  kindColumns,
  latencyColumns,
  quantileText,
  table,
} from './tables.ts';
import { quantileRange, rangeText } from '../staleness.ts';

// Sections on how soon writes are seen, how far responses are behind, and how fast they come.

const quantiles = Object.entries({ p50: 0.5, p90: 0.9, p99: 0.99, longest: 1 });

export function visibility({ gateways = [] }: Report): Child {
  const rows = gateways.flatMap(({ name, arrivals }) => (arrivals?.low.count ? { name, arrivals } : []));
  type Row = (typeof rows)[number];
  const columns = quantiles.map(([head, q]) =>
    figure(head, ({ arrivals }: Row) => rangeText(quantileRange(arrivals, q))),
  );
  const times = table(rows, [
    { head: 'gateway', cell: ({ name }) => name },
    figure('changes', ({ arrivals }) => count(arrivals.low.count)),
    ...columns,
  ]);
  return rows.length > 0 && foldedSection('visibility', 'How long changes take to reach each gateway', times);
}

export function ageOfAnswers({ histograms }: Report): Child {
  if (histograms === undefined) return null;
  const { low, high } = histograms.staleness;
  const series = [
    { name: 'at least', look: 1, histogram: low },
    { name: 'at most', look: 2, histogram: high },
  ];
  return foldedSection('staleness', 'How stale responses are', [
    html`<p class="hint">
      For how long a response had been outdated. The scale is one of nines, so that tails can be read: p99 is
      where the curve crosses 99 %.
    </p>`,
    distribution('Staleness', 'time behind', series),
  ]);
}

export function latency(report: Report): Child {
  const { histograms, endpoints = [] } = report;
  if (histograms === undefined) return null;
  return foldedSection('latency', 'Latency of both sides', [
    html`<p class="hint">The same questions asked of both. Scale of nines, as above.</p>`,
    distribution('Latency', 'response time', [
      { name: 'Consul', look: 2, histogram: histograms.latency.source },
      { name: 'gateway', look: 1, histogram: histograms.latency.target },
    ]),
    html`<h3>By endpoint</h3>
      ${table(endpoints, [
        { head: 'endpoint', className: 'name-cell', cell: (row) => html`<code>${row.endpoint}</code>` },
        comparedColumn(),
        ...kindColumns(endpoints),
        figure('stayed, 95 %', (row) => boundText(row.rate, row.compared)),
        ...latencyColumns<(typeof endpoints)[number]>(),
      ])}`,
  ]);
}

/** A plot beside its quantiles. */
export function distribution(title: string, axis: string, series: Parameters<typeof cdfPlot>[2]): Child {
  const columns = quantiles.map(([head, q]) =>
    figure<(typeof series)[number]>(head, ({ histogram }) => quantileText(quantile(histogram, q))),
  );
  return html`<div class="columns">
    <div>${cdfPlot(title, axis, series)}</div>
    ${table(series, [{ head: title, cell: ({ name }) => name }, ...columns])}
  </div>`;
}
