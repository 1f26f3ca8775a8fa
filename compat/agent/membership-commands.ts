import { bytesEqual } from '../../src/kernel/codec.ts';
import { getNode, nodeValue, type CatalogCommand } from '../../src/state/catalog/catalog.ts';
import { isAttachedNode } from '../../src/state/catalog/attached-nodes.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView } from '../../src/state/store.ts';
import { catalogKey, keySeparator } from '../../src/state/catalog/key.ts';
import { isWrittenOverGateway } from '../../src/state/catalog/own-node-version.ts';
import { encodeValue, type CheckValue } from '../../src/state/values.ts';
import { isLive } from '../fleet/member-status.ts';
import type { MemberView } from '../fleet/fleet-port.ts';
import { deregisterCommand } from './catalog-diff.ts';
import { aliveHealth, deadHealth } from './own-catalog-entries.ts';

export interface MembershipView {
  /** Node id of this gateway, whose own node is handled by its agent. */
  readonly selfId: string;
  /** All members of the LAN pool. */
  readonly members: readonly MemberView[];
  /** Node ids of members that were removed since this process started, by lower-case name. */
  readonly departed: ReadonlyMap<string, string>;
  /** Whether this gateway owns the zone of external nodes and so removes the nodes of gateways that are gone. */
  readonly ownsCatalog: boolean;
}

/**
 * The commands that make the local serfHealth of every gateway's node equal to what membership knows, and that
 * deregister the nodes of gateways which left or were removed. Nodes that are not in the catalog are skipped: a
 * member's registration may arrive after the member.
 *
 * The node of a gateway that left is critical until it has been deregistered. Without a check, its services would
 * count as passing.
 */
export function membershipCommands(view: ReadView, seen: MembershipView): readonly CatalogCommand[] {
  const { selfId, members, departed, ownsCatalog } = seen;
  const byName = new Map(members.map((member) => [member.facts.name.toLowerCase(), member]));
  const commands: CatalogCommand[] = [];
  for (const name of new Set([...byName.keys(), ...departed.keys(), ...judgedNodes(view)])) {
    const member = byName.get(name);
    if (member?.facts.id === selfId) continue;
    const row = getNode(view, name);
    if (row === undefined) {
      commands.push(...healthCommands(view, name, undefined));
      continue;
    }
    const { node, id } = nodeValue(row);
    const memberId = member?.facts.id ?? departed.get(name);
    const isItsNode = memberId !== undefined && memberId.toLowerCase() === id.toLowerCase();
    if (member !== undefined && isLive(member)) {
      commands.push(...healthCommands(view, node, aliveHealth(node)));
    } else if (isAttachedNode(view, node)) {
      // A light agent has the name now. A critical serfHealth is there because its gateway has failed, and stays.
      if (healthCommands(view, node, aliveHealth(node)).length === 0)
        commands.push(...healthCommands(view, node, undefined));
    } else if (ownsCatalog && isItsNode && isGone(member)) {
      // The owner of the zone may deregister the node only after it has become critical.
      commands.push(...healthCommands(view, node, deadHealth(node)), deregisterCommand(node, '', ''));
    } else if (isItsNode || (memberId === undefined && !isWrittenOverGateway(row))) {
      commands.push(...healthCommands(view, node, deadHealth(node)));
    } else {
      // The name now belongs to another node. A gateway that was away has never seen the old node's removal.
      commands.push(...healthCommands(view, node, undefined));
    }
  }
  return commands;
}

function isGone(member: MemberView | undefined): boolean {
  return member === undefined || member.state === 'left';
}

/** Lower-case names of all nodes with a serfHealth from membership. */
function judgedNodes(view: ReadView): readonly string[] {
  const names: string[] = [];
  for (const { key, value } of view.live(Kind.memberHealth)) {
    if (value !== null) names.push(key.split(keySeparator, 1)[0] as string);
  }
  return names;
}

function healthCommands(
  view: ReadView,
  node: string,
  check: CheckValue | undefined,
): readonly CatalogCommand[] {
  const existing = view.get(Kind.memberHealth, catalogKey(node, 'serfHealth'))?.value ?? undefined;
  const same =
    check === undefined
      ? existing === undefined
      : existing !== undefined && bytesEqual(existing, encodeValue(check));
  return same ? [] : [{ kind: 'member-health', node, check }];
}
