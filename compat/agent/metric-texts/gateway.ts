import { counter, gauge, sample, type MetricTexts } from './text.ts';

/** Metrics of one gateway. */
export const gatewayTexts: MetricTexts = {
  'grapevine.index': gauge('The highest index that was shown to anybody.'),
  'grapevine.head_seq': gauge("Entries of this gateway's log."),
  'grapevine.zones': gauge('Zones that are known.'),
  'grapevine.tombstones': gauge(
    'Deleted rows that are still stored. `grapevine status` names who holds their collection up.',
  ),
  'grapevine.core_full': gauge(
    '1 for each gateway of the fleet whose core has been full for ten seconds.',
    'node',
  ),
  'grapevine.disk_low': gauge(
    'For each gateway of the fleet whose disk is nearly full 1, and 2 once it is down to its reserve.',
    'node',
  ),
  'grapevine.quota_used': gauge('The share of a quota that is used; 1 is all of it.', 'prefix'),
  'grapevine.tls.expires_soon': gauge(
    '1 in the last 40% of the lifetime of a certificate in use, or its last 28 days if that is less.',
    'file',
  ),
  'grapevine.commits': counter(
    'Steps that were committed. In a fleet timers and messages are steps as well.',
  ),
  'grapevine.commands': counter("Clients' commands that the commits carried."),
  'grapevine.commands_per_commit': gauge(
    'Their ratio since the start: how much group commit does, on a gateway alone.',
  ),
  'grapevine.queued_commands': gauge('Commands that wait for the next commit.'),
  'grapevine.evaluations': counter('Reads that were worked out, not answered from a kept result.'),
  'grapevine.blocked_queries': gauge('Blocking queries that wait.'),
  'grapevine.key_streams': gauge('Clients that are sent changes of keys as a stream.'),
  'grapevine.kept_results': gauge('Results that are kept for the next to ask.'),
  'grapevine.kept_results_bytes': gauge('Bytes of these results.'),
  'grapevine.longest_hold_ms': gauge(
    'For how long one piece of work kept all others waiting: the longest of the last 10 to 20 seconds. From 100 ms on the log names it.',
  ),
  'grapevine.connections': gauge('Open connections of clients.'),
  'grapevine.store_bytes': gauge('Database and write-ahead log on disk.'),
  'grapevine.http.unknown_endpoint': counter('Requests for no endpoint, or with a method that it has not.'),
  'grapevine.agent.apply': sample('Changes of the own node: its services, checks and their results.'),
  'grapevine.light_agents.attached': gauge('Light agents that are attached to this gateway.'),
  'grapevine.light_agents.known': gauge('Light agents in the datacenter, failed ones included.'),
  'grapevine.light_agents.mass_failure': gauge(
    'During a mass failure, the silent light agents of this gateway that keep their last state; else 0.',
  ),
  'grapevine.agent.attached': gauge('At a light agent: 1 while it is attached to a gateway.'),
  'grapevine.agent.blocked': gauge(
    'At a light agent: services and checks whose tokens may not publish them.',
  ),
  'grapevine.light_agents.apply': sample('Changes of the nodes of light agents.'),
  'grapevine.mirror.apply': sample('Batches of a copy.'),
  'grapevine.restore.apply': sample('Restored snapshots.'),
  'grapevine.coordinate.apply': sample('Coordinates of nodes.'),
  'grapevine.tombstones.apply': sample('Removals of old tombstones.'),
  'grapevine.group.apply': sample('Creations and dissolutions of groups.'),
  'grapevine.zone.apply': sample('Delegations and takeovers of zones.'),
  'grapevine.sharing.apply': sample(
    'Writes to copies from other datacenters, and changes of what is shared.',
  ),
  'grapevine.conflict.apply': sample('Replayed and dropped conflicts.'),
  'grapevine.migration.apply': sample('Steps of a migration.'),
  'grapevine.acl.delete': sample('Deleted tokens, policies, roles, auth methods and binding rules.'),
  'grapevine.acl.bootstrap': sample('The first token.'),
  'grapevine.acl.expire': sample('Removals of tokens whose time was over.'),
  'grapevine.acl.seal': sample(
    'Writes that sealed secrets which an earlier version had stored as plain text.',
  ),
  'grapevine.acl.take_over': sample('ACL entries that were imported from Consul at the end of a migration.'),
};
