import type { Command, Propose } from '../../src/state/command.ts';
import type { Metrics } from './metrics.ts';

/** The metric of each kind of command, with Consul's name where there is one. */
const nameOf: Readonly<Record<Command['kind'], string>> = {
  'kv-put': 'kvs.apply',
  'kv-delete': 'kvs.apply',
  'kv-delete-tree': 'kvs.apply',
  txn: 'txn.apply',
  'session-create': 'session.apply',
  'lock-intent': 'session.apply',
  'session-destroy': 'session.apply',
  'catalog-register': 'catalog.register',
  'catalog-deregister': 'catalog.deregister',
  'prepared-query-put': 'prepared-query.apply',
  'prepared-query-delete': 'prepared-query.apply',
  'coordinate-update': 'grapevine.coordinate.apply',
  'member-health': 'grapevine.agent.apply',
  'attached-node': 'grapevine.light_agents.apply',
  local: 'grapevine.agent.apply',
  'mirror-apply': 'grapevine.mirror.apply',
  restore: 'grapevine.restore.apply',
  'restore-progress': 'grapevine.restore.apply',
  'collect-tombstones': 'grapevine.tombstones.apply',
  'zone-delegate': 'grapevine.zone.apply',
  'zone-place': 'grapevine.zone.apply',
  'group-create': 'grapevine.group.apply',
  'group-dissolve': 'grapevine.group.apply',
  'group-resize': 'grapevine.group.apply',
  'zone-takeover': 'grapevine.zone.apply',
  'conflict-replay': 'grapevine.conflict.apply',
  'conflict-mark': 'grapevine.conflict.apply',
  'conflict-drop': 'grapevine.conflict.apply',
  'migration-step': 'grapevine.migration.apply',
  'migration-forget': 'grapevine.migration.apply',
  'migration-source': 'grapevine.migration.apply',
  'migration-acl-pause': 'grapevine.migration.apply',
  share: 'grapevine.sharing.apply',
  follow: 'grapevine.sharing.apply',
  unfollow: 'grapevine.sharing.apply',
  'copy-write': 'grapevine.sharing.apply',
  'copy-ages': 'grapevine.sharing.apply',
  'copy-sweep': 'grapevine.sharing.apply',
  'acl-token-put': 'acl.token.upsert',
  'acl-policy-put': 'acl.policy.upsert',
  'acl-role-put': 'acl.role.upsert',
  'acl-auth-method-put': 'acl.authmethod.upsert',
  'acl-binding-rule-put': 'acl.bindingrule.upsert',
  'acl-delete': 'grapevine.acl.delete',
  'acl-bootstrap': 'grapevine.acl.bootstrap',
  'acl-take-over': 'grapevine.acl.take_over',
  'acl-seal': 'grapevine.acl.seal',
  'acl-expire': 'grapevine.acl.expire',
};

/** Measures the time from the proposal of a write until it is durable. */
export function timedWrites(metrics: Metrics, monoMs: () => number, propose: Propose): Propose {
  const byName = new Map(
    [...new Set(Object.values(nameOf))].map((name) => [name, metrics.timings(name)] as const),
  );
  return (command, done) => {
    const startMs = monoMs();
    propose(command, (outcome) => {
      byName.get(nameOf[command.kind])?.observe(monoMs() - startMs);
      done(outcome);
    });
  };
}
