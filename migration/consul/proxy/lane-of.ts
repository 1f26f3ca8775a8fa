import { queryParts, type UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import { signOfLife } from '../../../compat/wire/signs-of-life.ts';

/**
 * The kinds of requests that get stuck for different reasons, the most urgent first. Beside the signs of life:
 *
 * - `read` and `write` wait while Consul has no leader, and `stale` does not;
 * - `long`: lists and other requests that may take seconds when all is well;
 * - `abroad`: requests for other datacenters, which may be silent.
 */
export const lanes = [
  'renewal',
  'check',
  'probe',
  'monitor',
  'token',
  'read',
  'write',
  'stale',
  'long',
  'abroad',
] as const;
export type Lane = (typeof lanes)[number];

/** Where a request waits. The clients of a lane take turns. */
export interface Turn {
  readonly lane: Lane;
  readonly client: string;
  /** Set for a list: who builds it. */
  readonly builtBy?: 'leader' | 'server';
}

const lists =
  /^\/v1\/(kv\/[^?]*\?(.*&)?(recurse|keys)\b|catalog\/(nodes|services)\b|health\/state\/|session\/list|acl\/tokens|internal\/ui\/)/;
/** A prepared query may fail over to a silent datacenter. */
const lengthy = /^\/v1\/(snapshot|query\/.*\/execute|agent\/(monitor|metrics\/stream))/;

/** `datacenter`: this gateway's. */
export function turnOf(request: UpstreamRequest, datacenter: string): Turn {
  const { method, path, client = '' } = request;
  const other = otherDatacenterOf(path, datacenter);
  const sign = signOfLife(method, path);
  if (other !== undefined) return { lane: 'abroad', client: sign === undefined ? other : `${other} ${sign}` };
  // The stale look-up of a token stands in for one that waits for a leader.
  const isStale = method === 'GET' && /[?&]stale\b/.test(path);
  if (sign !== undefined && !isStale) return { lane: sign, client };
  // These queries wait for minutes, so all of them together count as one client.
  if (request.blocksMs !== undefined) return { lane: 'long', client: 'blocking' };
  const isUpload = request.body !== undefined && !(request.body instanceof Uint8Array);
  if (isUpload || lengthy.test(path)) return { lane: 'long', client };
  if (lists.test(path)) {
    const builtBy = isStale ? 'server' : 'leader';
    return { lane: 'long', client: `${builtBy} ${client}`, builtBy };
  }
  // The agent serves its own endpoints without a leader.
  if (method === 'GET') return { lane: isStale || path.startsWith('/v1/agent/') ? 'stale' : 'read', client };
  return { lane: 'write', client };
}

function otherDatacenterOf(path: string, own: string): string | undefined {
  if (!/[?&](dc|datacenter)=/.test(path) || path.startsWith('/v1/agent/')) return undefined;
  const parts = queryParts(path.slice(path.indexOf('?') + 1));
  const named = parts.find(({ name, value }) => (name === 'dc' || name === 'datacenter') && value !== '');
  return named?.value === own ? undefined : named?.value;
}
