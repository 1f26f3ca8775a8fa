/**
 * Compares the values that always differ between two agents: ids, indexes and ports.
 *
 * The indexes at the same place of both runs form a pair, and all pairs must have the same order on both sides. So
 * "the header equals the ModifyIndex" and "the second write has a higher index" are compared, although the numbers
 * differ. Ids must correspond one to one. Ports are compared by their purpose.
 */
export class Correspondence {
  readonly #indexes: { readonly a: bigint; readonly b: bigint; readonly at: string }[] = [];
  readonly #aToB = new Map<string, string>();
  readonly #bToA = new Map<string, string>();
  readonly #ofQueries = new Map<string, readonly QueryIndex[]>();
  readonly #portsA: ReadonlyMap<string, string>;
  readonly #portsB: ReadonlyMap<string, string>;
  readonly #before: { readonly a: bigint; readonly b: bigint };

  /**
   * The maps give the purpose of each port, by its number as text. Indexes up to `before` count as equal: they come
   * from entries that each agent wrote about itself before the scenario.
   */
  constructor(
    portsA: ReadonlyMap<string, string>,
    portsB: ReadonlyMap<string, string>,
    before: { readonly a: bigint; readonly b: bigint } = { a: 1n, b: 1n },
  ) {
    this.#portsA = portsA;
    this.#portsB = portsB;
    this.#before = before;
  }

  /** Returns why two indexes do not correspond, or undefined if they do. `at` names the place for error messages. */
  compareIndexes(a: string, b: string, at: string): string | undefined {
    if (!/^\d+$/.test(a) || !/^\d+$/.test(b)) return a === b ? undefined : `${a} against ${b}`;
    // 0 and 1 mean "no index yet" everywhere.
    if ((BigInt(a) <= 1n || BigInt(b) <= 1n) && a !== b) return `${a} against ${b}`;
    const pair = { ...this.#clamp(a, b), at };
    for (const seen of this.#indexes) {
      if (compare(pair.a, seen.a) !== compare(pair.b, seen.b)) {
        return `${a} ${sign(pair.a, seen.a)} ${seen.a}, but ${b} ${sign(pair.b, seen.b)} ${seen.b} (${seen.at})`;
      }
    }
    this.#indexes.push(pair);
    return undefined;
  }

  /**
   * Like `compareIndexes`, for the X-Consul-Index of reads outside of KV. It only compares answers to the same
   * query: the index must rise when the answer changes. Consul uses the index of a whole table, while a gateway may
   * keep its index as long as its answer stays the same.
   */
  compareQueryIndexes(a: string, b: string, query: string, shownByB: string): string | undefined {
    if (!/^\d+$/.test(a) || !/^\d+$/.test(b)) return a === b ? undefined : `${a} against ${b}`;
    const one = { ...this.#clamp(a, b), shownByB };
    const earlier = this.#ofQueries.get(query) ?? [];
    this.#ofQueries.set(query, [...earlier, one]);
    for (const [i, seen] of earlier.entries()) {
      const [byA, byB] = [compare(one.a, seen.a), compare(one.b, seen.b)];
      const quieter = byB === 0 && byA > 0 && shownByB === seen.shownByB;
      // After such an unchanged index, the next change may raise the gateway's index more often than Consul's.
      const wasQuiet = (before: QueryIndex): boolean => before.b === seen.b && before.a < seen.a;
      const catchesUp = byB > 0 && byA === 0 && earlier.slice(0, i).some(wasQuiet);
      if (byA !== byB && !quieter && !catchesUp) {
        return `${a} ${sign(one.a, seen.a)} ${seen.a}, but ${b} ${sign(one.b, seen.b)} ${seen.b} (an earlier answer)`;
      }
    }
    return undefined;
  }

  /** To be called when a step captures this name. A path with `<<name>>` is then another query, such as that of a new session. */
  forgetQueriesOf(name: string): void {
    for (const query of this.#ofQueries.keys())
      if (query.includes(`<<${name}>>`)) this.#ofQueries.delete(query);
  }

  #clamp(a: string, b: string): { readonly a: bigint; readonly b: bigint } {
    return { a: greater(BigInt(a), this.#before.a), b: greater(BigInt(b), this.#before.b) };
  }

  /** Like `compareIndexes`, for ids and hashes, which have no order. */
  compareIds(a: string, b: string): string | undefined {
    const known = this.#aToB.get(a);
    const knownBack = this.#bToA.get(b);
    if (known === undefined && knownBack === undefined) {
      this.#aToB.set(a, b);
      this.#bToA.set(b, a);
      return undefined;
    }
    return known === b ? undefined : `${a} against ${b}, which stand for other things elsewhere`;
  }

  /** Returns how two texts differ apart from the ids and ports in them, or undefined. */
  compareTexts(a: string, b: string): string | undefined {
    if (a === b && !uuid.test(a)) return undefined;
    const partsA = this.#named(a, this.#portsA).split(splitUuid);
    const partsB = this.#named(b, this.#portsB).split(splitUuid);
    const same =
      partsA.length === partsB.length &&
      partsA.every((part, i) => {
        const other = partsB[i] ?? '';
        return uuid.test(part) && uuid.test(other)
          ? this.compareIds(part, other) === undefined
          : part === other;
      });
    return same ? undefined : `${shown(a)} against ${shown(b)}`;
  }

  /** Like `compareTexts`, for numbers that are not indexes. */
  compareNumbers(a: string, b: string): string | undefined {
    const a2 = this.#portsA.get(a) ?? a;
    const b2 = this.#portsB.get(b) ?? b;
    return a2 === b2 ? undefined : `${a} against ${b}`;
  }

  #named(text: string, ports: ReadonlyMap<string, string>): string {
    // Each process makes a key of its own for the tokens of a login.
    return text
      .replace(/^-----BEGIN PUBLIC KEY-----[^]*/, 'a key')
      .replaceAll(/\b\d{5}\b/g, (port) => ports.get(port) ?? port);
  }
}

interface QueryIndex {
  readonly a: bigint;
  readonly b: bigint;
  readonly shownByB: string;
}

const uuidPattern = '[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}';
const uuid = new RegExp(uuidPattern);
const splitUuid = new RegExp(`(${uuidPattern})`);

function compare(x: bigint, y: bigint): number {
  return x < y ? -1 : Number(x > y);
}

function greater(x: bigint, y: bigint): bigint {
  return x < y ? y : x;
}

function sign(x: bigint, y: bigint): string {
  return ['<', '=', '>'][compare(x, y) + 1] ?? '?';
}

export function shown(text: string): string {
  const quoted = JSON.stringify(text);
  return quoted.length <= 400 ? quoted : `${quoted.slice(0, 390)}…" (${text.length} characters)`;
}
