import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import type { NodeReading } from '../../consul/read/consul-reader.ts';
import { gatewayHealthCheck } from '../../consul/rules/gateway-nodes.ts';
import { stringOf } from '../../consul/read/decode.ts';
import { gatewayNodeMeta } from '../../consul/rules/gateway-names.ts';

// A new host, which never had Consul's agent, has an external node of its own name at Consul. A Consul agent that joins later can
// take that name. So the node is created only where Consul has none, and is read before every write.

/** Whether a gateway has registered this node of Consul, and no Consul agent has taken it since: that gives it an ID. */
export function isFleetNode(node: JsonObject): boolean {
  const meta = node['Meta'];
  return isJsonObject(meta) && typeof meta[gatewayNodeMeta] === 'string' && stringOf(node, 'ID') === '';
}

/** The same for a node with its checks. A client's registration replaces the metadata, and then `grapevine-health` tells. */
export function isFleetReading({ node, checks }: NodeReading): boolean {
  if (node === null || stringOf(node.raw, 'ID') !== '' || checks.has('serfHealth')) return false;
  return isFleetNode(node.raw) || checks.has(gatewayHealthCheck);
}

export const nameTakenText =
  "Consul's node of this name is another host's: rename one of them, or remove the one that is gone";

/** The transaction that creates a node. Consul refuses it if it has a node of that name. */
export function nodeCreation(name: string, address: string): string {
  const Meta = { 'external-node': 'true', [gatewayNodeMeta]: name };
  return JSON.stringify([
    { Node: { Verb: 'cas', Node: { Node: name, Address: address, Meta, ModifyIndex: 0 } } },
  ]);
}

/** The transaction that removes a node, unless it has changed since this index. */
export function nodeRemoval(name: string, modifyIndex: number): string {
  return JSON.stringify([{ Node: { Verb: 'delete-cas', Node: { Node: name, ModifyIndex: modifyIndex } } }]);
}
