import type { Log } from '../../../src/io/host/logging.ts';
import { deletedTrees } from '../../../src/node/replica/large-commands.ts';
import type { RouteLimits } from '../../routes/context.ts';
import type { Route } from '../../routes/route.ts';
import { decodeTxn } from '../../routes/txn/decode.ts';
import type { ApiRequest } from '../../wire/http.ts';
import type { HttpResponse } from '../exchange.ts';
import type { RoutedRequest } from '../../routes/serve-locally.ts';

/**
 * Logs who has asked for a restore or for the deletion of a tree, also if Consul or another datacenter carries it out. A request
 * that is refused with 4xx has changed nothing. After a 5xx, or without a response, that is not known.
 */
export function logIfDestructive(
  log: Log,
  { request, route, context }: Omit<RoutedRequest, 'options'>,
  res: HttpResponse,
): void {
  const isRestore = request.method === 'PUT' && route.path.endsWith('/snapshot');
  const trees = treesOf(request, route, context.limits);
  if (!isRestore && trees.length === 0) return;
  const { caller, remoteAddress, query } = request;
  const who = {
    accessor: caller.accessorId || 'anonymous',
    from: remoteAddress,
    ...(query.has('dc') && { datacenter: query.get('dc') }),
  };
  const write = (): void => {
    const status = res.headersSent ? res.statusCode : 'unknown';
    if (status !== 'unknown' && status >= 400 && status < 500) return;
    if (isRestore) log.info({ ...who, status }, 'request to restore a snapshot');
    for (const prefix of trees) log.info({ prefix, ...who, status }, 'request to delete a tree of keys');
  };
  if (res.destroyed) write();
  else res.on('close', write);
}

function treesOf(
  { method, query, rest, body }: ApiRequest,
  route: Route,
  limits: RouteLimits,
): readonly string[] {
  if (route.path === '/v1/kv/') return method === 'DELETE' && query.has('recurse') ? [rest] : [];
  if (route.path !== '/v1/txn') return [];
  // Most transactions need not be decoded twice. JSON can also spell the verb with escapes.
  const text = Buffer.from(body.buffer, body.byteOffset, body.length);
  if (!text.includes('delete-tree') && !text.includes('\\u')) return [];
  const ops = decodeTxn(body, limits);
  return ops.ok ? deletedTrees({ kind: 'txn', ops: ops.value }) : [];
}
