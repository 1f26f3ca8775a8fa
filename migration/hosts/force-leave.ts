import { forwardedFailure, unreachable } from '../../compat/proxy/replies.ts';
import { upstreamRequest } from '../../compat/proxy/upstream-request.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { empty, type Reply } from '../../compat/wire/http.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { describeAnswer } from '../reverse/catalog/source-entries.ts';
import { hasLiveAgent, otherOwner } from '../reverse/rules/kept-node.ts';
import { lightAgentNode } from '../reverse/rules/wanted-nodes.ts';

/**
 * `force-leave` of a host, for a caller with the permission. A Consul agent and a placeholder are members of Consul, so they must
 * leave Consul's pool: replication would bring their node back. The gateways drop a light agent and its secret also if Consul fails.
 */
export async function forceLeave(context: ConsulContext, asked: RoutedRequest): Promise<Reply> {
  const atConsul = await leaveConsul(context, asked).catch((error: unknown) => unreachable(errorText(error)));
  const removing = asked.context.lightAgents?.forceLeave(asked.request.rest);
  await removing;
  return removing !== undefined && isNoMember(atConsul) ? empty : atConsul;
}

const isNoMember = ({ body }: Reply): boolean => String(body).includes('No node found');

async function leaveConsul(
  { gateway, proxy, consul }: ConsulContext,
  { request }: RoutedRequest,
): Promise<Reply> {
  const host = lightAgentNode(gateway.view, request.rest);
  if (host !== undefined) {
    if (host.kept?.isAlive !== false) return empty;
    const found = await consul.forClient.reader.node(host.name);
    if (hasLiveAgent(found) || (found.node !== null && otherOwner(host, found) !== undefined)) return empty;
  }
  const answer = await proxy.passWhole(upstreamRequest(request, Infinity));
  if (answer.kind !== 'answer') return unreachable(answer.why);
  const reply = answer.status === 200 ? empty : forwardedFailure(answer.status, answer.body.toString());
  if (host === undefined || (reply !== empty && !isNoMember(reply))) return reply;
  // Consul's leader removes the node only a moment later, and not at all while the placeholder outlives its light agent.
  const body = JSON.stringify({ Node: host.name });
  const removal = await consul.forClient.ask({ method: 'PUT', path: '/v1/catalog/deregister', body });
  return removal.kind === 'answer' && removal.status === 200
    ? empty
    : forwardedFailure(500, describeAnswer(removal));
}
