import * as fc from 'fast-check';
import { pumped, pumpsOf, type Pump } from '../../test/fuzz/inputs.ts';
import type { Parser } from '../../test/fuzz/parsers.ts';
import { longestStall } from './stall.ts';

export interface Growth {
  /** The pump with the longest stall. */
  readonly pump: Pump;
  readonly bytes: number;
  readonly stallMs: number;
  /** Its cost grows much faster than its size. */
  readonly isTooSteep: boolean;
}

/** Below this, the garbage collector decides the ratio of two times. */
const noiseMs = 100;

/** Repeats random parts of a parser's inputs, and compares the slowest of them with an input of an eighth of its size. */
export async function searchGrowth(parser: Parser, seed: number, count: number): Promise<Growth> {
  const stallOf = async (pump: Pump, bytes: number): Promise<number> => {
    const input = pumped(pump, bytes);
    return (await longestStall(() => parser.run(input))).stallMs;
  };
  const tried: { pump: Pump; ms: number }[] = [];
  for (const pump of await fc.sample(pumpsOf(parser.inputs), { seed, numRuns: count }))
    tried.push({ pump, ms: await stallOf(pump, Math.min(parser.bytesMax, 32 * 1024)) });
  const found: Growth[] = [];
  for (const { pump, ms } of tried.toSorted((a, b) => b.ms - a.ms).slice(0, 5)) {
    // What is slow already could take hours at a larger size.
    const bytes = Math.min(parser.bytesMax, (ms > noiseMs ? 32 : 256) * 1024);
    const smallMs = await stallOf(pump, bytes / 8);
    const stallMs = Math.min(await stallOf(pump, bytes), await stallOf(pump, bytes));
    found.push({ pump, bytes, stallMs, isTooSteep: stallMs > noiseMs && stallMs > 24 * smallMs });
  }
  return found.reduce((worst, each) =>
    !worst.isTooSteep && (each.isTooSteep || each.stallMs > worst.stallMs) ? each : worst,
  );
}
