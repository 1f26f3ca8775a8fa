import { getAcl } from '../acl/values.ts';
import type { Command, CommandOutcome } from '../command.ts';
import { isReadOnly } from '../kv/txn.ts';
import { refused } from '../refusal.ts';
import type { ReadView } from '../store.ts';
import { externalNodes, type Zones } from '../zones/zones.ts';
import { isInCopy } from './in-copy.ts';
import { feedText, followInTree, followOfAcls, followOfKey, followsOf, type Follow } from './settings.ts';

// A copy has one writer, the follower. This keeps all other commands out of it.

/** The outcome of a command that would change a copy; undefined for all others. */
export function copyRefusal(view: ReadView, zones: Zones, command: Command): CommandOutcome | undefined {
  if (followsOf(view).length === 0) return undefined;
  if (command.kind === 'txn') {
    for (const [opIndex, op] of command.ops.entries()) {
      if (op.kind !== 'kv' || isReadOnly({ kind: 'txn', ops: [op] })) continue;
      const follow = (op.verb === 'delete-tree' ? followInTree : followOfKey)(view, op.key);
      if (follow !== undefined)
        return { kind: 'txn', results: [], errors: [{ opIndex, what: text(follow) }] };
    }
    return undefined;
  }
  if (command.kind === 'zone-delegate' || command.kind === 'zone-place') {
    const { prefix, toNodeId } = command;
    const isFree = prefix === '' || prefix === externalNodes || toNodeId === zones.get('')?.value.ownerId;
    const follow = isFree ? undefined : followInTree(view, prefix);
    return follow && refused(`${isCopyText(follow)}, which must stay with the owner of the root zone`, 409);
  }
  const follow = changedCopy(view, command);
  return follow && refused(text(follow), 409);
}

function changedCopy(view: ReadView, command: Command): Follow | undefined {
  const aclsIf = (isGlobal: boolean): Follow | undefined => (isGlobal ? followOfAcls(view) : undefined);
  switch (command.kind) {
    case 'kv-put':
    case 'kv-delete':
      return followOfKey(view, command.key);
    case 'kv-delete-tree':
      return followInTree(view, command.prefix);
    case 'acl-policy-put':
    case 'acl-role-put':
    case 'acl-bootstrap':
      return followOfAcls(view);
    case 'acl-token-put':
      return aclsIf(!command.token.local);
    case 'acl-auth-method-put':
      return aclsIf(command.method.tokenLocality === 'global');
    case 'acl-delete': {
      const row = getAcl(view, command.table, command.id)?.row;
      return aclsIf(row !== undefined && isInCopy(view, row));
    }
    case 'acl-take-over': {
      const { policies, roles, tokens } = command;
      return aclsIf(policies.length + roles.length > 0 || tokens.some(({ local }) => !local));
    }
    default:
      return undefined;
  }
}

function isCopyText({ home, feed }: Follow): string {
  return `${feedText(feed)} are a read-only copy from datacenter ${home}`;
}

function text(follow: Follow): string {
  return `${isCopyText(follow)}: write there, with ?dc=${follow.home}`;
}
