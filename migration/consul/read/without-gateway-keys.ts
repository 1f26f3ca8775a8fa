import { isGatewayKey } from '../rules/gateway-keys.ts';
import type { ConsulReader } from './consul-reader.ts';

/** A reader whose lists leave out what gateways that migrate keep at Consul for themselves. */
export function withoutGatewayKeys(reader: ConsulReader): ConsulReader {
  return {
    address: reader.address,
    keys: async (prefix, separator, options) => {
      const answer = await reader.keys(prefix, separator, options);
      if (answer.kind !== 'keys') return answer;
      return { ...answer, names: answer.names.filter((name) => !isGatewayKey(name)) };
    },
    list: async (prefix) => {
      const answer = await reader.list(prefix);
      if (answer.kind !== 'list') return answer;
      return { ...answer, entries: answer.entries.filter(({ key }) => !isGatewayKey(key)) };
    },
    get: reader.get,
    nodes: reader.nodes,
    node: reader.node,
    sessions: reader.sessions,
    self: reader.self,
    servers: reader.servers,
  };
}
