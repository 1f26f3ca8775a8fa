import { ok } from '../../../src/kernel/result.ts';
import type { CommandOutcome } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import {
  allPreparedQueries,
  getPreparedQuery,
  preparedQueryValue,
} from '../../../src/state/catalog/prepared-queries.ts';
import { canonicalSessionId, uuidProblem } from '../../../src/state/sessions/id.ts';
import { topic } from '../../../src/state/topics.ts';
import { decodeDefinition, definitionProblem, renderDefinition } from '../../prepared-query/definition.ts';
import { refuseForeign } from '../../wire/catalog-decode.ts';
import { GoFields } from '../../wire/go-json.ts';
import { empty, failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import { jsonAnswer } from '../catalog/selection.ts';
import { decodeBody, undecodable } from '../catalog/write.ts';
import type { RouteContext } from '../context.ts';
import { deferredReply, failedRead } from '../deferred-reply.ts';
import { executeRoute, explainRoute } from './execute.ts';
import { isListed, queryRefusal, shownTo } from './permissions.ts';
import { Visible } from '../../acl/permissions.ts';
import type { Handler, Route } from '../route.ts';
import { wholeCatalog } from '../../wire/read-scope.ts';

const notFound = failure(404, 'Query not found');

function listRoute({ query, caller }: ApiRequest): RouteResult {
  const pretty = query.has('pretty');
  return {
    kind: 'read',
    key: `prepared-queries:${caller.shares}:${pretty}`,
    effectiveConsistency: true,
    evaluate: (view, dependencies) => {
      dependencies.add(topic.preparedQueries);
      const visible = new Visible(caller);
      const shown = allPreparedQueries(view).flatMap((row) => {
        const value = preparedQueryValue(row);
        return isListed(visible, caller, value)
          ? [renderDefinition(shownTo(caller, value), row, 'answer')]
          : [];
      });
      const answer = jsonAnswer(`[${shown.join(',')}]`, pretty, view.tableIndex(Kind.preparedQuery));
      return { ...answer, ...visible.headers };
    },
  };
}

function getRoute({ rest: id, query, caller }: ApiRequest, { view: now }: RouteContext): RouteResult {
  const problem = uuidProblem(id);
  if (problem !== undefined) return failedRead(500, `failed prepared query lookup: index error: ${problem}`);
  const row = getPreparedQuery(now, id);
  if (row === undefined) return failedRead(404, 'Query not found');
  if (queryRefusal(caller, preparedQueryValue(row), 'read') !== undefined)
    return failedRead(403, 'Permission denied');
  const pretty = query.has('pretty');
  return {
    kind: 'read',
    key: `prepared-query:${caller.shares}:${pretty}:${row.key}`,
    effectiveConsistency: true,
    evaluate: (view, dependencies) => {
      dependencies.add(topic.preparedQueries);
      const found = getPreparedQuery(view, id);
      const index = view.tableIndex(Kind.preparedQuery);
      if (found === undefined) {
        return { status: 404, body: notFound.body, contentType: notFound.contentType, index };
      }
      const shown = renderDefinition(shownTo(caller, preparedQueryValue(found)), found, 'answer');
      return jsonAnswer(`[${shown}]`, pretty, index);
    },
  };
}

function refuseForeignService(body: GoFields): void {
  const service = body.object('ServiceQuery', 'Service');
  if (service !== undefined) refuseForeign(service);
  if (service?.problem !== undefined) body.fail(service.problem);
}

function createRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const body = decodeBody(request, 'structs.PreparedQuery');
  if (!body.ok) return body.error;
  const id = context.newId();
  const query = decodeDefinition(body.value, id);
  refuseForeignService(body.value);
  const given = body.value.string('ID');
  if (body.value.problem !== undefined) return undecodable(body.value.problem);
  if (given !== '') return deferredReply(failure(500, 'ID must be empty when creating a new prepared query'));
  const refusal = queryRefusal(request.caller, query, 'write');
  if (refusal !== undefined) return deferredReply(refusal);
  const problem = definitionProblem(query);
  if (problem !== undefined) return deferredReply(failure(500, problem));
  return {
    kind: 'write',
    command: { kind: 'prepared-query-put', query, isNew: true },
    reply: (outcome) => done(outcome, json({ ID: id }, request.query.has('pretty'))),
  };
}

function updateRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const { rest, caller } = request;
  // Consul takes an update without a body for one with empty fields.
  const type = 'structs.PreparedQuery';
  const body = request.body.length === 0 ? ok(new GoFields(null, type)) : decodeBody(request, type);
  if (!body.ok) return body.error;
  const query = decodeDefinition(body.value, canonicalSessionId(rest));
  refuseForeignService(body.value);
  if (body.value.problem !== undefined) return undecodable(body.value.problem);
  const refusal = queryRefusal(caller, query, 'write') ?? storedQueryRefusal(request, context);
  if (refusal !== undefined) return deferredReply(refusal);
  const problem = definitionProblem(query);
  if (problem !== undefined) {
    const isKnown = getPreparedQuery(context.view, rest) !== undefined;
    return deferredReply(
      failure(500, isKnown ? problem : `Cannot modify non-existent prepared query: '${rest}'`),
    );
  }
  return {
    kind: 'write',
    command: { kind: 'prepared-query-put', query, isNew: false },
    reply: (outcome) => done(outcome, empty),
  };
}

function deleteRoute(request: ApiRequest, context: RouteContext): RouteResult {
  const refusal = storedQueryRefusal(request, context);
  if (refusal !== undefined) return deferredReply(refusal);
  return {
    kind: 'write',
    command: { kind: 'prepared-query-delete', id: request.rest },
    reply: (outcome) => done(outcome, empty),
  };
}

/** Why the caller may not change the query of this id, as far as this gateway knows. */
function storedQueryRefusal({ rest: id, caller }: ApiRequest, { view }: RouteContext): Reply | undefined {
  const problem = uuidProblem(id);
  if (problem !== undefined) {
    const why = `failed prepared query lookup: index error: ${problem}`;
    return failure(500, `Prepared Query lookup failed: ${why}`);
  }
  const row = getPreparedQuery(view, id);
  return queryRefusal(caller, row && preparedQueryValue(row), 'write');
}

function done(outcome: CommandOutcome, reply: Reply): Reply {
  return outcome.kind === 'refused' || outcome.kind === 'not-owned' ? refusalReply(outcome) : reply;
}

/** Routes `ID`, `NAME/execute` and `NAME/explain`. The last two can only be read. */
function specific(handler: Handler): Handler {
  return (request, context, fresh = context.freshness.unasked(wholeCatalog)) => {
    const [, idOrName = '', action] = /^(.*)\/(execute|explain)$/s.exec(request.rest) ?? [];
    if (action === undefined) return handler(request, context);
    if (request.method !== 'GET') {
      return { ...failure(405, `method ${request.method} not allowed`), headers: { Allow: 'GET' } };
    }
    return (action === 'execute' ? executeRoute : explainRoute)(request, context, idOrName, fresh);
  };
}

export const preparedQueryRoutes: readonly Route[] = [
  {
    path: '/v1/query',
    methods: { GET: listRoute, POST: createRoute },
    common: 'read',
    state: 'differs',
    note: 'A query cannot use the service mesh or a peer: POST refuses it and says so.',
  },
  {
    path: '/v1/query/',
    methods: { GET: specific(getRoute), PUT: specific(updateRoute), DELETE: specific(deleteRoute) },
    common: 'read',
    state: 'differs',
    note: 'With `/execute` and `/explain`. `?connect` is refused, as there is no service mesh.',
  },
];
