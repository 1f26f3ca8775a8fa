import { consulVersion } from '../test/support/real-consul.ts';

// The table that `npm run bench` prints: Markdown, for docs/performance.md.

/** What a figure has to reach: so many times as good as Consul's, or a limit that it must not exceed. */
export type Goal = { readonly timesConsul: number } | { readonly atMost: number };

export interface Row {
  readonly name: string;
  readonly unit: '/s' | 'ms' | 'MiB';
  readonly gateway: number;
  readonly consul?: number;
  /** How many times as good as Consul the gateway is. */
  readonly ratio?: number;
  /** Left out: the figure is only reported. */
  readonly goal?: Goal;
  /** For how long the gateway served nobody at once, at most. */
  readonly held?: string;
}

const widths = [52, 12, 13, 6, 8, 8, 16] as const;

export function printHead(sides = ['gateway', `Consul ${consulVersion()}`]): void {
  printLine(['', ...sides, 'ratio', 'goal', 'held', '']);
  printLine(widths.map(() => '---'));
}

/** Prints a row, and answers whether its goal was reached. */
export function printRow({ name, unit, gateway, consul, ratio, goal, held }: Row): boolean {
  const figure = (value: number): string => {
    const text = value < 100 ? value.toFixed(1) : Math.round(value).toLocaleString('en');
    return `${text} ${unit}`;
  };
  const [wanted, reached] =
    goal === undefined
      ? ['', 1]
      : 'atMost' in goal
        ? [`${goal.atMost.toLocaleString('en')} ${unit}`, goal.atMost / gateway]
        : [`${goal.timesConsul} ×`, (ratio ?? 0) / goal.timesConsul];
  const verdict = reached >= 1 ? 'reached' : `missed by ${Math.ceil((1 - reached) * 100)} %`;
  printLine([
    name,
    figure(gateway),
    consul === undefined ? '' : figure(consul),
    ratio === undefined ? '' : ratio.toFixed(2),
    wanted,
    held ?? '',
    goal === undefined ? '' : verdict,
  ]);
  return reached >= 1;
}

function printLine(cells: readonly string[]): void {
  const padded = cells.map((cell, i) =>
    i === 0 || i === cells.length - 1 ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0),
  );
  console.log(`| ${padded.join(' | ')} |`);
}
