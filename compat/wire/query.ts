/** The query of a URL, parsed as by Go's `url.ParseQuery`. */
export class Query {
  readonly #values: ReadonlyMap<string, readonly string[]>;
  /** The raw query, without the question mark. */
  readonly raw: string;

  private constructor(raw: string, values: ReadonlyMap<string, readonly string[]>) {
    this.raw = raw;
    this.#values = values;
  }

  static readonly empty = new Query('', new Map());

  /** Thousands of clients that watch the same thing send the same query, and keep it while they wait. */
  static #latest = Query.empty;

  /** Returns undefined for a malformed escape; Consul answers such a request with an empty 500. */
  static parse(raw: string): Query | undefined {
    if (raw === '') return Query.empty;
    if (raw === Query.#latest.raw) return Query.#latest;
    const values = new Map<string, string[]>();
    for (const pair of raw.split('&')) {
      if (pair === '') continue;
      const cut = pair.indexOf('=');
      const name = unescape(cut < 0 ? pair : pair.slice(0, cut));
      const value = cut < 0 ? '' : unescape(pair.slice(cut + 1));
      if (name === undefined || value === undefined) return undefined;
      const existing = values.get(name);
      if (existing === undefined) values.set(name, [value]);
      else existing.push(value);
    }
    // In Consul `datacenter` is another name of `dc`, and wins over it.
    const datacenter = values.get('datacenter')?.[0];
    if (datacenter) {
      const others = raw
        .split('&')
        .filter((pair) => !/^(?:dc|datacenter)$/.test(unescape(pair.split('=')[0] ?? '') ?? ''));
      return Query.parse([...others, `dc=${encodeURIComponent(datacenter)}`].join('&'));
    }
    return (Query.#latest = new Query(raw, values));
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  /** The first value, or the empty string. */
  get(name: string): string {
    return this.#values.get(name)?.[0] ?? '';
  }

  all(name: string): readonly string[] {
    return this.#values.get(name) ?? [];
  }

  names(): Iterable<string> {
    return this.#values.keys();
  }
}

function unescape(text: string): string | undefined {
  if (!text.includes('%') && !text.includes('+')) return text;
  try {
    return decodeURIComponent(text.replaceAll('+', ' '));
  } catch {
    return undefined;
  }
}
