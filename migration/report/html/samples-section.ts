import { plural } from '../../../compat/text/format.ts';
import { keyText } from '../differences.ts';
import type { Report, ReportSample } from '../model.ts';
import { msText } from '../number-text.ts';
import { html, type Child, type Markup } from './markup.ts';
import { foldedSection } from './section.ts';
import { chip, table, tools, type Column } from './tables.ts';
import { shortTime } from './over-time-plot.ts';

export function samplesSection(report: Report): Markup {
  const { samples, run } = report;
  const outcomes = [...new Set(samples.map((sample) => sample.outcome))];
  const shown =
    run.redaction.mode === 'redacted'
      ? 'Keys are shown as prefix and hash, values as length and hash. Equal hashes mean equal content.'
      : 'Keys and values are shown in clear.';
  return foldedSection(
    'samples',
    'Samples',
    html`<p class="hint">Single differences; counts elsewhere are of all. ${shown}</p>
      ${
        samples.length === 0
          ? html`<p class="nothing">None.</p>`
          : html`${tools('sample-list', 'samples', outcomes)}
              <div id="sample-list">${samples.map(one)}</div>`
      }`,
  );
}

function one(sample: ReportSample): Markup {
  const name = keyText(sample);
  const where = [sample.endpoint, sample.gateway].filter((text) => text !== undefined).join(' · ');
  return html`<details class="sample" data-item="${sample.outcome}">
    <summary>
      ${chip(sample.outcome)} <b>${sample.mismatch}</b> <bdi class="mono name-cell">${name}</bdi>
      <span class="hint">${where}</span>
      <span class="hint">${sample.at !== undefined && shortTime(sample.at)}</span>
    </summary>
    ${sides(sample)}
    <p class="hint">${facts(sample)}</p>
  </details>`;
}

type Side = NonNullable<ReportSample['source']>;

const fields: readonly (readonly [name: string, of: (side: Side) => Child, compared?: keyof Side])[] = [
  ['status', (side) => side.status ?? '', 'status'],
  ['length', (side) => plural(side.length, 'byte'), 'length'],
  ['content', (side) => html`<bdi class="mono">${side.text ?? side.hmac.slice(0, 16)}</bdi>`, 'hmac'],
  ['index', (side) => String(side.modifyIndex)],
  ['flags', (side) => side.flags ?? '', 'flags'],
  ['lock', (side) => (side.held === undefined ? '' : side.held ? 'held' : 'free'), 'held'],
];

function sides({ source, target }: ReportSample): Markup {
  const column = (head: string, side: Side | null): Column<(typeof fields)[number]> => ({
    head,
    cell: ([, of]) => (side === null ? html`<span class="hint">not there</span>` : of(side)),
    heat: ([, , field]) => (field && source && target && source[field] !== target[field] ? 2 : 0),
  });
  return table(fields, [
    { head: '', cell: ([name]) => name },
    column('source', source),
    column('gateway', target),
  ]);
}

function facts({ looks, openMs, fields: names, rule, phase, key }: ReportSample): Child {
  return [
    `Looked at ${plural(looks, 'time')}, open for ${msText(openMs)}. `,
    names.length > 0 && html`Fields: <bdi>${names.join(', ')}</bdi>. `,
    rule !== undefined && html`Rule: <bdi class="mono">${rule || '(all)'}</bdi> ${phase}. `,
    html`Hash of the key: <span class="mono">${key.hmac}</span>`,
  ];
}
