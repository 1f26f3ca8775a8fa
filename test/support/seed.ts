import { Rng } from '../sim/lib/rng.ts';

/** Fixed in CI. The release check draws a new one. */
export const seed = process.env['GRAPEVINE_SEED'] ?? '1';

/** That many of the items, which the seed chooses. They keep their order. */
export function sampleOf<T>(items: readonly T[], count = items.length): readonly T[] {
  const chosen = new Set(new Rng(seed).shuffled(items).slice(0, count));
  return items.filter((each) => chosen.has(each));
}
