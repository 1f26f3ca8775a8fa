import { z } from 'zod';
import { unreachable } from '../../compat/proxy/replies.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { serveLocally, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { jsonType, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import { isFinished } from '../ports/is-over.ts';
import type { PartContext } from '../ports/parts.ts';
import type { Routed } from '../routing/routed-request.ts';
import type { Sides } from '../routing/sides.ts';

const autopilotPaths: ReadonlySet<string> = new Set([
  '/v1/operator/autopilot/health',
  '/v1/operator/autopilot/state',
]);

const healthSchema = z.looseObject({ Healthy: z.boolean(), FailureTolerance: z.number() });

/** Undefined: the request is not for autopilot's health, or only one side has servers. */
export function routeAutopilot(context: PartContext, asked: RoutedRequest, sides: Sides): Routed {
  const { proxy } = context;
  if (!autopilotPaths.has(asked.route.path) || proxy === undefined || isFinished(context)) return undefined;
  const own = sides.respond(asked, serveLocally(asked));
  return { kind: 'deferred', reply: worseHealth(asked.request, proxy, own, sides.consul.ownsAny) };
}

/**
 * Autopilot's health until `finish`. A script for rolling restarts stops the next server when this shows a tolerance, and that
 * stops both Consul and a gateway. So it shows the worse side.
 *
 * While Consul owns data, its errors stand, and gateways that are all healthy change nothing, even if they have no group.
 */
export async function worseHealth(
  request: ApiRequest,
  proxy: Pick<SourceProxy, 'passWhole'>,
  ownReply: Promise<Reply>,
  consulOwnsData: boolean,
): Promise<Reply> {
  const [consul, gateways] = await Promise.all([askConsul(request, proxy), ownReply]);
  const [ofConsul, ofGateways] = [healthOf(consul), healthOf(gateways)];
  if (consulOwnsData && (ofConsul === undefined || ofGateways?.Healthy !== false)) return consul;
  // Consul 1.8 has no `state`, and a token that Consul refuses proves nothing about its servers.
  if (ofGateways === undefined || (ofConsul === undefined && consul.status < 500)) return gateways;
  const Healthy = ofGateways.Healthy && ofConsul?.Healthy === true;
  const FailureTolerance = Math.min(ofGateways.FailureTolerance, ofConsul?.FailureTolerance ?? 0);
  const shown = { ...(ofConsul?.Healthy === false ? ofConsul : ofGateways), Healthy, FailureTolerance };
  const body = JSON.stringify(shown, undefined, request.query.has('pretty') ? 4 : 0);
  return { ...gateways, status: Healthy || request.path.endsWith('/state') ? 200 : 429, body };
}

async function askConsul(request: ApiRequest, proxy: Pick<SourceProxy, 'passWhole'>): Promise<Reply> {
  const answer = await proxy.passWhole({ ...upstreamRequest(request, Infinity), statusShowsHealth: true });
  if (answer.kind !== 'answer') return unreachable(answer.why);
  const contentType = answer.header('content-type') ?? jsonType;
  return { kind: 'reply', status: answer.status, body: answer.body, contentType, isForwarded: true };
}

function healthOf({ status, body }: Reply): z.infer<typeof healthSchema> | undefined {
  const text = Buffer.from(body).toString();
  const isResult = (status === 200 || status === 429) && text.startsWith('{');
  return isResult ? healthSchema.safeParse(JSON.parse(text)).data : undefined;
}
