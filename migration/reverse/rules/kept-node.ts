import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import type { NodeReading } from '../../consul/read/consul-reader.ts';
import { stringOf } from '../../consul/read/decode.ts';
import { gatewayHealthCheck } from '../../consul/rules/gateway-nodes.ts';
import { isFleetReading, nameTakenText } from './own-name.ts';
import type { WantedNode } from './wanted-nodes.ts';

// The node of a host that was swapped with -keep-node is a member of Consul, and others can have its name or take it over. So it is
// read before every write, and no gateway creates it. Only force-leave removes it.
//
// `grapevine-health` marks the node as the light agent's. Consul's own agent removes that check when it is back, if its
// ACLs let it.

/** By this text a gateway tells its own verdict from that of Consul's leader. */
const deadOutput = 'The light agent is not live or unreachable';

/** Why the node at Consul, which exists, is not this host's. */
export function otherOwner({ node, hasOwnName }: WantedNode, found: NodeReading): string | undefined {
  if (hasOwnName) return isFleetReading(found) ? undefined : nameTakenText;
  const id = stringOf(found.node?.raw ?? {}, 'ID');
  if (id === '' ? !hasLostId(node, found) : id.toLowerCase() !== stringOf(node, 'ID').toLowerCase())
    return `Consul's node of this name has the ID ${JSON.stringify(id)}, and is another host's: rename one of them, or remove the one that is gone with force-leave`;
  return found.services.has('consul') ? "Consul's node of this name is a server: rename the host" : undefined;
}

/** A catalog registration without an ID removes the node's ID. Consul's agent would restore it with its next sync. */
function hasLostId(own: JsonObject, { node, checks }: NodeReading): boolean {
  const hasOwnAddress = stringOf(node?.raw ?? {}, 'Address') === stringOf(own, 'Address');
  return checks.has('serfHealth') && (checks.has(gatewayHealthCheck) || hasOwnAddress);
}

/**
 * Whether the node is a live member, and Consul's own agent was the last to write it. That also holds from a swap until its first
 * export. A placeholder that joins gets a node without tagged addresses, because only an agent's sync adds those.
 */
export function hasLiveAgent({ node, checks }: NodeReading): boolean {
  const addresses = node?.raw['TaggedAddresses'];
  return (
    checks.get('serfHealth')?.raw['Status'] === 'passing' &&
    !checks.has(gatewayHealthCheck) &&
    isJsonObject(addresses) &&
    Object.keys(addresses).length > 0
  );
}

/** Whether the node is a live member, and is still marked as a light agent's. */
export function isLiveAndMarked({ checks }: NodeReading): boolean {
  return checks.get('serfHealth')?.raw['Status'] === 'passing' && checks.has(gatewayHealthCheck);
}

/**
 * Whether an entry of `/v1/agent/members` is a live agent of an old Consul with ACLs. Consul 1.8 removes an unknown check with the
 * default token, which seldom may. A placeholder has `acls=0`. Consul 1.21 uses the agent token, and its clients have no such tag.
 */
export function isOldAgentWithAcls({ Status, Tags }: JsonObject): boolean {
  return Status === 1 && isJsonObject(Tags) && Tags['role'] === 'node' && (Tags['acls'] ?? '0') !== '0';
}

export interface KeptWrite {
  /** With `serfHealth`. Undefined: nothing may be written. */
  readonly wanted?: WantedNode;
  /** What an operator must know. */
  readonly problem?: string | undefined;
}

/** What to write to a node without the prefix that Consul shows as `found`. */
export function keptWrite(wanted: WantedNode, found: NodeReading): KeptWrite {
  const isAlive = wanted.kept?.isAlive === true;
  const problem = found.node === null ? undefined : otherOwner(wanted, found);
  if (problem !== undefined) return { problem };
  if (wanted.hasOwnName) return found.node === null ? { problem: 'its node cannot be created' } : { wanted };
  const member = found.checks.get('serfHealth')?.raw;
  const unjoined = "its placeholder is no live member of Consul: see the light agent's log";
  if (found.node === null || member === undefined) return isAlive ? { problem: unjoined } : {};
  // Consul's agent may be back. Otherwise the placeholder ends by itself, and Consul sees that.
  if (!isAlive && !found.checks.has(gatewayHealthCheck)) return {};

  const isFailed = member['Status'] === 'critical';
  const isOwnVerdict = member['Output'] === deadOutput;
  const {
    CreateIndex: _created,
    ModifyIndex: _modified,
    Interval: _interval,
    Timeout: _timeout,
    ...existing
  } = member;
  let serfHealth: JsonObject = existing;
  // Only this check ends the sessions that depend on the host.
  if (!isAlive && !isFailed) serfHealth = { ...existing, Status: 'critical', Output: deadOutput };
  if (isAlive && isOwnVerdict)
    serfHealth = { ...existing, Status: 'passing', Output: 'Agent alive and reachable' };
  return {
    wanted: {
      ...wanted,
      node: { ...wanted.node, NodeMeta: withConsulVersion(wanted.node['NodeMeta'], found.node.raw['Meta']) },
      checks: new Map([['serfHealth', serfHealth], ...wanted.checks]),
    },
    problem: isAlive && isFailed && !isOwnVerdict ? unjoined : undefined,
  };
}

/** The version stays that of the member, so the swap changes no template that shows a node's metadata. */
function withConsulVersion(
  own: JsonObject[string] | undefined,
  existing: JsonObject[string] | undefined,
): JsonObject {
  const { 'consul-version': _, ...meta } = isJsonObject(own) ? own : {};
  const version = isJsonObject(existing) ? existing['consul-version'] : undefined;
  return version === undefined ? meta : { ...meta, 'consul-version': version };
}
