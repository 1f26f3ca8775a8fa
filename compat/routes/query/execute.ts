import { renderDefinition } from '../../prepared-query/definition.ts';
import type { Executed } from '../../prepared-query/execution.ts';
import { lookUp } from '../../prepared-query/lookup.ts';
import { indentJson } from '../../wire/go-indent.ts';
import { renderJson, renderJsonString } from '../../wire/go-json.ts';
import { failure, jsonType, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { backendHeader, queryMetaFields, unansweredHeaders } from '../../wire/query-meta.ts';
import { askingNode } from '../asking-node.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { deferredReply } from '../deferred-reply.ts';
import { isListed, shownTo } from './permissions.ts';
import { Visible } from '../../acl/permissions.ts';
import { freshnessHeaders, type Fresh } from '../../wire/freshness.ts';

const notFound = refusedRead(404, 'Query not found');

/** GET /v1/query/:id-or-name/execute */
export function executeRoute(
  request: ApiRequest,
  context: RouteContext,
  idOrName: string,
  fresh: Fresh,
): RouteResult {
  // What is found in this datacenter would not be sent.
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  const problem = parameterProblem(request);
  if (problem !== undefined) return problem;
  const { query, caller, token } = request;
  const execute = (): Executed | Promise<Executed> =>
    context.preparedQueries.execute({
      idOrName,
      caller,
      token,
      consistency: fresh.asked,
      near: query.get('near'),
      agentNode: askingNode(request, context),
      translateWanAddrs: context.translateWanAddrs,
      clientIp: clientIpOf(request),
      limit: Number(query.get('limit')),
    });
  const answer = async (): Promise<Reply> => {
    const reply = executedReply(await execute(), request, fresh);
    // No result is kept.
    return query.has('cached') ? { ...reply, headers: { ...reply.headers, 'X-Cache': 'MISS' } } : reply;
  };
  return { kind: 'deferred', reply: answer() };
}

function executedReply(executed: Executed, request: ApiRequest, fresh: Fresh): Reply {
  if (executed.kind === 'unknown') return notFound;
  if (executed.kind === 'failed') return refusedRead(executed.status, executed.message);
  const { query, instances, datacenter, failovers } = executed;
  const nodes = instances.map((instance) => instance.json()).join(',');
  const body =
    `{"Service":${renderJsonString(query.service.service)},"Nodes":[${nodes}],` +
    `"DNS":${renderJson({ TTL: query.dnsTtl })},"Datacenter":${renderJsonString(datacenter)},` +
    `"PeerName":"","Failovers":${failovers}`;
  return withFreshness(body, request, fresh, executed.isFiltered);
}

/** GET /v1/query/:id-or-name/explain — the query that a name leads to, with its template rendered. */
export function explainRoute(
  request: ApiRequest,
  context: RouteContext,
  idOrName: string,
  fresh: Fresh,
): RouteResult {
  if (isOtherDatacenter(request, context)) return deferredReply(noPathToDatacenter);
  const problem = parameterProblem(request);
  if (problem !== undefined) return problem;
  const { caller } = request;
  const answer = (): Reply => {
    const found = lookUp(context.view, idOrName);
    if (found.kind === 'unknown') return notFound;
    if (found.kind === 'failed') return refusedRead(500, found.message);
    const { query, row } = found;
    if (!isListed(new Visible(caller), caller, query)) return refusedRead(403, 'Permission denied');
    return withFreshness(
      `{"Query":${renderDefinition(shownTo(caller, query), row, 'answer')}`,
      request,
      fresh,
    );
  };
  return deferredReply(answer());
}

function parameterProblem({ query }: ApiRequest): RouteResult | undefined {
  const limit = query.get('limit');
  if (!/^([+-]?\d{1,15})?$/.test(limit)) {
    const why = `strconv.Atoi: parsing ${JSON.stringify(limit)}: invalid syntax`;
    return deferredReply(failure(500, `Bad limit: ${why}`));
  }
  if (!query.has('connect') || query.get('connect') === 'false') return undefined;
  return deferredReply(failure(501, 'connect needs the service mesh, which gateways do not have'));
}

/** The address that the client has, also behind a proxy. */
function clientIpOf(request: ApiRequest): string {
  const forwarded = request.header('x-forwarded-for')?.split(',', 1)[0]?.trim() ?? '';
  return (forwarded || request.remoteAddress).replace(/^::ffff:/, '');
}

function refusedRead(status: number, message: string): Reply {
  return { ...failure(status, message), headers: unansweredHeaders };
}

/** Ends a body with how fresh it is, and says the same in headers. `body` lacks its last bracket. */
function withFreshness(body: string, { query }: ApiRequest, fresh: Fresh, isFiltered = false): Reply {
  const { knownLeader, lastContactMs, level } = fresh;
  const meta = { index: 1, lastContactMs, knownLeader, consistency: level, isFiltered };
  const whole = `${body},${queryMetaFields(meta)}}`;
  return {
    kind: 'reply',
    status: 200,
    body: query.has('pretty') ? indentJson(whole) : whole,
    contentType: jsonType,
    headers: {
      'X-Consul-Index': '1',
      ...freshnessHeaders(fresh),
      'X-Consul-Effective-Consistency': level,
      ...backendHeader,
      ...(isFiltered ? { 'X-Consul-Results-Filtered-By-ACLs': 'true' } : {}),
    },
  };
}
