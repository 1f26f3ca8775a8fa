// What Consul tells about a read beside its result, in headers and, at some endpoints, in the body.

/** Consul can also serve health reads from a stream of events. A gateway has one way, which behaves like this one. */
export const backendHeader = { 'X-Consul-Query-Backend': 'blocking-query' } as const;

/** The headers of a read that failed, and that could also have waited. */
export const unansweredHeaders = {
  'X-Consul-Index': '1',
  'X-Consul-Knownleader': 'false',
  'X-Consul-Lastcontact': '0',
  ...backendHeader,
} as const;

export interface QueryMeta {
  readonly index: number;
  readonly lastContactMs: number;
  readonly knownLeader: boolean;
  readonly consistency: string;
  /** Whether ACLs have removed something from the result. */
  readonly isFiltered: boolean;
}

/** The fields with which such a body ends, without braces. */
export function queryMetaFields({
  index,
  lastContactMs,
  knownLeader,
  consistency,
  isFiltered,
}: QueryMeta): string {
  return (
    `"Index":${index},"LastContact":${Math.round(lastContactMs * 1e6)},"KnownLeader":${knownLeader},` +
    `"ConsistencyLevel":"${consistency}","NotModified":false,"Backend":0,"ResultsFilteredByACLs":${isFiltered}`
  );
}
