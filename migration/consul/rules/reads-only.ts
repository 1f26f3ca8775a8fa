import { isJsonObject, parseJson } from '../../../compat/wire/go-json.ts';

/** Why a read-only connection refuses a request. It begins as Consul's 403 does, which every caller understands. */
export const readOnlyRefusal = 'Permission denied: this connection to Consul is read-only';

/** The operations on keys for which Consul writes nothing to its log. */
const readingVerbs: ReadonlySet<unknown> = new Set([
  'get',
  'get-tree',
  'check-index',
  'check-session',
  'check-not-exists',
]);

/** Whether a request certainly changes nothing at Consul. */
export function changesNothing(request: {
  readonly method: string;
  readonly path: string;
  readonly body?: Uint8Array | string;
}): boolean {
  const [path] = request.path.split('?');
  if (request.method === 'GET' || path === '/v1/internal/acl/authorize') return true;
  if (path !== '/v1/txn' || typeof request.body !== 'string') return false;
  const operations = parseJson(request.body);
  return (
    operations.ok &&
    Array.isArray(operations.value) &&
    operations.value.every((operation) => {
      const { KV: key = null, ...others } = isJsonObject(operation) ? operation : {};
      return Object.keys(others).length === 0 && isJsonObject(key) && readingVerbs.has(key['Verb']);
    })
  );
}
