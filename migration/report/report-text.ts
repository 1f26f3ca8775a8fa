import { count, plural } from '../../compat/text/format.ts';
import type { Metric } from './judge-metric.ts';
import { unservedTexts } from './subjects/subject-text.ts';
import { usageInReport } from './usage/usage-text.ts';
import { decisionOf, decisionReasons, decisionText, isWaiting, verdictWord } from './decision.ts';
import { isPartial, unjudgedOf, type Comparison, type RunRef } from './diff.ts';
import { breaksGuarantee, differencesOf, keyText } from './differences.ts';
import {
  bypassTexts,
  contestedTexts,
  findingsOf,
  isHashed,
  mismatchText,
  whenText,
  whoText,
  windowTexts,
} from './findings.ts';
import { gateLine, gatesState, ruleName } from './gates.ts';
import { visible } from './html/markup.ts';
import type { Gate, Report, ReportDifference } from './model.ts';
import { nextCommands } from './next-commands.ts';
import { slowConsul } from './response-metrics.ts';
import { failedHostTexts } from './subjects/health-changes.ts';

// What `grapevine report` prints. Names and reasons come from a file, so their control characters are escaped.

const differencesShown = 5;
const unjudgedShown = 8;

/** A report on one screen: whether the next step may be taken, what clients would notice, which keys, and what to do. */
export function reportText(report: Report): string {
  const { run, notes } = report;
  const differences = differenceLines(differencesOf(report));
  const isEarly = report.verdict.result !== 'different' && decisionOf(report)?.answer === 'not-yet';
  return [
    ...block(
      isEarly ? decisionText(report) : `${verdictWord(report)}: ${decisionText(report)}`,
      decisionReasons(report),
      true,
    ),
    ...block('Who is not served', [...failedHostTexts(report), ...unservedTexts(report)]),
    ...block('Contested keys', contestedTexts(report)),
    ...block('What clients would notice', findingsOf(report)),
    ...block(
      `Which keys and clients, and why${isHashed(report) ? ' (-reveal names the keys)' : ''}`,
      differences,
    ),
    ...block('Writes that bypassed the gateways', bypassTexts(report)),
    ...block(
      'What to do next',
      nextCommands(report).map(({ command, why }) => `${command}   # ${why}`),
    ),
    ...block('Who uses what, in the whole datacenter', usageInReport(report, 3)),
    ...block('About this report', [
      ...windowTexts(report),
      `${run.source.address} (${run.source.version || 'version unknown'}) against ${run.target.address || run.target.node}; ${plural(notes.length, 'caveat')} in the HTML and JSON forms`,
      ...(report.coverage.absent ?? []).map((name) => `MISSING: gateway ${name} gave no evidence`),
      ...(run.overrides ?? []).map(
        (each) =>
          `OVERRIDE: ${each.by} skipped ${each.gates.join(', ')} for ${each.phase} of ${ruleName(each)}: ${each.reason}`,
      ),
      ...(run.redaction.mode === 'revealed' ? ['REVEALED: this report shows data in clear'] : []),
    ]),
  ].join('\n');
}

/** A title with indented lines. Only the first block is printed without any. */
function block(title: string, lines: readonly string[], isFirst = false): readonly string[] {
  if (lines.length === 0 && !isFirst) return [];
  return [...(isFirst ? [] : ['']), oneLine(title), ...lines.map((line) => `  ${oneLine(line)}`)];
}

function oneLine(text: string): string {
  return visible(text).replaceAll('\n', '\\n');
}

function differenceLines(all: readonly ReportDifference[]): readonly string[] {
  const lines = all.slice(0, differencesShown).flatMap((each) => {
    const why = [whoText(each), each.cause === undefined ? '' : `likely cause: ${each.cause.text}`]
      .filter(Boolean)
      .join('; ');
    return [
      [`${keyText(each)}: ${mismatchText(each)}`, whenText(each)].filter(Boolean).join('; '),
      ...(why === '' ? [] : [`  ${why}`]),
    ];
  });
  const more = all.length - differencesShown;
  return more > 0 ? [...lines, `and ${count(more)} more in the HTML and JSON forms`] : lines;
}

export function gatesText(report: Report, gates: readonly Gate[]): string {
  const order = ['RED', 'UNKNOWN', 'WAITING', 'GREEN', 'off'];
  const wordOf = (gate: Gate): string =>
    isWaiting({ ...report, gate: gates }, gate)
      ? 'WAITING'
      : gate.state === 'off'
        ? 'off'
        : gate.state.toUpperCase();
  const many = (...words: string[]): number => gates.filter((gate) => words.includes(wordOf(gate))).length;
  const [state, open] = [gatesState(gates), many('RED', 'UNKNOWN', 'WAITING')];
  const waiting = many('WAITING') === 0 ? '' : ` Waiting for time or for migrate run: ${many('WAITING')}.`;
  const first = `${state.toUpperCase()}: ${open} of ${open + many('GREEN')} gates do not hold.${waiting}`;
  const lines = gates
    .toSorted((a, b) => order.indexOf(wordOf(a)) - order.indexOf(wordOf(b)))
    .map((gate) => `  ${wordOf(gate).padEnd(8)} ${gate.name.padEnd(18)} ${oneLine(gateLine(gate))}`);
  return [state === 'green' ? 'GREEN: every gate holds.' : first, ...lines].join('\n');
}

/** A comparison on one screen: what changed comes first, and all that could not be judged is one line. */
export function comparisonText(comparison: Comparison): string {
  const { result, obstacles, forced, metrics, a, b } = comparison;
  const changed = (['worse', 'better'] as const).flatMap((verdict) =>
    metrics
      .filter((each) => each.verdict === verdict)
      .map((each) => `${verdict.toUpperCase().padEnd(7)} ${each.title}: ${sidesText(each)}`),
  );
  const side = (name: string, run: RunRef): string =>
    `${name} ${run.startedAt} to ${run.finishedAt}, ${plural(run.compared, 'comparison')}`;
  const width = Math.max(14, ...trafficRows(comparison).flatMap(([, x, y]) => [x.length + 2, y.length + 2]));
  const same = metrics.filter(({ verdict }) => verdict === 'same');
  return [
    ...block(
      comparisonHeadline(comparison),
      [
        ...(forced ? ['FORCED: these reports are not comparable; what follows may mean nothing.'] : []),
        ...obstacles.map((each) => `Not alike in ${each.what}: ${each.a} against ${each.b}`),
        ...(result === 'incomparable' ? ['Make both alike, or compare them anyway with -force.'] : changed),
      ],
      true,
    ),
    ...block('Changed, and no regression', comparison.listed),
    ...block('Likely causes', causesOf(comparison).length > 1 ? causesOf(comparison) : []),
    ...newDifferenceGroups(comparison).flatMap(({ title, rows }) => block(title, differenceLines(rows))),
    ...block(
      'What clients got',
      trafficRows(comparison).map(
        ([what, before, after]) => `${what.padEnd(20)} ${before.padStart(width)} ${after.padStart(width)}`,
      ),
    ),
    ...block('About this comparison', [
      side('Before:', a),
      side('After: ', b),
      ...(a.phases === b.phases ? [] : [`Phases: ${a.phases} -> ${b.phases}`]),
      ...comparison.notes,
      ...(same.length === 0 ? [] : [`Unchanged: ${plural(same.length, 'metric')}.`]),
      ...[notJudgedText(comparison)].filter(Boolean),
    ]),
  ].join('\n');
}

/** The new differences under their headings. No group is empty. */
export function newDifferenceGroups({ newDifferences }: Comparison) {
  return [
    {
      id: 'new',
      title: 'New lasting differences',
      rows: newDifferences.filter((each) => !breaksGuarantee(each)),
    },
    { id: 'outdated', title: 'New reads of outdated values', rows: newDifferences.filter(breaksGuarantee) },
  ].filter(({ rows }) => rows.length > 0);
}

function sidesText(metric: Metric): string {
  const isSentence = namesWho(metric) || metric.name.startsWith('responses:');
  return isSentence ? metric.change : `${metric.a} -> ${metric.b}`;
}

/** Whether a metric names tokens, hosts or services. */
export function namesWho({ name }: Metric): boolean {
  return name.startsWith('subjects:') || name.startsWith('health:') || name === 'lost-sessions';
}

/** Consistency, requests, errors and latency, below a row of headings. Empty: a report counts no responses. */
export function trafficRows({
  a: { traffic: a, consistency: x },
  b: { traffic: b, consistency: y },
}: Comparison): readonly (readonly [what: string, before: string, after: string])[] {
  if (a === undefined || b === undefined || a.requests + b.requests === 0) return [];
  const row = (what: string, of: keyof typeof x) =>
    [what, x[of] ?? 'not measured', y[of] ?? 'not measured'] as const;
  return [
    ['', 'before', 'after'],
    row('stale reads', 'share'),
    row('staleness, p99', 'staleness'),
    row('slowest gateway, p99', 'slowest'),
    ['requests', count(a.requests), count(b.requests)],
    ['failed', count(a.failed), count(b.failed)],
    ['refused', count(a.refused), count(b.refused)],
    ['latency, p50', a.p50, b.p50],
    ['latency, p99', a.p99, b.p99],
  ];
}

/** Empty: every measured metric was judged, or the diff is clean and shows what clients got instead. */
export function notJudgedText(comparison: Comparison): string {
  if (comparison.exitCode === 0 && trafficRows(comparison).length > 0) return '';
  const titles = unjudgedOf(comparison).map(({ title }) => title);
  if (titles.length === 0) return '';
  const more = titles.length > unjudgedShown ? `; and ${count(titles.length - unjudgedShown)} more` : '';
  return `Not enough data to judge: ${titles.slice(0, unjudgedShown).join('; ')}${more}.`;
}

/** The metrics that one fault worsens together. In each list the first that is worse explains the others. */
const faults: readonly (readonly RegExp[])[] = [
  [
    /^absent-gateways/,
    /^interrupted-gateways/,
    /copy-trouble/,
    /^source-latency/,
    /tail-lag/,
    /^spread/,
    /:slow$/,
    /^(first-look|brief|gamma|not-lin|latency|read-your|monotonic)|staleness|:(late|behind|sessions)$/,
  ],
  [/^health:hosts/, /^health:instances/, /^lost-sessions|:(vanished|absent|empty|NXDOMAIN|unknown-names)$/],
  [/^subjects:.*:(40[035]|4xx|denied|hidden|REFUSED)$/, /:(refused|filtered)$/],
  [
    /^subjects:.*:(409|413|429|two-owners)$/,
    /:failed$/,
    /^subjects:.*:(5..|SERVFAIL)$|^gateway-errors|^failed-requests/,
  ],
];

/** One likely cause for each fault, the likeliest first. */
function causesOf({ newDifferences, metrics }: Comparison): readonly string[] {
  const known = newDifferences
    .toSorted((a, b) => Number(breaksGuarantee(a)) - Number(breaksGuarantee(b)))
    .flatMap(({ cause }) => cause?.text ?? []);
  const explainsDelays = newDifferences.some(({ cause }) => /paused|gateway-down/.test(cause?.name ?? ''));
  const blamed = metrics.filter(({ cause }) => cause !== undefined);
  // Few reads are compared while Consul is slow, so only its responses to clients may show that.
  const rankedAs = ({ name, cause }: (typeof blamed)[number]): string =>
    cause === slowConsul ? 'source-latency' : name;
  const causes = blamed.flatMap((metric) => {
    const fault = faults.find((names) => names.some((each) => each.test(metric.name)));
    if (fault === faults[0] ? explainsDelays : known.length > 0 && /persistent|transient/.test(metric.name))
      return [];
    const [root = metric] = (fault ?? []).flatMap((each) =>
      blamed.filter((other) => each.test(rankedAs(other))),
    );
    return root.cause ?? [];
  });
  // The headline gives the first cause for the first metric.
  const first = metrics.find(({ verdict }) => verdict === 'worse');
  const isOfDifference = /^(persistent|read-your-writes|monotonic-reads)/.test(first?.name ?? '');
  return [...new Set(isOfDifference ? [...known, ...causes] : [...causes, ...known])];
}

export function comparisonHeadline(comparison: Comparison): string {
  const { result, reasons, metrics } = comparison;
  const [first = ''] = reasons;
  const [cause] = causesOf(comparison);
  if (isPartial(comparison)) {
    const judged = metrics.filter(({ verdict }) => verdict !== 'unknown').length;
    const unjudged = unjudgedOf(comparison).length;
    return [
      `NO REGRESSION FOUND: none of ${plural(judged, 'metric')} is worse.`,
      ...(comparison.listed.length === 0 ? [] : ['What has changed for clients is listed below.']),
      ...(unjudged === 0 ? [] : [`${count(unjudged)} more had too little data, and may have changed.`]),
    ].join(' ');
  }
  switch (result) {
    case 'incomparable':
      return 'NOT COMPARABLE: the reports were not made alike.';
    case 'worse':
      return `WORSE: ${first}.${cause === undefined ? '' : ` Likely cause: ${cause}.`}`;
    case 'unknown':
      return `UNKNOWN: too little data. ${first}`.trimEnd();
    case 'better':
      return `BETTER: ${first}. Nothing measured is worse.`;
    case 'same':
      return 'SAME: no new lasting difference, and no metric has changed.';
  }
}
