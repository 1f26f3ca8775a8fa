import type { Percentiles } from '../percentiles.ts';
import type { Outcomes } from './region-orders.ts';

// Prints a row for each figure: Grapevine's, that of each layout of Consul, the goal, and whether Grapevine reached it.

const widths = { name: 50, figure: 18, goal: 24 };

/** Grapevine's figure, and then those of Consul. Undefined: not measured. */
type Figures<T> = readonly (T | undefined)[];

export function printHead(title: string, systems: readonly string[]): void {
  console.log();
  printLine(title, systems, 'goal', '');
}

/** Prints times with the most milliseconds that p50, and p99, may be. */
export function printTimes(
  name: string,
  figures: Figures<Percentiles>,
  goal: { readonly p50Max: number; readonly p99Max?: number },
): void {
  const [gateway] = figures;
  const { p50Max, p99Max } = goal;
  const goalText = p99Max === undefined ? `p50 ≤ ${p50Max} ms` : `p50 ≤ ${p50Max}, p99 ≤ ${p99Max} ms`;
  const missed: string[] = [];
  if (gateway !== undefined) {
    if (!(gateway.p50 <= p50Max)) missed.push(`p50 by ${overBy(gateway.p50, p50Max)}`);
    if (p99Max !== undefined && !(gateway.p99 <= p99Max))
      missed.push(`p99 by ${overBy(gateway.p99, p99Max)}`);
  }
  printLine(name, figures.map(times), goalText, verdict(gateway !== undefined, missed));
}

/** Prints times without a goal. */
export function printAside(name: string, figures: Figures<Percentiles>): void {
  printLine(name, figures.map(times), '', '');
}

/** Prints the share of requests that succeeded. `goal`: whether all of them should. */
export function printShare(name: string, figures: Figures<Outcomes>, goal: 'all' | 'none'): void {
  const [gateway] = figures;
  const missed =
    gateway !== undefined && goal === 'all' && gateway.failed > 0
      ? [`${gateway.failed} of ${gateway.failed + gateway.succeeded}: ${shortened(gateway.failure)}`]
      : [];
  printLine(
    name,
    figures.map(share),
    goal === 'all' ? '100 %' : '',
    goal === 'all' ? verdict(gateway !== undefined, missed) : '',
  );
}

/** Prints how long something took. `ms` undefined: it did not happen. */
export function printUntil(
  name: string,
  figures: Figures<{ readonly ms: number | undefined }>,
  secondsMax?: number,
): void {
  const [gateway] = figures;
  const seconds = (it: { readonly ms: number | undefined } | undefined): string => {
    if (it === undefined) return '-';
    return it.ms === undefined ? 'not in 120 s' : `${(it.ms / 1000).toFixed(1)} s`;
  };
  const reached = secondsMax !== undefined && (gateway?.ms ?? Infinity) <= secondsMax * 1000;
  const missed =
    secondsMax === undefined || reached
      ? []
      : [gateway?.ms === undefined ? 'it never was' : `it took longer`];
  printLine(
    name,
    figures.map(seconds),
    secondsMax === undefined ? '' : `≤ ${secondsMax} s`,
    secondsMax === undefined ? '' : verdict(gateway !== undefined, missed),
  );
}

export function printRatio(name: string, ratio: number, ratioMax: number): void {
  const missed = ratio <= ratioMax ? [] : [`by ${overBy(ratio, ratioMax)}`];
  printLine(name, [ratio.toFixed(2)], `≤ ${ratioMax}`, verdict(true, missed));
}

export function printCounts(name: string, figures: Figures<number>): void {
  printLine(
    name,
    figures.map((figure) => String(figure ?? '-')),
    '',
    '',
  );
}

/** The first line of an error, cut to fit. */
export function shortened(text: string): string {
  const line = text.split('\n')[0] ?? '';
  return line.length > 90 ? `${line.slice(0, 87)}...` : line;
}

function printLine(name: string, figures: readonly string[], goal: string, said: string): void {
  const cells = figures.map((figure) => figure.padStart(widths.figure));
  const columns = [name.padEnd(widths.name), ...cells, goal.padStart(widths.goal), said];
  console.log(columns.join('  ').trimEnd());
}

function times(it: Percentiles | undefined): string {
  return it === undefined ? '-' : `${milliseconds(it.p50)} / ${milliseconds(it.p99)} ms`;
}

function milliseconds(ms: number): string {
  if (!Number.isFinite(ms)) return 'never';
  return ms < 10 ? ms.toFixed(1) : Math.round(ms).toString();
}

function share(it: Outcomes | undefined): string {
  if (it === undefined) return '-';
  const percent = (100 * it.succeeded) / (it.succeeded + it.failed);
  // 99.97 % must not be shown as 100 %.
  return `${percent < 100 ? Math.min(99.9, percent).toFixed(1) : '100'} %`;
}

function overBy(value: number, max: number): string {
  return Number.isFinite(value) ? `${Math.round((value / max - 1) * 100)} %` : 'far: some never came';
}

function verdict(measured: boolean, missed: readonly string[]): string {
  if (!measured) return '';
  return missed.length === 0 ? 'reached' : `missed: ${missed.join(', ')}`;
}
