import { html, visible, type Child } from '../report/html/markup.ts';
import { page } from '../report/html/page.ts';
import { section } from '../report/html/section.ts';
import { prose, table } from '../report/html/tables.ts';
import { count } from '../../compat/text/format.ts';
import type { Assessment } from './model.ts';
import { consulText, headlines, outline, type Section, type Table } from './outline.ts';

const textRowsMax = 10;

export function assessmentText(found: Assessment): string {
  const { answer, reasons } = found.verdict;
  const head = [`${answer.replace('-', ' ').toUpperCase()}: ${headlines[answer]}`, ...reasons.map(indented)];
  const sections = outline(found).flatMap(({ title, lines, code = [], table: rows, note }) => [
    '',
    title,
    ...[
      ...lines,
      ...code.map((line) => `  ${line}`),
      ...(hasRows(rows) ? [...tableLines(rows), ...(note === undefined ? [] : [note])] : []),
    ].map(indented),
  ]);
  return [oneLine(consulText(found)), '', ...head, ...sections].join('\n');
}

/** One HTML file that needs nothing else. */
export function assessmentHtml(found: Assessment, version: string): string {
  const { answer, reasons } = found.verdict;
  const look = { yes: 'equal', no: 'different', 'little-gain': 'unknown', unknown: 'unknown' }[answer];
  return page(`Assessment of ${found.consul.datacenter}`, [
    html`<h1>Grapevine · Assessment · ${consulText(found)}</h1>`,
    html`<div class="verdict ${look}" id="verdict">
      <p class="word headline">${headlines[answer]}</p>
      ${list(reasons)}
    </div>`,
    outline(found).map(sectionHtml),
    html`<footer>
      Made by grapevine ${version} at ${found.at}. It names keys and nodes, and shows no values.
    </footer>`,
  ]);
}

function hasRows(rows: Table | undefined): rows is Table {
  return rows !== undefined && rows.rows.length > 0;
}

/** Names come from Consul's clients: they must not control the terminal, or begin a line. */
function oneLine(text: string): string {
  return visible(text).replaceAll('\n', '\\n');
}

function indented(line: string): string {
  return `  ${oneLine(line)}`;
}

function tableLines({ columns, rows, omitted = 0 }: Table): readonly string[] {
  const shown = [
    columns.map(({ head }) => head),
    ...rows.slice(0, textRowsMax).map((row) => row.map(oneLine)),
  ];
  const padded = (cell: string, at: number): string => {
    const width = Math.max(...shown.map((row) => row[at]?.length ?? 0));
    return columns[at]?.isNumber === true ? cell.padStart(width) : cell.padEnd(width);
  };
  const more = omitted + Math.max(0, rows.length - textRowsMax);
  return [
    ...shown.map((row) => row.map(padded).join('  ').trimEnd()),
    ...(more > 0 ? [`and ${count(more)} more`] : []),
  ];
}

function list(lines: readonly string[]): Child {
  return (
    lines.length > 0 &&
    html`<ul>
      ${lines.map((line) => html`<li>${prose(line)}</li>`)}
    </ul>`
  );
}

function sectionHtml({ id, title, lines, code = [], table: rows, note }: Section): Child {
  return section(id, title, [
    list(lines),
    code.length > 0 && html`<pre>${code.join('\n')}</pre>`,
    hasRows(rows) && [
      table(
        rows.rows,
        rows.columns.map((column, at) => ({
          ...column,
          cell: (row) => row[at],
          className: column.isNumber === true ? '' : 'name-cell',
        })),
      ),
      (rows.omitted ?? 0) > 0 && html`<p>and ${count(rows.omitted ?? 0)} more</p>`,
      note !== undefined && html`<p class="hint">${note}</p>`,
    ],
  ]);
}
