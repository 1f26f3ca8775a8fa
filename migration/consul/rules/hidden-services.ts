import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { gatewayNodeMeta } from './gateway-names.ts';

// A gateway's node is its own, so nothing is copied of a node that has the same name at Consul. Both take the host's name by default.

/** The ids of the services that a gateway of this node's name hides. `node`: Consul's response to `/v1/catalog/node/NAME`. */
export function hiddenServiceIds(node: JsonObject | null): readonly string[] {
  const { Node, Services } = node ?? {};
  const isFleets = isJsonObject(Node) && isJsonObject(Node['Meta']) && gatewayNodeMeta in Node['Meta'];
  return isFleets || !isJsonObject(Services) ? [] : Object.keys(Services).filter((id) => id !== 'consul');
}
