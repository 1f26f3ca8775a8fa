import type { Caller } from '../acl/access-control.ts';

// What clients got, counted where it is sent. Every field has few values, so the counts stay small whatever clients ask.

export const requestKinds = [
  'kv-read',
  'kv-write',
  'txn',
  'catalog-read',
  'catalog-write',
  'session',
  'query',
  'agent',
  'acl',
  'dns',
  'other',
] as const;
export type RequestKind = (typeof requestKinds)[number];

const kindNames: ReadonlyMap<string, string> = new Map(
  Object.entries({
    'kv-read': 'reads of keys',
    'kv-write': 'writes of keys',
    txn: 'transactions',
    'catalog-read': 'reads of the catalog',
    'catalog-write': 'writes to the catalog',
    session: 'session requests',
    query: 'prepared queries',
    agent: 'agent requests',
    acl: 'ACL requests',
    dns: 'DNS queries',
    other: 'other requests',
  } satisfies Record<RequestKind, string>),
);

export function kindName(kind: string): string {
  return kindNames.get(kind) ?? kind;
}

const namedStatuses = [400, 401, 403, 404, 405, 409, 413, 429, 500, 501, 502, 503, 504];
const statusOutcomes = new Map(namedStatuses.map((status) => [status, String(status)]));

/** `left`: the client hung up first. `hidden`: NXDOMAIN for a name that exists, and that the DNS token may not read. */
export const outcomes: readonly string[] = [
  'ok',
  'left',
  ...statusOutcomes.values(),
  '4xx',
  '5xx',
  'NXDOMAIN',
  'SERVFAIL',
  'REFUSED',
  'hidden',
];

/** The outcome of a transaction that got 409 because its keys have two owners. No light agent responds so by itself. */
export const twoOwners = 'two-owners';

/** `showsHealth`: see `Route.statusShowsHealth`. */
export function outcomeOf(status: number, showsHealth = false): string {
  if (showsHealth && (status === 429 || status === 503)) return 'ok';
  return status < 400 ? 'ok' : (statusOutcomes.get(status) ?? (status < 500 ? '4xx' : '5xx'));
}

/** Some clients get these every day. 401 only says that ACLs are off, and 409 that a transaction lost. */
export const isRefusal = ({ outcome }: { readonly outcome: string }): boolean =>
  /^(40[035]|4xx|REFUSED|hidden)$/.test(outcome);

/** The lower bounds of the classes of response times. */
export const timeClassesMs: readonly number[] = [0, 25, 50, 100, 200, 400, 800, 1600, 3200, 6400, 12_800];

export function timeClassOf(ms: number): number {
  return timeClassesMs.findLast((fromMs) => ms >= fromMs) ?? 0;
}

/** Equal responses. Names are plain strings, because a later release may have more. */
export interface ResponseCount {
  readonly kind: string;
  readonly outcome: string;
  /** Who made the response: `gateway`, `consul` or `agent`. */
  readonly by: string;
  /** The class of their time. Null: they are meant to wait, as blocking queries are. */
  readonly fromMs: number | null;
  readonly count: number;
}

/** Who asked, and for what. Clients choose these values, so whoever keeps them must bound them. */
export interface Asker {
  /** An address or, URL-encoded, the node of a light agent. */
  readonly host: string;
  /** The secret. '': the anonymous token. If omitted: no token applies. */
  readonly token?: string | undefined;
  /** For DNS: that of the DNS token. */
  readonly caller?: Caller | undefined;
  /** If omitted: it is no HTTP request, or a light agent has responded to it. */
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  /** This and `service` are URL-encoded. */
  readonly key?: string | undefined;
  readonly service?: string | undefined;
  /** The request asks only for some instances of the service, as by a tag. */
  readonly isNarrowed?: boolean | undefined;
  /** Of a DNS query for a service: the labels that may name a tag. */
  readonly tag?: string | undefined;
  /** The datacenter of the key or service, if the request names one. */
  readonly datacenter?: string | undefined;
  /** The response is a list without entries. */
  readonly isEmpty?: boolean | undefined;
  /** Set for a read of keys or of the catalog. */
  readonly head?: ReadHead | undefined;
  /** Of a blocking query: the index that it waited from, and for how long. */
  readonly blocked?: { readonly index: string; readonly tookMs: number } | undefined;
  /** A condition of a write did not hold. `index`: of a compare-and-set; left out for a lock. */
  readonly failedWrite?: { readonly key: string; readonly index?: number | undefined } | undefined;
  /** A transaction was rolled back for a missing permission. */
  readonly isDenied?: boolean | undefined;
  readonly renews?: string | undefined;
  readonly destroys?: string | undefined;
  readonly logsOut?: boolean | undefined;
}

export interface ReadHead {
  readonly index: string;
  /** The server says that its data may be many seconds old. */
  readonly isLate: boolean;
  readonly lacksLeader: boolean;
  /** Undefined: this server would not say so. */
  readonly isFiltered: boolean | undefined;
}

export interface ResponseSink {
  add(responses: ResponseCount, asker?: Asker): void;
  /** A light agent has read the catalog for a DNS query. It counts its answer itself, but without the name and the cause. */
  readForDns?(response: ResponseCount, asker: Asker): void;
  /** DNS has looked a name up in the catalog of this datacenter. */
  lookedUp?(what: 'service' | 'node', name: string): void;
}

/** A sink that passes everything on to those of the two that are there. */
export function bothSinks(
  a: ResponseSink | undefined,
  b: ResponseSink | undefined,
): ResponseSink | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return {
    add: (...told) => [a, b].forEach((sink) => sink.add(...told)),
    readForDns: (...told) => [a, b].forEach((sink) => sink.readForDns?.(...told)),
    lookedUp: (...told) => [a, b].forEach((sink) => sink.lookedUp?.(...told)),
  };
}

export function areAlike(a: ResponseCount, b: ResponseCount): boolean {
  return a.kind === b.kind && a.outcome === b.outcome && a.fromMs === b.fromMs && a.by === b.by;
}

export class ResponseCounts implements ResponseSink {
  readonly #byKind = new Map<string, (ResponseCount & { count: number })[]>();

  add(responses: ResponseCount): void {
    const rows = this.#byKind.get(responses.kind) ?? [];
    const row = rows.find((each) => areAlike(each, responses));
    if (row === undefined) this.#byKind.set(responses.kind, [...rows, { ...responses }]);
    else row.count += responses.count;
  }

  /** The rows are not copied. */
  get all(): ResponseCount[] {
    return [...this.#byKind.values()].flat();
  }

  /** Returns the counts, and begins at zero again. */
  take(): ResponseCount[] {
    const { all } = this;
    this.#byKind.clear();
    return all;
  }
}
