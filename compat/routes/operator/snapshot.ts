import { Kind } from '../../../src/state/kinds.ts';
import { empty, failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { backendHeader } from '../../wire/query-meta.ts';
import { deferredReply } from '../deferred-reply.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { needsAclWrite } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';
import { allKeys } from '../../wire/read-scope.ts';
import { freshnessHeaders } from '../../wire/freshness.ts';
import { parseReadOptions } from '../../wire/read-options.ts';

/** GET /v1/snapshot — a tar.gz archive of a consistent copy of the state. */
function saveRoute(request: ApiRequest, context: RouteContext): RouteResult {
  // Checked here as well, because saving starts at once.
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  const options = parseReadOptions(request);
  if (!options.ok) return options.error;
  return {
    kind: 'download',
    contentType: 'application/x-gzip',
    // They are read once the archive is open, and so after the owners have confirmed.
    get headers() {
      const index = Math.max(1, ...Object.values(Kind).map((kind) => context.view.tableIndex(kind)));
      return {
        'X-Consul-Index': String(index),
        ...freshnessHeaders(context.freshness.unasked(allKeys)),
        ...backendHeader,
      };
    },
    open: context.snapshots
      .save(options.value.consistency)
      .then((saved) => ('kind' in saved ? failure(500, saved.message) : saved)),
  };
}

/** PUT /v1/snapshot — verifies an archive, then replaces the state of the datacenter with its content. */
function restoreRoute(request: ApiRequest, context: RouteContext): RouteResult {
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  return { kind: 'deferred', reply: restore(request, context) };
}

async function restore(request: ApiRequest, context: RouteContext): Promise<Reply> {
  const outcome = await context.snapshots.restore(request.stream ?? bytesOf(request.body));
  if (outcome.kind === 'refused') return failure(500, outcome.message);
  return outcome.notes.length === 0 ? empty : json({ Notes: outcome.notes });
}

async function* bytesOf(body: Uint8Array): AsyncGenerator<Uint8Array, void, undefined> {
  yield body;
}

const archives = {
  guard: needsAclWrite,
  // A save asks the owners itself, since it may do without some of them.
  reads: ({ query }) => (query.has('max_stale') ? allKeys : []),
  methods: { GET: saveRoute, PUT: restoreRoute },
  common: 'read',
  enterprise: 'ignored',
  streamsBody: true,
  state: 'differs',
} as const satisfies Partial<Route>;

export const snapshotRoutes: readonly Route[] = [
  {
    path: '/v1/snapshot',
    ...archives,
    note: "Consul's snapshots cannot be restored. It reaches Consul if that owns everything, as does a save at a swapped server. Otherwise it is refused while Consul owns a part. A restore may return `Notes`.",
  },
  {
    path: '/v1/grapevine/snapshot',
    family: 'own',
    ...archives,
    note: "Grapevine's own, not Consul's: always a snapshot of what the gateways hold, also during a migration.",
  },
];
