/**
 * The kinds of *priority requests*: those whose lateness is taken for a failure, so that it costs a lock or turns a check critical.
 * They never wait behind others.
 *
 * - `renewal`: of a session;
 * - `check`: the update of a TTL check;
 * - `probe`: asks whether a server is alive, or tells it that a host is;
 * - `monitor`: the read by which a client watches its lock or semaphore;
 * - `token`: the look-up of a token, for which any of the above may be waiting.
 */
export type Priority = 'renewal' | 'check' | 'probe' | 'monitor' | 'token';

const byPath: readonly (readonly [Priority, RegExp])[] = [
  ['renewal', /^\/v1\/session\/renew\//],
  ['check', /^\/v1\/agent\/check\/(pass|warn|fail|update)\//],
  ['probe', /^\/v1\/(status\/leader|grapevine\/(ready|agents\/(ready|attach|heartbeat)))/],
  ['monitor', /^\/v1\/session\/info\//],
  ['token', /^\/v1\/(acl\/(token\/self|policy\/|role\/)|grapevine\/agents\/rights)/],
];

/** `url`: a path with its query. */
export function priorityOf(method: string, url: string): Priority | undefined {
  if (url.startsWith('/v1/kv/')) return method === 'GET' && isMonitor(url) ? 'monitor' : undefined;
  const priority = byPath.find(([, pattern]) => pattern.test(url))?.[0];
  return priority === 'token' && method !== 'GET' ? undefined : priority;
}

/** Go's client reads its lock consistently. For a semaphore it waits on a prefix. */
function isMonitor(url: string): boolean {
  return /[?&]consistent\b/.test(url) && (!/[?&](recurse|keys)\b/.test(url) || /[?&]index=/.test(url));
}
