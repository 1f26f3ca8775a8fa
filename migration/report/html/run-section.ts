import { count, plural } from '../../../compat/text/format.ts';
import type { RuleRef } from '../evidence/window.ts';
import type { Report } from '../model.ts';
import { msText } from '../number-text.ts';
import { html, type Child, type Markup } from './markup.ts';
import { foldedSection } from './section.ts';
import { figure, table, type Column } from './tables.ts';

const ruleColumn: Column<RuleRef> = {
  head: 'rule',
  className: 'name-cell',
  cell: ({ of, prefix }) => (of === 'catalog' ? of : html`<code>${prefix || '(all keys)'}</code>`),
};

export function runSection(report: Report): Markup {
  const { run, coverage, totals } = report;
  const facts: readonly (readonly [name: string, value: Child])[] = [
    ['from', `${run.startedAt} to ${run.finishedAt} (${msText(run.durationMs)})`],
    ['without a gap', coverage.continuousMs === undefined ? null : msText(coverage.continuousMs)],
    ['source', sideText(run.source)],
    ['gateway', sideText(run.target)],
    [
      'identity of Consul',
      run.sourceId === undefined ? null : `${run.sourceId}, history ${run.timeline ?? 0}`,
    ],
    ['one comparison', run.reads],
    ['checked again after', run.recheck.delaysMs.map(msText).join(', ')],
    [
      'sampled',
      run.sampling.percent === undefined
        ? run.sampling.kind
        : `up to ${run.sampling.percent} % of ${run.sampling.kind === 'random' ? 'reads' : 'keys'}; of these compares ${run.sampling.noisePercent ?? 0} % also against Consul itself`,
    ],
    [
      'reads and writes',
      coverage.reads === undefined
        ? null
        : `${plural(coverage.reads, 'read')} (${count(coverage.sampled ?? 0)} sampled, ${count(coverage.busy ?? 0)} ` +
          `skipped while busy), ${plural(coverage.writes ?? 0, 'write')}`,
    ],
    [
      'load',
      run.load === undefined
        ? null
        : `${Number(run.load.readsPerSecond.toPrecision(3))} reads/s, ${Number(run.load.writesPerSecond.toPrecision(3))} writes/s`,
    ],
    ['dropped', totals.dropped === undefined ? null : count(totals.dropped)],
    [
      'failed reads',
      totals.errors === undefined
        ? null
        : `${count(totals.errors.source)} at Consul, ${count(totals.errors.target)} at the gateways`,
    ],
    ['rules', html`version ${run.rules.version}, <span class="mono">${run.rules.sha256.slice(0, 16)}</span>`],
    ['redaction', `${run.redaction.mode}, secret ${run.redaction.secret}`],
  ];
  const { sweeps = [] } = coverage;
  return foldedSection(
    'run',
    'Run and coverage',
    html`${definitions(facts.filter(([, value]) => value !== null && value !== ''))}
    ${
      (run.phases ?? []).length > 0 &&
      html`<h3>Rules</h3>
        ${table(run.phases ?? [], [
          ruleColumn,
          { head: 'phase', cell: (rule) => rule.phase },
          figure('step', (rule) => rule.step),
          figure('term', (rule) => rule.term),
          { head: 'since', className: 'nowrap', cell: (rule) => rule.since.slice(0, 16).replace('T', ' ') },
          { head: 'reason', cell: (rule) => rule.reason },
        ])}`
    }${
      sweeps.length > 0 &&
      html`<h3>Full comparisons, both ways</h3>
        ${table(sweeps, [
          ruleColumn,
          {
            head: 'finished',
            className: 'nowrap',
            cell: (sweep) => sweep.finishedAt.slice(0, 16).replace('T', ' '),
          },
          figure('entries', (sweep) => count(sweep.compared)),
          figure('stayed different', (sweep) => count(sweep.persistent)),
          figure('up to index', (sweep) => String(sweep.throughIndex)),
          { head: '', cell: (sweep) => sweep.failure || (sweep.filtered ? 'ACLs hid entries' : '') },
        ])}`
    }`,
  );
}

function sideText(side: Report['run']['source']): string {
  const { address, node, datacenter, version } = side;
  const where = [node, datacenter === '' ? '' : `in ${datacenter}`].filter((part) => part !== '').join(' ');
  const facts = [where, `version ${version === '' ? 'unknown' : version}`].filter((part) => part !== '');
  return address === '' ? facts.join(', ') : `${address} (${facts.join(', ')})`;
}

const about: readonly (readonly [name: string, what: string])[] = [
  [
    'Lasting difference',
    'Consul and the gateway gave different responses, and still did after all re-checks while nothing changed. A ' +
      'change in between makes a comparison undecided, never different.',
  ],
  [
    'Bounds at 95 %',
    'Wilson intervals; where differences cluster by key, keys are resampled and the wider interval is printed. Zero of n is not zero: the bound is 3/n.',
  ],
  [
    'Stale read',
    'It lacked a change that was acknowledged before the read began. What could not be timed exactly widens the range.',
  ],
];

export function aboutSection(): Markup {
  return foldedSection('about', 'How to read this', definitions(about));
}

function definitions(rows: readonly (readonly [name: string, value: Child])[]): Markup {
  return html`<dl>
    ${rows.map(
      ([name, value]) =>
        html`<dt>${name}</dt>
          <dd>${value}</dd>`,
    )}
  </dl>`;
}
