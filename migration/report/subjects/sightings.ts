import type { EvidenceWindow } from '../evidence/window.ts';
import { classOf } from './outcomes.ts';
import type { SavedSighting, ToldSighting } from './subject-model.ts';

const sightingsMax = 10_000;
/** A run of an outcome ends after this many requests of its kind without it. */
const gapMax = 20;

type Example = Pick<SavedSighting, 'example' | 'by'>;

/**
 * When each subject began to get an outcome, and when it last did. The latest *run* is kept apart, so that a client that has just
 * begun to fail stands out after a day of success:
 *
 *     request        1 … 90,000   90,001 … 90,060
 *     got            200          403               the run: 60 of 60
 */
export class Sightings {
  readonly #all = new Map<string, SavedSighting>();

  /** `requests`: how many of this kind the subject has sent, these included. */
  add(
    { id, requests }: { readonly id: string; readonly requests: number },
    { key, count, atMs }: { readonly key: string; readonly count: number; readonly atMs: number },
    exampleOf: () => Example,
  ): void {
    const name = `${id} ${key}`;
    const existing = this.#all.get(name);
    const before = requests - count;
    if (existing !== undefined && before - existing.to <= gapMax) {
      existing.hits += count;
      existing.to = requests;
      // An example costs more than a count.
      if (existing.lastMs !== atMs) Object.assign(existing, exampleOf(), { lastMs: atMs });
      return;
    }
    if (existing === undefined && this.#all.size >= sightingsMax) this.#makeRoom();
    const earlier = {
      firstMs: existing?.firstMs ?? atMs,
      earlierHits: (existing?.earlierHits ?? 0) + (existing?.hits ?? 0),
      longest: Math.max(existing?.longest ?? 0, existing?.hits ?? 0),
    };
    this.#all.set(name, {
      id,
      key,
      ...earlier,
      runMs: atMs,
      lastMs: atMs,
      hits: count,
      from: before,
      to: requests,
      ...exampleOf(),
    });
  }

  /** `requestsOf`: how many requests of a kind a subject has sent by now. */
  within(
    { fromMs, toMs }: Pick<EvidenceWindow, 'fromMs' | 'toMs'>,
    requestsOf: (id: string, kind: string) => number,
  ): ToldSighting[] {
    return this.saved
      .filter(({ firstMs, lastMs }) => lastMs >= fromMs && firstMs <= (toMs ?? Infinity))
      .map((each) => ({
        ...each,
        isOngoing: requestsOf(each.id, each.key.split(':')[0] ?? '') - each.to <= gapMax,
      }));
  }

  get saved(): SavedSighting[] {
    return [...this.#all.values()];
  }

  resume(saved: readonly SavedSighting[]): void {
    for (const each of saved) this.#all.set(`${each.id} ${each.key}`, each);
  }

  /** To be called when subjects are dropped, because their requests are counted from zero if they return. */
  keepOnly(isKnown: (id: string) => boolean): void {
    for (const [name, { id }] of this.#all) if (!isKnown(id)) this.#all.delete(name);
  }

  /** Harm stays longest, and then what was seen last and most often. */
  #makeRoom(): void {
    const ranked = [...this.#all].map(([name, { key, lastMs, hits }]) => {
      const isHarm = !['explained', 'absent'].includes(classOf(key.split(':')[1] ?? ''));
      return { name, rank: lastMs + 60_000 * (Math.min(hits, 30) + (isHarm ? 1440 : 0)) };
    });
    for (const { name } of ranked.toSorted((a, b) => a.rank - b.rank).slice(0, sightingsMax / 8))
      this.#all.delete(name);
  }
}
