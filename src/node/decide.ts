import { unreachable } from '../kernel/assert.ts';
import { atOnce, type Steps } from '../kernel/steps.ts';
import { applyAclCommand } from '../state/acl/commands.ts';
import { applyAttachedNode } from '../state/catalog/attached-nodes.ts';
import { applyCatalog } from '../state/catalog/catalog.ts';
import { collectTombstones } from '../state/collect-tombstones.ts';
import type { Command, CommandOutcome } from '../state/command.ts';
import { applyConflictCommand } from '../state/zones/conflicts.ts';
import { deleteKv, deleteTree, putKv } from '../state/kv/kv.ts';
import { applyLocal } from '../state/local-registers.ts';
import { applyMigrationCommand } from '../state/migration/commands.ts';
import { applyMirror } from '../state/migration/mirror.ts';
import { applyPreparedQueryCommand } from '../state/catalog/prepared-queries.ts';
import { applyRestore } from '../state/restore/restore.ts';
import { createSession, destroySession } from '../state/sessions/sessions.ts';
import { applyTxn } from '../state/kv/txn.ts';
import type { WriteScope } from '../state/write-scope.ts';
import { applyZoneCommand } from '../state/zones/commands.ts';
import { grantContext } from './grants.ts';
import type { ReplicaCore } from './replica-core.ts';

/** How many logs are looked at each time that tombstones are collected: a millisecond or so. */
const logsPerCollection = 200;

/** Carries out a command. The caller has checked that this gateway owns everything that the command writes. */
export function decide(core: ReplicaCore, scope: WriteScope, command: Command): CommandOutcome {
  switch (command.kind) {
    case 'kv-put':
      return putKv(scope, command);
    case 'kv-delete':
    case 'kv-delete-tree':
      return deleteKv(scope, command);
    case 'txn':
      return atOnce(applyTxn(scope, command));
    case 'session-create':
      return createSession(scope, command);
    case 'session-destroy':
      return destroySession(scope, command.id);
    case 'prepared-query-put':
    case 'prepared-query-delete':
      return applyPreparedQueryCommand(scope, command);
    case 'catalog-register':
    case 'catalog-deregister':
    case 'coordinate-update':
    case 'member-health':
      // A registration of several parts is undone whole when a later part is refused.
      return scope.attempt(() => {
        const value = applyCatalog(scope, command);
        return { keep: value.kind === 'catalog', value };
      });
    case 'attached-node':
      return applyAttachedNode(scope, command);
    case 'local':
      return scope.attempt(() => {
        const value = applyLocal(scope, command);
        return { keep: value.kind === 'local', value };
      });
    case 'mirror-apply':
      return applyMirror(scope, command);
    case 'collect-tombstones':
      core.origins.findEmpty(logsPerCollection);
      return collectTombstones(scope, command, (index) => core.collected(index));
    case 'restore':
      return atOnce(applyRestore(scope, command));
    case 'zone-delegate':
    case 'zone-place':
    case 'zone-takeover':
      return applyZoneCommand(scope, grantContext(core), command);
    case 'migration-step':
    case 'migration-forget':
    case 'migration-source':
      return applyMigrationCommand(scope, grantContext(core), command);
    case 'acl-token-put':
    case 'acl-policy-put':
    case 'acl-role-put':
    case 'acl-auth-method-put':
    case 'acl-binding-rule-put':
    case 'acl-delete':
    case 'acl-bootstrap':
    case 'acl-take-over':
    case 'acl-expire':
    case 'acl-seal':
      return applyAclCommand(scope, command);
    case 'conflict-replay':
    case 'conflict-mark':
    case 'conflict-drop':
      return applyConflictCommand(scope, core.store, command);
    default:
      return unreachable(command);
  }
}

/** As `decide`, with pauses where the command may be large. */
export function* decideInSteps(
  core: ReplicaCore,
  scope: WriteScope,
  command: Command,
): Steps<CommandOutcome> {
  if (command.kind === 'txn') return yield* applyTxn(scope, command);
  if (command.kind === 'restore') return yield* applyRestore(scope, command);
  if (command.kind === 'kv-delete-tree') return yield* deleteTree(scope, command.prefix);
  return decide(core, scope, command);
}
