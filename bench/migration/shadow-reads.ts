import { type Percentiles, percentilesOf } from '../percentiles.ts';
import type { Server } from '../wan/region-orders.ts';
import { pause } from './migrating-gateway.ts';
import { Clients, type Round } from './clients.ts';

export interface ReadFigures extends Percentiles {
  readonly perSecond: number;
  /** The slowest and the fastest round, requests a second. */
  readonly slowest: number;
  readonly fastest: number;
}

export interface ShadowReads {
  readonly shadowed: ReadFigures;
  readonly passed: ReadFigures;
}

/** Comparisons may go on for so long after the reads of a round. */
const settleMs = 250;

/** Compares GETs of keys whose answers are compared with GETs that the gateway only forwards. */
export async function measureShadowReads(
  gateway: Server,
  keys: { readonly shadowed: (n: number) => string; readonly passed: (n: number) => string },
  {
    clients,
    rounds,
    roundMs,
  }: { readonly clients: number; readonly rounds: number; readonly roundMs: number },
): Promise<ShadowReads> {
  const asking = await Clients.open(gateway, clients);
  const round = async (keyOf: (n: number) => string, ms: number): Promise<Round> => {
    const measured = await asking.round(ms, (wire, n) => wire.get(`/v1/kv/${keyOf(n)}`));
    await pause(settleMs);
    return measured;
  };
  const shadowed: Round[] = [];
  const passed: Round[] = [];
  await round(keys.shadowed, roundMs);
  await round(keys.passed, roundMs);
  for (let n = 0; n < rounds; n++) {
    // Each kind goes first in every other round.
    const order = n % 2 === 0 ? ([shadowed, passed] as const) : ([passed, shadowed] as const);
    for (const to of order) to.push(await round(to === shadowed ? keys.shadowed : keys.passed, roundMs));
  }
  asking.close();
  return { shadowed: readFigures(shadowed), passed: readFigures(passed) };
}

function readFigures(rounds: readonly Round[]): ReadFigures {
  const rates = rounds.map(({ perSecond }) => perSecond);
  return {
    ...percentilesOf(rounds.flatMap(({ tookMs }) => tookMs)),
    perSecond: rates.reduce((sum, rate) => sum + rate, 0) / rates.length,
    slowest: Math.min(...rates),
    fastest: Math.max(...rates),
  };
}
