import { jitterFraction, queryParts, type UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import { raftIndexOf } from './shown-indexes.ts';

/** A blocking query without its index and wait. Clients with equal questions can share a response. */
export interface WatchQuestion {
  /** Without its query. */
  readonly path: string;
  /** The rest of the query. */
  readonly query: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Whether a higher index is a later one. */
  readonly ordered: boolean;
  readonly reads: 'default' | 'stale' | 'consistent';
}

/** The blocking query of one client. */
export interface WatchAsked {
  /** Equal for equal questions. */
  readonly key: string;
  readonly question: WatchQuestion;
  readonly index: bigint;
  /** Without what Consul may add. */
  readonly waitMs: number;
  /** The same request without an index, so that it is answered at once. */
  readonly unblocked: UpstreamRequest;
}

/** Undefined: the request does not wait for an index. */
export function watchOf(request: UpstreamRequest): WatchAsked | undefined {
  const { method, path: whole, headers, blocksMs } = request;
  if (method !== 'GET' || blocksMs === undefined) return undefined;
  const [path, raw] = split(whole);
  const named = queryParts(raw);
  const text = named.find(({ name }) => name === 'index')?.value ?? '';
  if (!/^\d{1,20}$/.test(text)) return undefined;
  const index = BigInt(text);
  const rest = named.filter(({ name }) => name !== 'index' && name !== 'wait');
  const has = (wanted: string): boolean => rest.some(({ name }) => name === wanted);
  const query = rest.map(({ raw: part }) => part).join('&');
  const ordered = raftIndexOf(path) !== undefined;
  const reads = has('consistent') ? 'consistent' : has('stale') ? 'stale' : 'default';
  // The token is part of the question, since it decides what is shown.
  const meant = Object.entries(headers).filter(([name]) => name !== 'user-agent');
  const key = JSON.stringify([path, query, meant, ordered ? '' : text]);
  const unblocked = { ...request, path: query === '' ? path : `${path}?${query}`, blocksMs: undefined };
  const question = { path, query, headers, ordered, reads } as const;
  return { key, question, index, waitMs: blocksMs / (1 + 1 / jitterFraction), unblocked };
}

/** The question as a request that waits for a change after `index`. */
export function pollOf(question: WatchQuestion, index: bigint, waitMs: number): UpstreamRequest {
  const { path, query, headers } = question;
  return {
    method: 'GET',
    headers,
    body: undefined,
    path: `${path}?${query === '' ? '' : `${query}&`}index=${index}&wait=${waitMs}ms`,
    blocksMs: waitMs * (1 + 1 / jitterFraction),
  };
}

/** Whether a response with `index` has something that a client with the index `than` has not seen. */
export function isNewer({ ordered }: WatchQuestion, index: bigint, than: bigint): boolean {
  return ordered ? index > than : index !== than;
}

function split(whole: string): readonly [string, string] {
  const cut = whole.indexOf('?');
  return cut < 0 ? [whole, ''] : [whole.slice(0, cut), whole.slice(cut + 1)];
}
