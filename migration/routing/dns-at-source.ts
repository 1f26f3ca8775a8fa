import { forwardedToken } from '../../compat/proxy/upstream-request.ts';
import { renderNode } from '../../compat/wire/catalog-json.ts';
import { jsonType, type Reply } from '../../compat/wire/http.ts';
import { getNode, nodeValue } from '../../src/state/catalog/catalog.ts';
import type { PartContext } from '../ports/parts.ts';
import type { SourceAsker } from '../consul/proxy/source-proxy.ts';
import { ownNodes } from '../consul/rules/gateway-nodes.ts';

/**
 * Reads Consul's catalog for DNS. The node of a gateway or light agent, which Consul knows by another name, is read from this gateway's
 * replica.
 */
export async function askSourceForDns(
  context: PartContext,
  source: SourceAsker,
  path: string,
  clientIp?: string,
): Promise<Reply> {
  const token = forwardedToken(context.settings.acl.dnsToken);
  const [, name] = /^\/v1\/catalog\/node\/([^?]+)/.exec(path) ?? [];
  const own = name === undefined ? undefined : await ownNode(context, decodeURIComponent(name), token);
  if (own !== undefined)
    return { kind: 'reply', status: 200, body: `{"Node":${own}}`, contentType: jsonType };
  const answer = await source.ask({
    method: 'GET',
    path,
    token,
    ...(clientIp !== undefined && { clientIp }),
  });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  return { kind: 'reply', status: answer.status, body: answer.body.toString(), contentType: jsonType };
}

/** As JSON. Undefined: it is no such node, or the token may not read it. */
async function ownNode(
  { gateway, callerOf }: PartContext,
  name: string,
  token: string,
): Promise<string | undefined> {
  const row = ownNodes(gateway).has(name.toLowerCase()) ? getNode(gateway.view, name) : undefined;
  if (row === undefined) return undefined;
  const node = nodeValue(row);
  const caller = await callerOf(token);
  const isDenied = caller.refusal !== undefined || !caller.permissions.allows('node', node.node, 'read');
  return isDenied ? undefined : renderNode(node, gateway.datacenter, row);
}
