import { Kind } from '../../../src/state/kinds.ts';
import { autopilotDefaults, autopilotDifferences } from '../../wire/autopilot.ts';
import { isJsonObject } from '../../wire/go-json.ts';
import { failure, json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import type { RouteContext } from '../context.ts';

// Autopilot's settings are those of this gateway's files. Infrastructure code reads them at each run, and may write them back.

const indexOf = ({ view }: RouteContext): number => view.get(Kind.zone, '')?.createIndex ?? 1;

export function showAutopilot({ query }: ApiRequest, context: RouteContext): RouteResult {
  const index = indexOf(context);
  const shown = {
    ...(context.gateway.autopilot ?? autopilotDefaults),
    CreateIndex: index,
    ModifyIndex: index,
  };
  return { kind: 'deferred', reply: Promise.resolve(json(shown, query.has('pretty'))) };
}

/** Consul stores Go's zero value for a field that a PUT leaves out. */
const leftOut = {
  ...autopilotDefaults,
  CleanupDeadServers: false,
  LastContactThreshold: '0s',
  MaxTrailingLogs: 0,
  ServerStabilizationTime: '0s',
};

/** Succeeds only if it changes nothing. */
export function setAutopilot({ query, body }: ApiRequest, context: RouteContext): RouteResult {
  const given = decodeJsonBody(body);
  if (!given.ok || !isJsonObject(given.value))
    return failure(400, 'Error parsing autopilot config: the body must be a JSON object');
  if (query.has('cas') && query.get('cas') !== String(indexOf(context))) return json(false, false);
  const changes = autopilotDifferences(
    { ...leftOut, ...given.value },
    context.gateway.autopilot ?? autopilotDefaults,
  );
  if (changes.length === 0) return json(true, false);
  return failure(
    501,
    `Autopilot cannot be configured through the API: set autopilot { ${changes.join(', ')} } in the servers' configuration files`,
  );
}
