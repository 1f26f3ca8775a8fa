// `npm run bench -- large [--scale 1] [--gateways 3] [--seconds 70] [--plain] [--lag 30s] [--rate 1]`: see docs/development/benchmarks.md.

import { parseArgs } from 'node:util';
import { LargeDay, type DayFigures, type Usage } from './day.ts';

const { values } = parseArgs({
  options: {
    scale: { type: 'string', default: '1' },
    gateways: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '70' },
    plain: { type: 'boolean', default: false },
    // The gateways' `migration.limits.lag`.
    lag: { type: 'string' },
    // Clients work as at this scale. Default: `--scale`.
    rate: { type: 'string' },
  },
});
const [scale, seconds, clientRate] = [
  Number(values.scale),
  Number(values.seconds),
  Number(values.rate ?? values.scale),
];
if (!(scale >= 0.1 && seconds > 0 && clientRate > 0) || !['1', '3'].includes(values.gateways))
  throw new Error('--scale must be at least 0.1, --seconds and --rate above 0, and --gateways 1 or 3');

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(bytes < 1e7 ? 2 : 0);
const unmeasured = 'not measured';
const shown = (value: number | undefined, unit: string): string =>
  value === undefined ? unmeasured : `${Math.round(value)} ${unit}`;
const share = (usage: Usage | undefined, of: 'consulCpuSeconds' | 'gatewayCpuSeconds'): number | undefined =>
  usage && (100 * usage[of]) / usage.seconds;
const percent = (...of: Parameters<typeof share>): string => shown(share(...of), '%');
const ratio = (part: number | undefined, whole: number | undefined): string =>
  part === undefined || !whole ? unmeasured : (part / whole).toFixed(1);
const rate = (usage: Usage | undefined): string =>
  usage === undefined
    ? unmeasured
    : `${megabytes(usage.bytes / usage.seconds)} MB/s, ${Math.round(usage.requests / usage.seconds)} requests/s`;
const percentile = (rank: number, all: readonly number[]): string =>
  shown(all.toSorted((a, b) => a - b)[Math.ceil(rank * all.length) - 1], 'ms');
const p95 = (all: readonly number[]): string => percentile(0.95, all);

function print({ usage, lagsMs, ...figures }: DayFigures): void {
  const { before, copy, busy, idle } = usage;
  const cutovers = figures.stages.filter(({ name, isDone }) => isDone && name === 'run -to=cutover');
  const rows = [
    ['a change of health reaches the gateways, p95', p95(lagsMs.health)],
    [
      'a new instance; a directly written key at stale reads, p95',
      `${p95(lagsMs.instance)}; ${p95(lagsMs.key)}`,
    ],
    ['lag of the slowest part in the report, p99', shown(figures.reportedLagMs, 'ms')],
    ['read from Consul under steady changes', rate(busy)],
    ['read from Consul while nothing changes', rate(idle)],
    [
      'initial copy',
      copy === undefined
        ? unmeasured
        : `${Math.round(copy.seconds)} s, ${megabytes(copy.bytes)} MB read for ${megabytes(figures.dataBytes)} MB of data`,
    ],
    ...figures.stages.map(({ name, seconds: took, isDone, lagMsMax, copyingSeconds, latenciesMs }) => [
      `${name}: time; lag; clients' p99`,
      `${isDone ? '' : 'stopped after '}${Math.round(took)} s; ${lagMsMax === undefined ? unmeasured : `up to ${(lagMsMax / 1000).toFixed(1)} s`}; ${percentile(0.99, latenciesMs)}` +
        (copyingSeconds > 0 ? ` (no lag is known for ${Math.round(copyingSeconds)} s of copying)` : ''),
    ]),
    ['writes at Consul for 30 changed checks', String(figures.reverseWrites ?? unmeasured)],
    [
      "Consul's CPU before; initial copy; steady; idle",
      [before, copy, busy, idle].map((each) => percent(each, 'consulCpuSeconds')).join('; '),
    ],
    [
      "busiest gateway's CPU: initial copy; steady; idle",
      [copy, busy, idle].map((each) => percent(each, 'gatewayCpuSeconds')).join('; '),
    ],
    [
      "gateway's steady CPU / Consul's before (goal: 4 at scale 3)",
      ratio(share(busy, 'gatewayCpuSeconds'), share(before, 'consulCpuSeconds')),
    ],
    [
      'each cutover / initial copy (goal: 5)',
      [0, 1].map((at) => ratio(cutovers[at]?.seconds, copy?.seconds)).join('; '),
    ],
    ['peak memory; disk of a gateway', `${shown(figures.peakMib, 'MiB')}; ${shown(figures.diskMib, 'MiB')}`],
    ...Object.entries(figures.readCpuMs).map(([path, ms]) => [
      `CPU for ${path}: Consul; gateway`,
      [0, 1].map((at) => shown(ms[at], 'ms')).join('; '),
    ]),
    [
      'entries in the ledger; faults',
      figures.ledgerWrites === undefined ? unmeasured : `${figures.ledgerWrites}; ${figures.harm.length}`,
    ],
  ];
  console.log(
    [
      ...rows.map(([name = '', text]) => name.padEnd(62) + text),
      ...figures.pauses,
      ...figures.harm.slice(0, 20),
    ].join('\n'),
  );
}

const lag = values.lag ?? (values.plain ? '3m' : undefined);
const day = new LargeDay({
  scale,
  rate: clientRate,
  windowMs: 1000 * seconds,
  isPlain: values.plain,
  gateways: {
    serversMax: Number(values.gateways),
    ...(lag !== undefined && { serverConfig: { migration: { limits: { lag } } } }),
  },
  say: (text) =>
    console.log(
      `${String(Math.round(performance.now() / 1000)).padStart(5)} s  ${text.trimEnd().replaceAll('\n', '\n         ')}`,
    ),
});
try {
  await day.replicate();
  if (!values.plain) {
    await day.finish();
    await day.operate();
  }
} catch (error) {
  console.error(error);
  console.error(day.fleet.output());
  process.exitCode = 1;
} finally {
  print(day.figures);
  await day.close();
}
if (day.figures.harm.length > 0) process.exitCode = 1;
