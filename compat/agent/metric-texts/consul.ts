import { counter, gauge, sample, type MetricTexts } from './text.ts';

/** Metrics that Consul has under the same names, but with another type or other labels. */
export const differingTexts: MetricTexts = {
  'api.http': counter(
    'Requests that reached an endpoint. `path` is the endpoint with underscores: `v1_kv_`.',
    'method',
    'path',
  ),
  'session.renew': counter('Renewals of sessions.'),
  'rpc.rate_limit.exceeded': counter(
    'Requests over `limits.request_limits`, refused or not.',
    'limit_type',
    'mode',
  ),
  'serf.member.join': counter('How often this gateway saw a member come.'),
  'serf.member.failed': counter('How often this gateway saw a member fail.'),
  'serf.member.left': counter('How often this gateway saw a member leave.'),
  'memberlist.health.score': gauge("Lifeguard's score of this gateway; 0 is healthy."),
};

/** Metrics that Consul has with the same names, types and labels. A test compares them with a real Consul. */
export const consulTexts: MetricTexts = {
  'agent.tls.cert.expiry': gauge("Seconds until the agent's TLS certificate expires, if it uses one."),
  'kvs.apply': sample('Writes and deletes of keys: from the request until they are on disk.'),
  'txn.apply': sample('Transactions: from the request until they are on disk.'),
  'session.apply': sample('Sessions made and destroyed by clients.'),
  'session_ttl.active': gauge('Sessions with a TTL that runs at this gateway.'),
  'catalog.register': sample('Registrations through `/v1/catalog`.'),
  'catalog.deregister': sample('Deregistrations through `/v1/catalog`.'),
  'prepared-query.apply': sample('Prepared queries that were written or deleted.'),
  'acl.blocked.service.registration': counter(
    'Services that were not published: their token may not write them.',
  ),
  'acl.blocked.check.registration': counter(
    'Results of checks that were not published: their token may not write them.',
  ),
  'acl.token.upsert': sample('Tokens that were written.'),
  'acl.policy.upsert': sample('Policies that were written.'),
  'acl.role.upsert': sample('Roles that were written.'),
  'acl.authmethod.upsert': sample('Auth methods that were written.'),
  'acl.bindingrule.upsert': sample('Binding rules that were written.'),
  'runtime.alloc_bytes': gauge('Heap in use.'),
  'runtime.sys_bytes': gauge('Memory of the process.'),
  'runtime.total_gc_runs': gauge('How often the process freed memory. Only with a collector.'),
  'runtime.total_gc_pause_ns': gauge(
    'How long it stood still for that, in nanoseconds. Only with a collector.',
  ),
  'rpc.queries_blocking': gauge('Blocking queries that wait.'),
  'autopilot.healthy': gauge(
    '1 while all members are alive and the datacenter takes writes, as `/v1/operator/autopilot/health` says; else 0.',
  ),
  'autopilot.failure_tolerance': gauge("Servers of the root zone's group that may fail; 0 without a group."),
};
