// Consul has no counterpart to Grapevine's own endpoints, so no comparison shows when one of them allows too much. Each endpoint
// therefore declares here what it requires, reveals and changes. docs/permissions.md is generated from this table.
// test/compat/acl/own-endpoints.test.ts checks a running gateway against it, and fails when an endpoint is missing.

/** A permission on a key, node or service is required for each one that the request names or changes. */
export type Permission =
  | `operator:${'read' | 'write'}`
  | 'acl:write'
  | `${'key' | 'node' | 'service'}:${'read' | 'write'}`;

export interface Declaration {
  /** Without one of these the request is refused. `token`: any valid token, including the anonymous token. */
  readonly requires: readonly Permission[] | 'token' | 'nothing';
  /** Names and values of keys, nodes, services and sessions are shown only if the token may read them, unless this says otherwise. */
  readonly reveals: string;
  /** If omitted: nothing. */
  readonly changes?: string;
}

const read = (reveals: string, ...more: readonly Permission[]): Declaration => ({
  requires: ['operator:read', ...more],
  reveals,
});

const write = (changes: string, reveals = 'the outcome', ...more: readonly Permission[]): Declaration => ({
  requires: ['operator:write', ...more],
  reveals,
  changes,
});

/** By method and path below `/v1/grapevine/`. */
export const declarations: Readonly<Record<string, Declaration>> = {
  'GET ready': { requires: 'nothing', reveals: 'whether the gateway can serve' },
  'GET openapi': { requires: 'nothing', reveals: 'the list of endpoints, and the version' },
  'GET status': read('gateways, groups, prefixes of zones, and counters'),
  'GET members': read('names and addresses of gateways'),
  'GET why/kv/': read('the writer, owner and version of one key', 'key:read'),
  'GET why/service/': { requires: ['service:read'], reveals: 'earlier statuses and outputs of checks' },
  'GET why/node/': { requires: ['node:read'], reveals: 'earlier statuses and outputs of checks' },
  'GET history/kv/': {
    requires: ['key:write'],
    reveals:
      'earlier values; with `operator:read` the accessors and addresses of their authors. `default_policy = "allow"` does not open it',
  },
  'DELETE history/kv/': write(
    'the history of keys at all gateways. `default_policy = "allow"` does not open it',
    'names of gateways',
    'key:write',
  ),
  'GET top': read('counts of requests, and the accessors and addresses of clients'),
  'GET users': read('the clients and settings that use a token, or the clients of a prefix', 'key:read'),
  'GET locks': {
    requires: 'token',
    reveals: 'sessions, the keys that they hold, and the number of those keys',
  },
  'GET snapshot': {
    requires: ['acl:write'],
    reveals: 'all data and all secrets, whatever else the token may read',
  },
  'PUT snapshot': { requires: ['acl:write'], reveals: 'the outcome', changes: 'all data' },
  'PUT acl/take-over': {
    requires: ['acl:write'],
    reveals: 'the outcome',
    changes: 'tokens, policies, roles and auth methods',
  },

  'GET groups': read('groups and their servers'),
  'PUT groups/create': write('the list of groups', 'the group'),
  'PUT groups/resize': write('the number of servers of a group'),
  'PUT groups/dissolve': write('the owner of zones and sessions'),
  'GET zones': read('prefixes of zones, and their owners'),
  'PUT zones/delegate': write('the owner of a zone', 'the zone'),
  'PUT zones/takeover': write(
    'the owner of a zone. Writes that the former owner has not sent yet become conflicts',
    'the zone',
  ),
  'GET zones/conflicts': read('conflicting writes, with their values'),
  'PUT zones/conflicts/replay': write('the entries of the conflicts. Requires `write` on each of them'),
  'PUT zones/conflicts/drop': write('the list of conflicts. Requires `write` on each of their entries'),
  'GET quarantine': read('names of records that were not merged'),

  'GET sharing': read('the prefixes and services that operators have shared or followed'),
  'PUT sharing/share': write(
    'what other datacenters may copy',
    'as `GET sharing`',
    'key:write',
    'service:write',
  ),
  'PUT sharing/follow': write(
    'the keys below a prefix, or with `acl:write` the ACLs',
    'names that the copy would delete',
    'key:write',
  ),

  'GET mirror/state': read('the progress of `migrate copy`, and the names of gateways and hosts'),
  'GET mirror/held': read(
    'names, versions and digests. A page with a hidden entry is refused',
    'key:read',
    'node:read',
    'service:read',
  ),
  'POST mirror/apply': write(
    'keys and catalog entries that no live migration covers',
    'counts',
    'key:write',
    'node:write',
    'service:write',
  ),

  'GET migration/status': read('phases, lag, and names of entries that need attention'),
  'GET migration/gates': read('gates, and names of entries that keep them red'),
  'GET migration/plan': read('counts, prefixes and remarks about the data in Consul'),
  'GET migration/report': read('counts; with `reveal` the names of entries that differ'),
  'GET migration/samples': read('as the report'),
  'GET migration/usage': read('prefixes, and the accessors and addresses of their clients'),
  'GET migration/quarantine': read(
    "contested keys; with `value` Consul's value of the key that `prefix` names",
  ),
  'GET migration/acl-check': { requires: ['acl:write'], reveals: "whether Consul's ACLs can be imported" },
  'PUT migration/acl-pause': {
    requires: ['acl:write'],
    reveals: 'the outcome',
    changes: 'pauses writes of ACLs for their import',
  },
  'PUT migration/step': write('the phase of a prefix or of the catalog', 'gates'),
  'PUT migration/pause': write('stops replication. The `agent_recovery` token may do this too'),
  'PUT migration/resume': write('resumes replication'),
  'PUT migration/panic': write('sends reads to Consul. The `agent_recovery` token may do this too'),
  'PUT migration/breaker': write('whether deletions that were made in Consul are replicated'),
  'PUT migration/accept-source': write('the Consul cluster that is migrated'),
  'PUT migration/verify': write('the evidence of the report', 'names of entries that differ'),
  'PUT migration/repair': write('copies keys from Consul again', 'counts'),
  'PUT migration/rehearse': write('keys below `_gw/rehearsal/`'),
  'PUT migration/report/restart': write('the evidence of the report'),
  'PUT migration/report/probe': write('keys below `_gw/probe/`'),
  'PUT migration/quarantine/drop': write(
    'overwrites contested keys on one side with the values of the other',
    'a count',
    'key:write',
  ),
  'PUT migration/host': {
    requires: ['node:write'],
    reveals: "the host's own services, checks and sessions in Consul",
  },

  'GET agents/ready': { requires: 'nothing', reveals: 'whether the gateway takes light agents' },
  'GET agents/rights': {
    requires: 'token',
    reveals: "the token's permissions at an agent, with names as digests",
  },
  'GET agents/names': { requires: 'token', reveals: 'the node or service that has an address' },
  'PUT agents/attach': {
    requires: ['node:write', 'service:write'],
    reveals: 'user events since the first attachment of this host, whatever the token may read',
    changes: "the host's node, services and checks",
  },
  'PUT agents/heartbeat': {
    requires: ['node:write', 'service:write'],
    reveals: 'new user events, whatever the token may read',
    changes: 'as `attach`. Without `node:write` only the status and output of published checks',
  },
  'PUT agents/leave': {
    requires: ['node:write'],
    reveals: 'the outcome',
    changes: "removes the host's node",
  },
};
