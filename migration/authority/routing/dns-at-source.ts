import { renderNode } from '../../../compat/wire/catalog-json.ts';
import { jsonType, type Reply } from '../../../compat/wire/http.ts';
import { attachedNodes } from '../../../src/state/catalog/attached-nodes.ts';
import { getNode, nodeValue } from '../../../src/state/catalog/catalog.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { SourceAsker } from '../../source/proxy/source-proxy.ts';

/** Reads Consul's catalog for DNS. The list of nodes also has those of gateways and light agents, under their own names. */
export async function askSourceForDns(
  context: PartContext,
  source: SourceAsker,
  path: string,
  clientIp?: string,
): Promise<Reply> {
  const token = context.settings.acl.dnsToken;
  const answer = await source.ask({
    method: 'GET',
    path,
    token,
    ...(clientIp !== undefined && { clientIp }),
  });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  const text = answer.body.toString();
  const hasNodes = answer.status === 200 && path.startsWith('/v1/catalog/nodes');
  const entries = hasNodes
    ? [...(await ownNodeEntries(context, token)), text.trim().slice(1, -1).trim()]
    : [];
  const body = hasNodes ? `[${entries.filter((each) => each !== '').join(',')}]` : text;
  return { kind: 'reply', status: answer.status, body, contentType: jsonType };
}

async function ownNodeEntries({ gateway, callerOf }: PartContext, token: string): Promise<readonly string[]> {
  const caller = await callerOf?.(token);
  const { view, datacenter } = gateway;
  if (caller?.refusal !== undefined) return [];
  return [
    ...gateway.gateways().map(({ nodeName }) => nodeName),
    ...[...attachedNodes(view)].map(({ node }) => node.node),
  ].flatMap((name) => {
    const row = caller?.rights.allows('node', name, 'read') === false ? undefined : getNode(view, name);
    return row === undefined ? [] : [renderNode(nodeValue(row), datacenter, row)];
  });
}
