import type { ApiRequest } from '../wire/http.ts';
import type { ReadOptions } from '../wire/read-options.ts';

/** How old a copy may be for one read of another datacenter. */
export interface CopyDemand {
  readonly ageMsMax: number;
  /** An older copy serves only while its home is unreachable. */
  readonly preferredMsMax: number;
}

/** Undefined: only the home may serve the read. `discoveryMs`: the `discovery_max_stale` that applies to this read, or 0. */
export function copyDemand(
  request: ApiRequest,
  { consistency, cached, maxStaleMs }: ReadOptions,
  discoveryMs: number,
): CopyDemand | undefined {
  if (consistency === 'consistent') return undefined;
  if (consistency === 'stale' || cached) {
    return { ageMsMax: maxStaleMs || Infinity, preferredMsMax: cached ? cacheAgeMsMax(request) : Infinity };
  }
  // As in Consul, `?leader` opts out of `discovery_max_stale`.
  if (discoveryMs <= 0 || request.query.has('leader')) return undefined;
  return { ageMsMax: discoveryMs, preferredMsMax: Infinity };
}

/** What Cache-Control asks for. Consul serves cached services during a cut whatever that header says, so it is only a preference. */
function cacheAgeMsMax(request: ApiRequest): number {
  const header = request.header('cache-control')?.toLowerCase() ?? '';
  const seconds = header.includes('must-revalidate')
    ? 0
    : Number(/max-age=\+?(\d+)/.exec(header)?.[1] ?? Infinity);
  return seconds === 0 ? -1 : seconds * 1000;
}
