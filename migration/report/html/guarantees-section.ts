import { count, plural } from '../../../compat/text/format.ts';
import { lowerOf, upperOf } from '../gates.ts';
import type { Report } from '../model.ts';
import { rateText } from '../number-text.ts';
import { html, type Child } from './markup.ts';
import { foldedSection } from './section.ts';
import { figure, quantileText, rateCell, table } from './tables.ts';
import { sumOf } from '../counts.ts';

// What clients may rely on, and how often it was broken.

export function guarantees(report: Report): Child {
  const { sessions: held, lin, gamma } = report;
  if (held === undefined) return null;
  const rows = [
    {
      name: 'Read your writes',
      what: "a client's default read shows its earlier write at the same gateway",
      each: held.readYourWrites,
    },
    {
      name: 'Monotonic reads',
      what: 'a default read never shows an older version again at the same gateway',
      each: held.monotonicReads,
    },
    { name: 'Index never falls', what: 'X-Consul-Index of one question', each: held.indexRegressions },
  ];
  const { noise } = report.totals;
  const missed = sumOf(
    (report.endpoints ?? []).flatMap(({ wake }) => wake ?? []),
    'missed',
  );
  const findings = [
    lin?.no &&
      `${count(lin.no)} of ${count(lin.yes + lin.no)} histories of single keys were not linearizable.`,
    gamma?.violations &&
      `${rateCell(gamma.rate)} operations were out of order (Γ), by up to ${quantileText(gamma.badness.max)}.`,
    missed && `${plural(missed, 'change')} would not have woken a blocking query.`,
    noise?.differed &&
      `Consul differed from itself in ${count(noise.differed)} of ${plural(noise.compared, 'read')}.`,
    held.forgotten && `${plural(held.forgotten, 'client was', 'clients were')} forgotten to bound memory.`,
  ];
  return foldedSection('sessions', 'What each client may rely on', [
    table(rows, [
      { head: 'guarantee', cell: ({ name, what }) => html`${name}<br /><span class="hint">${what}</span>` },
      figure('checked', ({ each }) => count(each.checked)),
      figure('broken', ({ each }) => count(each.violations)),
      figure('95 %', ({ each }) =>
        each.checked === 0 ? 'unknown' : `${rateText(lowerOf(each.rate))} – ${rateText(upperOf(each.rate))}`,
      ),
    ]),
    findings.map((text) => typeof text === 'string' && html`<p>${text}</p>`),
  ]);
}
