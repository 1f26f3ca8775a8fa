import { median } from './percentiles.ts';
import type { Row } from './table.ts';

// Figures are medians over the rounds. Ratios are taken round by round, since the speed of the machine changes.

export const rounds = Number(process.env['GRAPEVINE_BENCH_ROUNDS'] ?? 5);
export const seconds = Number(process.env['GRAPEVINE_BENCH_SECONDS'] ?? 1);
/** Rounds of a rate that do not count: Node compiles what runs often during its first seconds. */
export const rateWarmUps = Math.ceil(3 / seconds);

export type Side = 'gateway' | 'consul';

/** A rate is steady once so many rounds in a row gain less than this share on the best one before them. Fewer do so by chance. */
const [steadyRounds, gainMax] = [5, 0.03];
const warmUpRoundsMax = 30;

/** Runs a load until its rate no longer rises. */
export async function warmUp(rate: () => Promise<number>): Promise<void> {
  let [best, steady] = [0, 0];
  for (let round = 0; round < warmUpRoundsMax && steady < steadyRounds; round++) {
    const present = await rate();
    steady = present > best * (1 + gainMax) ? 0 : steady + 1;
    best = Math.max(best, present);
  }
}

/** Measures both sides in turns. */
export async function sideBySide(
  unit: Row['unit'],
  warmUps: number,
  measure: (side: Side, counts: boolean) => Promise<number>,
): Promise<Required<Pick<Row, 'gateway' | 'consul' | 'ratio'>>> {
  const measured = { gateway: [] as number[], consul: [] as number[] };
  for (let round = -warmUps; round < rounds; round++) {
    const sides: readonly Side[] = round % 2 === 0 ? ['gateway', 'consul'] : ['consul', 'gateway'];
    for (const side of sides) {
      const figure = await measure(side, round >= 0);
      if (round >= 0) measured[side].push(figure);
    }
  }
  const ratios = measured.gateway.map((value, i) => {
    const other = measured.consul[i] ?? 0;
    return unit === '/s' ? value / other : other / value;
  });
  return { gateway: median(measured.gateway), consul: median(measured.consul), ratio: median(ratios) };
}
