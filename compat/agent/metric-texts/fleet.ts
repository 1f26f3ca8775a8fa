import { counter, gauge, type MetricText, type MetricTexts } from './text.ts';

const copy = ['home', 'of', 'prefix'];

/** Metrics of the fleet, as one gateway sees it. */
export const fleetTexts: MetricTexts = {
  'grapevine.members': gauge(
    'Members of the LAN pool by state: `alive`, `suspect`, `failed`, `left`.',
    'region',
    'state',
  ),
  'grapevine.zones_unreachable': gauge('Zones that refuse writes now. Alert on it.'),
  'grapevine.clock_offset_ms': gauge(
    'How far the clock of a gateway is ahead of the majority. Absent within 5 s. Alert on it.',
    'node',
  ),
  'grapevine.zones_without_standby': gauge('Zones that accept no writes if one particular gateway fails.'),
  'grapevine.group.has_leader': gauge('1 while this gateway knows a leader of the group; else 0.', 'group'),
  'grapevine.group.is_leader': gauge('1 while this gateway leads the group; else 0.', 'group'),
  'grapevine.group.failure_tolerance': gauge(
    'Further servers that may fail; -1 without a majority.',
    'group',
  ),
  'grapevine.group.ballot': gauge('Rises with each election.', 'group'),
  'grapevine.group.rtt_ms': gauge(
    'The longest round trip from this server to another of its group; 0 outside the group.',
    'group',
  ),
  'grapevine.origin.head': gauge("Entries that the gateway's log is known to have.", 'node'),
  'grapevine.origin.missing': gauge(
    'Those of them that this gateway lacks. Above 0 for more than seconds: alert.',
    'node',
  ),
  'grapevine.origin.age_ms': gauge(
    'So long ago this gateway had all that the other had written. Absent while that was never proved.',
    'node',
  ),
  'grapevine.copy.age_ms': gauge(
    'Age of a copy from another datacenter. Absent until it is complete. Alert on it.',
    ...copy,
  ),
  'grapevine.copy.failing': gauge('1 while the copy does not advance: `grapevine status` says why.', ...copy),
  'grapevine.copy.rows': gauge('Its rows.', ...copy),
  'grapevine.copy.bytes': gauge('Its size.', ...copy),
  'grapevine.copy.skipped': gauge('Invalid rows of its home that it lacks.', ...copy),
  'grapevine.copy.budget_use': gauge('The fullest of its size budgets, from 0 to 1.', ...copy),
  'grapevine.links_down': gauge('Live gateways of other regions that this one cannot reach directly.'),
  'grapevine.conflicts': gauge('Writes that a takeover left behind.'),
  'grapevine.quarantined': counter('Records that were refused.'),
  'grapevine.divergence.found': counter('Registers that differed from those of a peer.'),
  'grapevine.divergence.repaired': counter('Those of them that were repaired.'),
  'grapevine.gossip.health_score': gauge(
    "Lifeguard's: 0 is healthy, up to 8 is a gateway that is too slow to judge others.",
  ),
  'grapevine.gossip.queue_length': gauge(
    'Messages that wait to be sent or, in the queue `merge`, to be merged.',
    'queue',
  ),
  'grapevine.gossip.queue_dropped': counter('Messages that were dropped, and are fetched later.', 'queue'),
};

const pools = { lan: 'of the datacenter', wan: 'of all datacenters' } as const;

const transport: MetricTexts = {
  packets_in: counter('Datagrams received'),
  packets_out: counter('Datagrams sent'),
  packet_bytes_in: counter('Their bytes received'),
  packet_bytes_out: counter('Their bytes sent'),
  frames_in: counter('Frames received over TCP'),
  frames_out: counter('Frames sent over TCP'),
  stream_bytes_in: counter('Bytes received over TCP'),
  stream_bytes_out: counter('Bytes sent over TCP'),
  messages_in: counter('Messages received over both'),
  messages_out: counter('Messages sent over both'),
  connects: counter('Connections opened'),
  connects_failed: counter('Connections that could not be opened'),
  accepts: counter('Connections accepted'),
  streams_open: gauge('Connections that are open'),
  dropped: counter('Packets, frames and connections refused: garbage, foreign keys, replays'),
  lost: counter('Messages that could not be sent'),
  socket_errors: counter('Errors of the operating system'),
  queue_bytes: gauge('Bytes that wait to be sent over TCP'),
  queue_messages: gauge('Messages that wait to be sent over TCP'),
};

const machines: MetricTexts = {
  foreign: counter('Messages of another cluster.'),
  malformed: counter('Messages that could not be decoded.'),
  swim_probes: counter('Probes.'),
  swim_probe_failures: counter('Probes without an answer.'),
  swim_indirect_probes: counter('Probes with the help of others.'),
  swim_stream_only: counter('Probes answered over TCP alone: UDP is blocked.'),
  swim_suspicions: counter('Members that were suspected.'),
  swim_failures: counter('Members that failed.'),
  swim_refutations: counter('How often this gateway had to refute a suspicion.'),
  swim_syncs: counter('Comparisons of all members with a peer.'),
  swim_refusals_sent: counter('Joins that this gateway refused.'),
  swim_refusals_received: counter('Joins that others refused.'),
  swim_conflicts: counter('Names that were claimed twice.'),
  swim_stale_updates: counter('Updates of members that told nothing new.'),
  swim_applied_updates: counter('Updates of members that did.'),
  swim_unknown_updates: counter('Updates of members that this gateway does not know.'),
  swim_malformed: counter('Messages for another member, and updates that contradict themselves.'),
  swim_dropped: counter('Updates and requests dropped, because a table or queue was full.'),
  swim_pauses: counter('How often the process stood still, or was too busy for its timers.'),
  swim_coordinate_resets: counter('How often the coordinate began anew.'),
  swim_coordinates_rejected: counter('Coordinates of others that were no use.'),
  swim_queue: gauge('Updates of members that wait to be forwarded.'),
  swim_health: gauge("Lifeguard's score: 0 is healthy."),
  replication_applied: counter('Log entries received that were new.'),
  replication_duplicates: counter('Log entries received once more.'),
  replication_deferred: counter('Log entries that had to wait for others.'),
  replication_unnamed: counter('Messages of a log whose writer is not known yet. They are repeated.'),
  replication_sent_dots: counter('Log entries forwarded.'),
  replication_retransmissions: counter('Log entries sent again. Many: a lossy link.'),
  replication_abandoned: counter('Receivers given up, which fetch later what they lack.'),
  replication_wants_sent: counter('Gaps that were asked for.'),
  replication_wants_answered: counter('Gaps that were answered for others.'),
  replication_repaired: counter('Log entries that came because they were asked for.'),
  replication_syncs: counter('Comparisons of whole logs with a peer.'),
  replication_syncs_failed: counter('Those that broke off.'),
  replication_sync_dots: counter('Log entries that they brought.'),
  replication_transfers: counter('Whole states taken over, by newcomers and who was away long.'),
  replication_transfer_rows: counter('Their registers.'),
  replication_audits: counter('Pieces of state compared with a peer.'),
  replication_audits_unequal: counter('Those that were not equal.'),
  replication_divergences: counter('Registers that differed although both gateways had the same logs.'),
  replication_divergences_repaired: counter('Those of them that were repaired.'),
  replication_contradictions: counter('Messages with entries that had been seen with other contents.'),
  forward_sent: counter('Writes forwarded to owners.'),
  forward_received: counter('Writes taken for others.'),
  forward_held: counter('Writes kept waiting while a zone moved.'),
  forward_refused: counter('Writes that the owner refused.'),
  forward_expired: counter('Writes without an answer in time.'),
  confirm_asked: counter('Owners asked for `?consistent`.'),
  confirm_served: counter('Questions of others for `?consistent`.'),
  confirm_unconfirmed: counter('Reads that an owner did not confirm. Those with `?consistent` were refused.'),
};

/** The counts of gossip, under names that begin with `grapevine.gossip.`. */
export const gossipTexts: MetricTexts = Object.fromEntries([
  ...Object.entries(pools).flatMap(([pool, which]) =>
    Object.entries(transport).map(([name, text]): [string, MetricText] => [
      `grapevine.gossip.${pool}_${name}`,
      { ...text, help: `${text.help}, in the pool ${which}.` },
    ]),
  ),
  ...Object.entries(machines).map(([name, text]): [string, MetricText] => [`grapevine.gossip.${name}`, text]),
]);
