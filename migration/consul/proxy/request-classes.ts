import { queryParts, type UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import { priorityOf } from '../../../compat/wire/priority-requests.ts';

/**
 * The kinds of requests that get stuck for different reasons, the most urgent first. Beside the priority requests:
 *
 * - `read` and `write` wait while Consul has no leader, and `stale` does not;
 * - `long`: lists and other requests that may take seconds when all is well;
 * - `remote`: requests for other datacenters, which may be silent.
 */
export const requestClasses = [
  'renewal',
  'check',
  'probe',
  'monitor',
  'token',
  'read',
  'write',
  'stale',
  'long',
  'remote',
] as const;
export type RequestClass = (typeof requestClasses)[number];

/** Names the queue in which a request waits. Each class has one, which is fair among its clients. */
export interface QueueKey {
  readonly requestClass: RequestClass;
  readonly client: string;
  /** Set for a list: who builds it, or that it may be the monitor of a semaphore. Each kind has its own cap. */
  readonly list?: 'leader' | 'server' | 'monitor';
}

const lists =
  /^\/v1\/(kv\/[^?]*\?(.*&)?(recurse|keys)\b|catalog\/(nodes|services)\b|health\/state\/|session\/list|acl\/tokens|internal\/ui\/)/;
/** A prepared query may fail over to a silent datacenter. */
const lengthy = /^\/v1\/(snapshot|query\/.*\/execute|agent\/(monitor|metrics\/stream))/;

/** `datacenter`: this gateway's. */
export function queueKeyOf(request: UpstreamRequest, datacenter: string): QueueKey {
  const { method, path, client = '' } = request;
  const other = otherDatacenterOf(path, datacenter);
  const priority = priorityOf(method, path);
  if (other !== undefined)
    return { requestClass: 'remote', client: priority === undefined ? other : `${other} ${priority}` };
  // The stale look-up of a token stands in for one that waits for a leader.
  const isRead = method === 'GET' || isReadingTxn(request);
  const isStale = isRead && /[?&]stale\b/.test(path);
  // Any consistent watch of a prefix looks like the monitor of a semaphore, however large the prefix is.
  if (priority === 'monitor' && !isStale && lists.test(path))
    return { requestClass: priority, client: `list ${client}`, list: 'monitor' };
  if (priority !== undefined && !isStale) return { requestClass: priority, client };
  // These queries wait for minutes, so all of them together count as one client.
  if (request.blocksMs !== undefined) return { requestClass: 'long', client: 'blocking' };
  const isUpload = request.body !== undefined && !(request.body instanceof Uint8Array);
  if (isUpload || lengthy.test(path)) return { requestClass: 'long', client };
  if (lists.test(path)) {
    const list = isStale ? 'server' : 'leader';
    return { requestClass: 'long', client: `${list} ${client}`, list };
  }
  // The agent serves its own endpoints without a leader.
  if (isRead) return { requestClass: isStale || path.startsWith('/v1/agent/') ? 'stale' : 'read', client };
  return { requestClass: 'write', client };
}

/** Consul serves such a transaction without its log. The body is not parsed, because a wrong guess only changes the class. */
function isReadingTxn({ path, body }: UpstreamRequest): boolean {
  if (!path.startsWith('/v1/txn') || !(body instanceof Uint8Array)) return false;
  const text = Buffer.from(body.buffer, body.byteOffset, body.length).toString('latin1');
  return !/"verb"\s*:\s*"(?!get|check-)/i.test(text);
}

function otherDatacenterOf(path: string, own: string): string | undefined {
  if (!/[?&](dc|datacenter)=/.test(path) || path.startsWith('/v1/agent/')) return undefined;
  const parts = queryParts(path.slice(path.indexOf('?') + 1));
  const named = parts.find(({ name, value }) => (name === 'dc' || name === 'datacenter') && value !== '');
  return named?.value === own ? undefined : named?.value;
}
