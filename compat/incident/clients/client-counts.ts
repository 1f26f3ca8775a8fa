import { flat } from '../../../src/kernel/flat-text.ts';
import type { SavedUsage } from './saved-usage.ts';
import { addUses, noUses, parentPrefix, rowsMax, tiesMax, type Tie, type Usage, type Uses } from './usage.ts';

/** The client that made a request. */
export interface Client {
  /** An accessor ID, `anonymous` or `(unknown token)`. '': no token applies. */
  readonly token: string;
  /** A result of `clientHost`. */
  readonly host: string;
  readonly address: string;
}

/** Requests by their kind, and refusals by the response. */
export interface Recent {
  readonly requests: Record<string, number>;
  readonly refused: Record<string, number>;
}

/** What one client has asked under one prefix. */
export interface ClientRow extends Client {
  /** Undefined: the requests name no key. */
  readonly prefix: string | undefined;
  /** Since the gateway began to count. */
  readonly uses: Uses;
  /** It also has requests for deeper prefixes. */
  isFolded: boolean;
  /** The minute of the last request. `present` has the counts of that minute, and `previous` those of the one before. */
  minute: number;
  present: Recent;
  previous: Recent | undefined;
}

export const others = '(others)';
const minuteMs = 60_000;
const hostLengthMax = 256;
/** A client with more rows gives up the detail of its prefixes before its name. */
const rowsOfClientMax = 32;
/** What has not been seen for this long is forgotten at a restart. It covers a monthly job. */
const keptMinutes = 35 * 24 * 60;

/**
 * Counts the requests of a gateway's clients by token, host and prefix, always, and in bounded memory. `grapevine top` reads the last
 * two minutes. `migrate zones` and `status` read the uses of keys, which survive a restart.
 *
 * When the rows are full, the quietest ones are merged, so no request is lost from the sums. A client with many prefixes keeps its
 * name, because `top` must name it. Any other keeps its prefix, because a standby is quiet, and its lock must not move.
 */
export class ClientCounts {
  readonly #monoMs: () => number;
  readonly #startMs: number;
  readonly #rows = new Map<string, ClientRow>();
  /** With the minute of the last such request. */
  readonly #ties = new Map<string, { readonly tie: Tie; minute: number }>();
  /** When there was last no room for a tie. */
  #tieLostMinute: number | undefined;
  #countedBeforeMs = 0;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
    this.#startMs = monoMs();
  }

  /** Since the start of this process. */
  get observedMs(): number {
    return this.#monoMs() - this.#startMs;
  }

  /** Since the gateway began to count, with its restarts. */
  get countedMs(): number {
    return this.#countedBeforeMs + this.observedMs;
  }

  /** The row of a client under a prefix, to be added to at once. */
  of(client: Client, prefix: string | undefined): ClientRow {
    let row = this.#rows.get(idOf(client, prefix)) ?? this.#foldedAround(client, prefix);
    if (row === undefined) {
      if (this.#rows.size >= rowsMax) this.#makeRoom();
      row = this.#row(client, prefix);
    }
    return advanced(row, this.#minute);
  }

  tie(prefixes: readonly string[], trees: readonly string[]): void {
    const tie = { prefixes: [...new Set(prefixes)].toSorted(), trees: [...new Set(trees)].toSorted() };
    if (tie.prefixes.length < 2 && tie.trees.length === 0) return;
    const id = JSON.stringify(tie);
    const [known, minute] = [this.#ties.get(id), this.#minute];
    if (known !== undefined) known.minute = minute;
    else if (this.#ties.size < tiesMax) this.#ties.set(id, { tie: structuredClone(tie), minute });
    else this.#tieLostMinute = minute;
  }

  usage(): Usage {
    const minute = this.#minute;
    const rows = [...this.#rows.values()].flatMap(
      ({ token, host, address, prefix, uses, isFolded, minute: last }) =>
        prefix === undefined || uses.reads + uses.writes === 0
          ? []
          : {
              accessor: /^[(]|^anonymous$/.test(token) ? '' : token,
              address,
              host,
              prefix,
              uses: { ...uses },
              isFolded,
              idleMs: (minute - last) * minuteMs,
            },
    );
    const ties = [...this.#ties.values()].map(({ tie }) => tie);
    return { rows, ties, isTieLost: this.#tieLostMinute !== undefined };
  }

  saved(): SavedUsage {
    const now = this.#minute;
    const rows = [...this.#rows.values()].flatMap(
      ({ token, host, address, prefix, uses, isFolded, minute }) =>
        prefix === undefined || uses.reads + uses.writes === 0
          ? []
          : { token, host, address, prefix, uses: { ...uses }, isFolded, idleMinutes: now - minute },
    );
    return {
      countedMs: this.countedMs,
      rows,
      ties: [...this.#ties.values()].map(({ tie, minute }) => ({ ...tie, idleMinutes: now - minute })),
      ...(this.#tieLostMinute !== undefined && { lostTie: { idleMinutes: now - this.#tieLostMinute } }),
    };
  }

  /** To be called before the first request. `downMs`: the time since `saved`. */
  restore({ countedMs, rows, ties, lostTie }: SavedUsage, downMs: number): void {
    const fresh = <T extends { readonly idleMinutes: number }>(all: readonly T[]): (readonly [T, number])[] =>
      all
        .map((each) => [each, -each.idleMinutes - Math.ceil(downMs / minuteMs)] as const)
        .filter(([, minute]) => minute >= -keptMinutes);
    for (const [saved, minute] of fresh(rows)) {
      const row = Object.assign(this.#row(saved, saved.prefix), { isFolded: saved.isFolded, minute });
      addUses(row.uses, saved.uses);
    }
    for (const [{ prefixes, trees }, minute] of fresh(ties))
      this.#ties.set(JSON.stringify({ prefixes, trees }), { tie: { prefixes, trees }, minute });
    this.#tieLostMinute = fresh(lostTie ? [lostTie] : [])[0]?.[1];
    if (this.#rows.size > 0) this.#countedBeforeMs = countedMs + downMs;
  }

  /** Every client and prefix, with the time since its last request. */
  lastSeen(): readonly (Client & Pick<ClientRow, 'prefix'> & { readonly idleMinutes: number })[] {
    const now = this.#minute;
    return [...this.#rows.values()].map((row) => ({ ...row, idleMinutes: now - row.minute }));
  }

  /** The counts of the last one to two minutes. */
  recent(): { readonly seconds: number; readonly rows: readonly (readonly [ClientRow, Recent])[] } {
    const minute = this.#minute;
    const rows = [...this.#rows.values()].flatMap((row) =>
      recentOf(row, minute).map((each) => [row, each] as const),
    );
    return { seconds: (this.observedMs - Math.max(0, minute - 1) * minuteMs) / 1000, rows };
  }

  get #minute(): number {
    return Math.floor(this.observedMs / minuteMs);
  }

  /** A client that keeps naming new prefixes would otherwise fill the rows again and again. */
  #foldedAround(client: Client, prefix = ''): ClientRow | undefined {
    for (let at = prefix; at !== '';) {
      at = parentPrefix(at);
      const row = this.#rows.get(idOf(client, at));
      if (row?.isFolded === true && at !== '') return row;
    }
    return undefined;
  }

  #row(client: Client, prefix: string | undefined): ClientRow {
    const id = idOf(client, prefix);
    const known = this.#rows.get(id);
    if (known !== undefined) return known;
    const row: ClientRow = {
      token: client.token,
      host: flat(client.host.slice(0, hostLengthMax)),
      address: client.address,
      prefix: prefix === undefined ? undefined : flat(prefix),
      uses: noUses(),
      isFolded: false,
      minute: -Infinity,
      present: { requests: {}, refused: {} },
      previous: undefined,
    };
    this.#rows.set(flat(id), row);
    return row;
  }

  #makeRoom(): void {
    const minute = this.#minute;
    while (this.#rows.size > rowsMax * 0.75) {
      const rowsOfClient = new Map<string, number>();
      const weighed = [...this.#rows.values()].map((row) => {
        const client = idOf(row, undefined);
        rowsOfClient.set(client, (rowsOfClient.get(client) ?? 0) + 1);
        const recent = recentOf(row, minute).reduce((sum, { requests }) => sum + total(requests), 0);
        return { row, client, recent, all: row.uses.reads + row.uses.writes };
      });
      const isWide = (client: string): boolean => (rowsOfClient.get(client) ?? 0) > rowsOfClientMax;
      const least = weighed
        .toSorted(
          (a, b) =>
            a.recent - b.recent || a.all - b.all || Number(isWide(b.client)) - Number(isWide(a.client)),
        )
        .slice(0, rowsMax / 2);
      for (const { row } of least) this.#rows.delete(idOf(row, row.prefix));
      for (const { row, client } of least) this.#merge(row, isWide(client));
    }
  }

  /** Gives up one detail of a row: a segment of its prefix, or its token, or its host. */
  #merge(row: ClientRow, hasManyRows: boolean): void {
    const { token, host, prefix } = row;
    const movesUp = Boolean(prefix) && (hasManyRows || host === others);
    const nameless = token === others ? { token, host: others, address: others } : { ...row, token: others };
    const into = movesUp ? this.#row(row, parentPrefix(prefix ?? '')) : this.#row(nameless, prefix);
    into.isFolded ||= movesUp || row.isFolded;
    addUses(into.uses, row.uses);
    const minute = Math.max(into.minute, row.minute);
    const { present, previous } = advanced(row, minute);
    addRecent(advanced(into, minute).present, present);
    if (previous !== undefined) addRecent((into.previous ??= { requests: {}, refused: {} }), previous);
  }
}

function advanced(row: ClientRow, minute: number): ClientRow {
  if (row.minute === minute) return row;
  row.previous = row.minute === minute - 1 ? row.present : undefined;
  row.present = { requests: {}, refused: {} };
  row.minute = minute;
  return row;
}

/** The counts of this minute and the last one. */
function recentOf({ minute: last, present, previous }: ClientRow, minute: number): readonly Recent[] {
  // A row from before a restart has no recent counts.
  if (last < Math.max(0, minute - 1)) return [];
  return last === minute && previous !== undefined ? [present, previous] : [present];
}

export function addRecent(into: Recent, more: Recent): void {
  for (const field of ['requests', 'refused'] as const)
    for (const [key, count] of Object.entries(more[field]))
      into[field][key] = (into[field][key] ?? 0) + count;
}

export function total(counts: Readonly<Record<string, number>>): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}

/** Neither a header nor a token's name has a line break. */
function idOf({ token, host }: Client, prefix: string | undefined): string {
  const client = `${token}\n${host.length > hostLengthMax ? host.slice(0, hostLengthMax) : host}`;
  return prefix === undefined ? client : `${client}\n${prefix}`;
}
