import type { AgentOutcome } from '../../agent/agent-port.ts';
import { compileFilter, type FilterShape, type RowFilter } from '../../filter/filter.ts';
import {
  empty,
  failure,
  type ApiRequest,
  type DeferredReply,
  type Reply,
  type RouteResult,
} from '../../wire/http.ts';
import { parseGoBool } from '../../wire/go-numbers.ts';
import { enterpriseRefusal } from '../../wire/read-options.ts';
import type { AgentHandler } from '../route.ts';

/**
 * A handler for the agent's endpoints, which concern this gateway only. Of Consul's common parameters the Enterprise
 * ones are refused, and `dc` and `index` are ignored.
 */
export function ofThisAgent(handler: AgentHandler): AgentHandler {
  return (request, context) => enterpriseRefusal(request) ?? handler(request, context);
}

/** The reply to a change of the agent: an empty 200 once it is durable. */
export function outcomeReply(outcome: AgentOutcome): Reply {
  return outcome.kind === 'done' ? empty : failure(outcome.status, outcome.message);
}

export function laterOutcome(outcome: Promise<AgentOutcome>): DeferredReply {
  return { kind: 'deferred', reply: outcome.then(outcomeReply) };
}

/** Compiles `?filter=`. Returns a reply if it is invalid. */
export function filterOf(request: ApiRequest, shape: FilterShape): RowFilter | Reply {
  const compiled = compileFilter(request.query.get('filter'), shape);
  return compiled.ok ? compiled.value : failure(compiled.error.status, compiled.error.text);
}

/** Parses `?enable=` of the maintenance endpoints. Returns a reply if it is invalid. */
export function maintenanceSwitch(request: ApiRequest): boolean | Reply {
  if (!request.query.has('enable')) return failure(400, 'Missing value for enable');
  const raw = request.query.get('enable');
  return parseGoBool(raw) ?? failure(400, `Invalid value for enable: ${JSON.stringify(raw)}`);
}

export function isReply(value: unknown): value is RouteResult {
  return typeof value === 'object' && value !== null && 'kind' in value;
}
