import type { NodeValue } from '../../src/state/values.ts';
import type { MemberInfo } from './agent-port.ts';
import { consulVersion } from './own-catalog-entries.ts';

/** A light agent as a member, with the tags of a Consul client. It has no gossip port. */
export function lightMember(
  node: Pick<NodeValue, 'node' | 'id' | 'address'>,
  dc: string,
  isAlive: boolean,
): MemberInfo {
  const build = `${consulVersion}:grapevine`;
  const tags = { build, dc, id: node.id, role: 'node', segment: '', vsn: '2', vsn_max: '3', vsn_min: '2' };
  return { name: node.node, address: node.address, port: 0, tags, status: isAlive ? 1 : 4 };
}
