import type { EndedSession, SubjectEvidence } from './subject-model.ts';

// A session is lost when a renewal first gets 404, unless that client has destroyed it before. Behind a balancer these requests
// reach different gateways, so each remembers the ends that it saw, and the gateway that makes a report compares them.

const endsMax = 10_000;

/** `spanMs`: the start of the span of the table in which it was counted. */
type Seen = EndedSession & { readonly spanMs: number };

/** The latest ends that one gateway has seen. */
export class EndedSessions {
  /** The oldest first. */
  readonly #ends = new Map<string, Seen>();

  destroyed(end: Seen): void {
    if (!this.#ends.has(destroyKey(end))) this.#keep(destroyKey(end), end);
  }

  /** Returns whether that is a loss, as far as this gateway knows. */
  missed(end: Seen): boolean {
    if (this.#ends.has(end.id) || this.#ends.has(destroyKey(end))) return false;
    this.#keep(end.id, end);
    return true;
  }

  /** All of them, because an end before the window explains a 404 in it. */
  toldWith({ fromMs, toMs }: Pick<SubjectEvidence, 'fromMs' | 'toMs'>): EndedSession[] {
    return [...this.#ends.values()].map(({ spanMs, lostFor, ...end }) =>
      lostFor === undefined ? end : { ...end, lostFor: fromMs <= spanMs && spanMs < toMs ? lostFor : [] },
    );
  }

  #keep(key: string, end: Seen): void {
    const ends = this.#ends;
    if (ends.size >= endsMax) for (const old of [...ends.keys()].slice(0, endsMax / 8)) ends.delete(old);
    ends.set(key, end);
  }
}

function destroyKey({ id, client }: EndedSession): string {
  return `${id} ${client}`;
}

/** By the id of a subject: how many of its lost sessions had ended before, as another gateway knows. */
export function falseLosses(ends: readonly EndedSession[]): ReadonlyMap<string, number> {
  const [known, counts] = [new Set<string>(), new Map<string, number>()];
  const isDestroy = (end: EndedSession): number => Number(end.lostFor === undefined);
  for (const end of ends.toSorted((a, b) => a.atMs - b.atMs || isDestroy(a) - isDestroy(b))) {
    if (end.lostFor === undefined) known.add(destroyKey(end));
    else if (!known.has(end.id) && !known.has(destroyKey(end))) known.add(end.id);
    else for (const id of end.lostFor) counts.set(id, (counts.get(id) ?? 0) + 1);
  }
  return counts;
}
