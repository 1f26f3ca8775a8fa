import { restartedBefore, type EvidenceWindow } from '../evidence/window.ts';
import { addCount, addCounts, sumOf, type Counts } from './outcomes.ts';
import { Sightings } from './sightings.ts';
import { subjectsMax, type SavedSubjects, type SubjectEvidence, type SubjectType } from './subject-model.ts';

/** What is known of a subject, whatever the window. */
export type KnownSubject = SavedSubjects['subjects'][number];

interface Span {
  fromMs: number;
  toMs: number;
  readonly rows: Map<KnownSubject, Counts>;
  readonly details: Map<KnownSubject, Counts>;
  /** False: a part of it is data of release 0.6. */
  isDetailed: boolean;
  readonly dropped: Counts;
}

const gridMs = 10_000;
const spansMax = 64;
/** Rows of all ended spans together, details included: about three spans with every subject. */
const rowsMax = 75_000;

/**
 * Counts by subject and time, in bounded memory. Spans are merged and never dropped, so the more subjects there are, the coarser
 * are the edges of a window. When a type is full, its least steady subjects are dropped, and their responses counted as dropped.
 */
export class SubjectTable {
  readonly sightings = new Sightings();
  readonly #known: Record<SubjectType, Map<string, KnownSubject>> = {
    token: new Map(),
    host: new Map(),
    service: new Map(),
    gateway: new Map(),
    prefix: new Map(),
  };
  readonly #onDrop: (type: SubjectType) => void;
  /** Oldest first. */
  #ended: Span[] = [];
  #current: Span;
  #fleetMs: number;

  /** `onDrop`: subjects of that type were dropped, and must not be counted for any more. */
  constructor(fleetMs: number, onDrop: (type: SubjectType) => void) {
    this.#fleetMs = fleetMs;
    this.#current = spanFrom(fleetMs);
    this.#onDrop = onDrop;
  }

  /** As of the last `advance`. */
  get fleetMs(): number {
    return this.#fleetMs;
  }

  /** The start of the span that counts now. */
  get spanMs(): number {
    return this.#current.fromMs;
  }

  subject(type: SubjectType, id: string, name: string): KnownSubject {
    const known = this.#known[type];
    let subject = known.get(id);
    if (subject !== undefined) return subject;
    if (known.size >= subjectsMax[type]) this.#makeRoom(type);
    subject = {
      type,
      id,
      name,
      firstMs: this.#fleetMs,
      lastMs: this.#fleetMs,
      served: 0,
      isRefused: false,
      endsMs: null,
      isLoggedOut: false,
      requests: {},
    };
    known.set(id, subject);
    return subject;
  }

  add(subject: KnownSubject, key: string, count: number, isServed: boolean): void {
    addCount(countsOf(this.#current.rows, subject), key, count);
    subject.lastMs = this.#fleetMs;
    if (isServed) subject.served += count;
  }

  addDetail(subject: KnownSubject, key: string, count: number): void {
    addCount(countsOf(this.#current.details, subject), key, count);
  }

  /** Begins a new span where one is due, or where a window was restarted. */
  advance(fleetMs: number, restartsMs: readonly number[]): void {
    this.#fleetMs = fleetMs;
    const current = this.#current;
    const gridStartMs = fleetMs - (fleetMs % gridMs);
    // A large span lasts longer, which keeps the cost of merging low.
    const isDue = gridStartMs - current.fromMs > gridMs * Math.floor(current.rows.size / 1000);
    const toMs = Math.max(isDue ? gridStartMs : 0, ...restartsMs);
    if (toMs <= current.fromMs) return;
    this.#current = spanFrom(toMs);
    current.toMs = toMs;
    if (current.rows.size + current.details.size + sumOf(current.dropped) > 0) this.#ended.push(current);
    while (
      this.#ended.length > spansMax ||
      this.#ended.reduce((sum, { rows, details }) => sum + rows.size + details.size, 0) > rowsMax
    )
      this.#mergeTwo(Math.max(toMs, fleetMs), restartsMs);
  }

  within(window: EvidenceWindow, fleetMs: number): Omit<SubjectEvidence, 'endedSessions'> {
    const inside = this.#spans(fleetMs).filter(
      ({ fromMs, toMs }) =>
        toMs > window.fromMs && fromMs < (window.toMs ?? Infinity) && !restartedBefore(window, fromMs),
    );
    const sum = spanFrom(0);
    for (const span of inside) addSpan(sum, span);
    const rows = [...sum.rows].map(([subject, counts]) => {
      const { type, id, name } = subject;
      const details = sum.details.get(subject);
      return { type, id, name, counts, ...(details && { details }), steadiness: steadiness(subject) };
    });
    const fromMs = inside[0]?.fromMs ?? fleetMs;
    return {
      fromMs,
      toMs: Math.min(fleetMs, inside.at(-1)?.toMs ?? window.fromMs),
      rows: rows.filter(({ type }) => type !== 'prefix'),
      prefixes: rows.filter(({ type }) => type === 'prefix'),
      isDetailed: sum.isDetailed,
      sightings: this.sightings.within(
        { fromMs, toMs: window.toMs },
        (id, kind) => this.withId(id)?.requests[kind] ?? 0,
      ),
      dropped: sum.dropped,
      loggedOut: [...this.#known.token.values()].filter((each) => each.isLoggedOut).map(({ id }) => id),
    };
  }

  /** Nothing is copied. */
  saved(fleetMs: number): SavedSubjects {
    const { prefix, ...others } = this.#known;
    const subjects = Object.values(others).flatMap((known) => [...known.values()]);
    const prefixes = [...prefix.values()];
    const positions = new Map([...subjects, ...prefixes].map((each, at) => [each, at]));
    const listOf = (rows: Span['rows']): [number, Counts][] =>
      [...rows].map(([subject, counts]) => [positions.get(subject) ?? 0, counts]);
    const spans = this.#spans(fleetMs).map((span) => ({
      ...span,
      rows: listOf(span.rows),
      details: listOf(span.details),
    }));
    return { subjects, prefixes, spans, sightings: this.sightings.saved };
  }

  /** To be called before anything is counted. */
  resume({ subjects, prefixes, spans, sightings }: SavedSubjects): void {
    const all = [...subjects, ...prefixes];
    for (const each of all) this.#known[each.type].set(each.id, each);
    const mapOf = (rows: readonly [number, Counts][]): Span['rows'] =>
      new Map(
        rows.flatMap(([at, counts]) => {
          const subject = all[at];
          return subject === undefined ? [] : [[subject, counts] as const];
        }),
      );
    this.#ended = spans.map((span) => ({ ...span, rows: mapOf(span.rows), details: mapOf(span.details) }));
    this.sightings.resume(sightings);
    this.#current = spanFrom(Math.max(this.#current.fromMs, spans.at(-1)?.toMs ?? 0));
  }

  #spans(fleetMs: number): readonly Span[] {
    return [...this.#ended, { ...this.#current, toMs: Math.max(fleetMs, this.#current.fromMs) + 1 }];
  }

  /** Merges the neighbours that are narrowest for their age. Only if a restart divides all of them, the oldest two. */
  #mergeTwo(fleetMs: number, restartsMs: readonly number[]): void {
    let [best, leastLoss] = [0, Infinity];
    for (const [at, older] of this.#ended.entries()) {
      const newer = this.#ended[at + 1];
      if (newer === undefined || restartsMs.some((ms) => older.fromMs < ms && ms <= newer.fromMs)) continue;
      const loss = (newer.toMs - older.fromMs) / (fleetMs - older.fromMs);
      if (loss < leastLoss) [best, leastLoss] = [at, loss];
    }
    const [older, newer] = [this.#ended[best], ...this.#ended.splice(best + 1, 1)];
    if (older === undefined || newer === undefined)
      throw new Error('one span has more rows than all may have');
    addSpan(older, newer);
    older.toMs = newer.toMs;
  }

  #makeRoom(type: SubjectType): void {
    const known = this.#known[type];
    const ranked = [...known.values()].toSorted((a, b) => steadiness(a) - steadiness(b));
    const spans = [...this.#ended, this.#current];
    for (const subject of ranked.slice(0, subjectsMax[type] / 8)) {
      known.delete(subject.id);
      for (const { rows, details, dropped } of spans) {
        details.delete(subject);
        const counts = rows.get(subject);
        if (counts === undefined) continue;
        addCount(dropped, type, sumOf(counts));
        rows.delete(subject);
      }
    }
    this.sightings.keepOnly((id) => this.withId(id) !== undefined);
    this.#onDrop(type);
  }

  withId(id: string): KnownSubject | undefined {
    return Object.values(this.#known)
      .find((known) => known.has(id))
      ?.get(id);
  }
}

/**
 * Until when a subject deserves its row in the table: after its last request, for as long again as it has been active, and for a minute
 * more for each of its first 30 served requests. A made-up name has neither, and a short-lived token little.
 */
function steadiness({ firstMs, lastMs, served }: KnownSubject): number {
  return lastMs + (lastMs - firstMs) + 60_000 * Math.min(served, 30);
}

function spanFrom(fromMs: number): Span {
  return { fromMs, toMs: fromMs, rows: new Map(), details: new Map(), isDetailed: true, dropped: {} };
}

function addSpan(into: Span, span: Span): void {
  addCounts(into.dropped, span.dropped);
  into.isDetailed &&= span.isDetailed;
  for (const table of ['rows', 'details'] as const)
    for (const [subject, counts] of span[table]) addCounts(countsOf(into[table], subject), counts);
}

function countsOf(rows: Span['rows'], subject: KnownSubject): Counts {
  let counts = rows.get(subject);
  if (counts === undefined) rows.set(subject, (counts = {}));
  return counts;
}
